//! A run of the operator: queues the samples of each partition, and emits a point once its value is certain.

use std::collections::VecDeque;

use arrow::array::{ArrayRef, AsArray as _};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow_schema::DataType;
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};

use super::output::Output;
use super::series::Series;
use super::{FillMode, FillOperator};
use crate::error::to_datafusion;
use crate::memory::Reservation;
use crate::operator::node::Running;
use crate::operator::partition::{row_key, runs};

/// The most points that are evaluated for one batch.
const BATCH_POINTS_MAX: usize = 8192;
/// A batch ends when it reaches this size.
const BATCH_BYTES_MAX: usize = 4 << 20;

struct Partition {
    key: Vec<ScalarValue>,
    /// The same values as arrays of one row.
    key_arrays: Vec<ArrayRef>,
    series: Vec<Series>,
    /// The next point to emit. `None` after the last one.
    point: Option<i64>,
    /// The time of the latest row.
    latest: i64,
}

impl Partition {
    fn new(key: Vec<ScalarValue>, operator: &FillOperator) -> DfResult<Self> {
        Ok(Self {
            key_arrays: key.iter().map(ScalarValue::to_array).collect::<DfResult<_>>()?,
            key,
            series: operator.columns.iter().map(|_| Series::default()).collect(),
            point: operator.points.first(),
            latest: i64::MIN,
        })
    }

    /// The last time at which no later row can change the values.
    fn settled_until(&self, operator: &FillOperator) -> Option<i64> {
        let lookahead = match operator.mode {
            FillMode::Constant | FillMode::Prev => 0,
            FillMode::Next | FillMode::Near | FillMode::Linear => operator.distance_max,
        };
        let out_of_reach = self.latest.checked_sub_unsigned(lookahead).and_then(|time| time.checked_sub(1));
        let sampled = self.series.iter().map(Series::latest).min().unwrap_or(Some(i64::MAX));
        out_of_reach.max(sampled)
    }

    /// Removes the next points up to `last`, at most `count`.
    fn take_points(&mut self, last: Option<i64>, count: usize, operator: &FillOperator) -> Vec<i64> {
        let mut points = Vec::new();
        while points.len() < count
            && let Some(point) = self.point.filter(|point| Some(*point) <= last)
        {
            points.push(point);
            self.point = operator.points.next(point);
        }
        points
    }

    fn bytes(&self) -> usize {
        let keys = self.key.iter().map(|value| 2 * value.size());
        keys.chain(self.series.iter().map(Series::bytes)).sum()
    }
}

pub(super) struct Run {
    operator: FillOperator,
    /// Only the last one can get more rows.
    partitions: VecDeque<Partition>,
    has_ended: bool,
    memory: Reservation,
}

impl Run {
    pub(super) fn new(operator: FillOperator, memory: Reservation) -> Self {
        Self { operator, partitions: VecDeque::new(), has_ended: false, memory }
    }
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let operator = &self.operator;
        let Some((times, values)) = batch.columns().get(operator.keys..).and_then(<[_]>::split_first) else {
            return internal_err!("FILL has no time column");
        };
        let times = arrow::compute::cast(times, &DataType::Int64)?;
        let times = times.as_primitive::<Int64Type>();
        let keys: Vec<usize> = (0..operator.keys).collect();
        for (first, count) in runs(&batch, &keys)? {
            let key = row_key(&batch, &keys, first)?;
            if self.partitions.back().is_none_or(|partition| partition.key != key) {
                self.partitions.push_back(Partition::new(key, operator)?);
            }
            let Some(partition) = self.partitions.back_mut().filter(|p| p.point.is_some()) else { continue };
            for ((series, values), column) in partition.series.iter_mut().zip(values).zip(&operator.columns) {
                series.extend(times, values, first..first + count, column.ignores_null, &operator.points)?;
            }
            partition.latest = times.slice(first + count - 1, 1).iter().flatten().next().unwrap_or(i64::MIN);
        }
        self.memory.resize(self.partitions.iter().map(Partition::bytes).sum()).map_err(to_datafusion)?;
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.has_ended = true;
        if self.partitions.is_empty() && self.operator.force && self.operator.keys == 0 {
            self.partitions.push_back(Partition::new(Vec::new(), &self.operator)?);
        }
        Ok(Vec::new())
    }

    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        let operator = &self.operator;
        let mut output = Output::new(operator)?;
        let mut bytes = 0;
        while output.points() < BATCH_POINTS_MAX && bytes < BATCH_BYTES_MAX {
            let is_complete = self.has_ended || self.partitions.len() > 1;
            let Some(partition) = self.partitions.front_mut() else { break };
            let Some(point) = partition.point else {
                if !is_complete {
                    break;
                }
                self.partitions.pop_front();
                continue;
            };
            partition.series.iter_mut().for_each(|series| series.seek(point));
            let last = if is_complete { Some(i64::MAX) } else { partition.settled_until(operator) };
            let row_bytes = output.row_bytes(&partition.key_arrays, &partition.series);
            let room = (BATCH_BYTES_MAX - bytes).div_ceil(row_bytes).min(BATCH_POINTS_MAX - output.points());
            let points = partition.take_points(last, room, operator);
            if points.is_empty() {
                break;
            }
            output.extend(&partition.key_arrays, &mut partition.series, &points);
            bytes += points.len() * row_bytes;
        }
        (output.points() > 0).then(|| output.finish()).transpose()
    }

    fn is_done(&self) -> bool {
        self.operator.sort_keys == 0 && self.partitions.back().is_some_and(|last| last.point.is_none())
    }
}
