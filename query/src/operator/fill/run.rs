//! A run of the operator: queues the samples of each partition, and emits a point once its value is certain.

use std::collections::VecDeque;
use std::sync::Arc;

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
    key_arrays: Arc<[ArrayRef]>,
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

    /// Whether no later row can change the values at `point`, where the cursors must be.
    fn is_settled(&self, point: i64, operator: &FillOperator) -> bool {
        let lookahead = match operator.mode {
            FillMode::Constant | FillMode::Prev => 0,
            FillMode::Next | FillMode::Near | FillMode::Linear => operator.distance_max,
        };
        let is_known = |series: &Series| {
            series.next().is_some() || series.previous().is_some_and(|sample| sample.time == point)
        };
        self.latest > point.saturating_add_unsigned(lookahead) || self.series.iter().all(is_known)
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
        let mut points = 0;
        while points < BATCH_POINTS_MAX && output.bytes() < BATCH_BYTES_MAX {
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
            if !is_complete && !partition.is_settled(point, operator) {
                break;
            }
            output.push(&partition.key_arrays, &partition.series, point);
            partition.point = operator.points.next(point);
            points += 1;
        }
        (points > 0).then(|| output.finish()).transpose()
    }

    fn is_done(&self) -> bool {
        self.operator.sort_keys == 0 && self.partitions.back().is_some_and(|last| last.point.is_none())
    }
}
