//! Chooses the values at each point and builds output batches, one column at a time.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, Int64Array, UInt32Array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::{cast, concat, filter_record_batch, interleave, take};
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result as DfResult, internal_err};
use proto::size::rows_bytes;

use super::linear::{Share, interpolate};
use super::series::{Position, Sample, Series};
use super::{FillMode, FillOperator};
use crate::error::Invariant as _;

/// The default is the first array of a column.
const DEFAULT: Position = (0, 0);
/// The most bytes that describe one value until its batch is built.
const REFERENCE_BYTES: usize = 2 * size_of::<Position>() + size_of::<Share>();

/// Where the value at a point comes from.
#[derive(Clone, Copy)]
enum Source {
    Sample(Sample),
    Between(Sample, Sample),
    Default,
}

impl Source {
    /// `previous` is the last sample at or before `point`, and `next` the first one after it.
    #[inline]
    fn of(point: i64, previous: Option<Sample>, next: Option<Sample>, operator: &FillOperator) -> Self {
        let distance = |sample: &Sample| sample.time.abs_diff(point);
        let previous = previous.filter(|sample| distance(sample) <= operator.distance_max);
        let next = next.filter(|sample| distance(sample) <= operator.distance_max);
        match (operator.mode, previous, next) {
            (_, Some(previous), _) if previous.time == point => Self::Sample(previous),
            (FillMode::Linear, Some(previous), Some(next)) => Self::Between(previous, next),
            (FillMode::Near, Some(previous), Some(next)) if distance(&next) < distance(&previous) => {
                Self::Sample(next)
            }
            (FillMode::Prev | FillMode::Near, Some(sample), _)
            | (FillMode::Next | FillMode::Near, _, Some(sample)) => Self::Sample(sample),
            _ => Self::Default,
        }
    }
}

/// What the columns have found at one point.
#[derive(Clone, Copy, Default)]
struct Found {
    has_value: bool,
    /// The point if a column has a sample there. Otherwise the time of the first neighbour that was copied.
    origin: Option<i64>,
}

impl Found {
    #[inline]
    fn add(&mut self, source: Source, point: i64) {
        self.has_value |= !matches!(source, Source::Default);
        if let Source::Sample(sample) = source
            && (sample.time == point || self.origin.is_none())
        {
            self.origin = Some(sample.time);
        }
    }
}

/// One value column of a batch. It refers to samples, and copies their values at the end.
struct ValueColumn {
    arrays: Vec<ArrayRef>,
    default_bytes: usize,
    values: Vec<Position>,
    /// For linear interpolation: the later sample of each row, and the position between the two.
    line: Option<(Vec<Position>, Vec<Share>)>,
}

impl ValueColumn {
    /// Appends the values at `points`. `found` has one entry for each.
    fn extend(&mut self, series: &mut Series, points: &[i64], found: &mut [Found], operator: &FillOperator) {
        let Self { arrays, values, line, .. } = self;
        values.reserve(points.len());
        if let Some((ends, shares)) = line {
            ends.reserve(points.len());
            shares.reserve(points.len());
        }
        let mut row = 0;
        series.visit(points, arrays, |point, previous, next| {
            let source = Source::of(point, previous, next, operator);
            found[row].add(source, point);
            row += 1;
            let (from, to, share) = match source {
                Source::Sample(sample) => (sample.position, sample.position, Share::START),
                Source::Between(from, to) if line.is_some() => {
                    let share = Share { part: point.abs_diff(from.time), span: to.time.abs_diff(from.time) };
                    (from.position, to.position, share)
                }
                Source::Between(..) | Source::Default => (DEFAULT, DEFAULT, Share::START),
            };
            values.push(from);
            if let Some((ends, shares)) = line.as_mut() {
                ends.push(to);
                shares.push(share);
            }
        });
    }

    fn finish(mut self) -> DfResult<ArrayRef> {
        // A NULL default would make the copy check every value for NULL.
        if let Some(default) = self.arrays.first_mut().filter(|_| !self.values.contains(&DEFAULT)) {
            *default = default.slice(0, 0);
        }
        let arrays: Vec<&dyn Array> = self.arrays.iter().map(AsRef::as_ref).collect();
        let values = interleave(&arrays, &self.values)?;
        match &self.line {
            Some((ends, shares)) => interpolate(&values, &interleave(&arrays, ends)?, shares),
            None => Ok(values),
        }
    }
}

/// An output batch under construction.
pub(super) struct Output<'a> {
    operator: &'a FillOperator,
    /// The keys of each partition as arrays of one row, and the row after its last.
    partitions: Vec<(Vec<ArrayRef>, usize)>,
    times: Vec<i64>,
    columns: Vec<ValueColumn>,
    found: Vec<Found>,
}

impl<'a> Output<'a> {
    pub(super) fn new(operator: &'a FillOperator) -> DfResult<Self> {
        let mut columns = Vec::with_capacity(operator.columns.len());
        for column in &operator.columns {
            let default = column.default.to_array()?;
            let is_linear = operator.mode == FillMode::Linear && default.data_type().is_numeric();
            columns.push(ValueColumn {
                default_bytes: rows_bytes(&default, 0..1),
                arrays: vec![default],
                values: Vec::new(),
                line: is_linear.then(Default::default),
            });
        }
        Ok(Self { operator, partitions: Vec::new(), times: Vec::new(), columns, found: Vec::new() })
    }

    /// The points so far, including those that will be omitted.
    pub(super) fn points(&self) -> usize {
        self.times.len()
    }

    /// The most bytes that a row of a partition takes.
    pub(super) fn row_bytes(&self, keys: &[ArrayRef], series: &[Series]) -> usize {
        let keys = keys.iter().map(|key| rows_bytes(key, 0..1));
        let columns = self.columns.iter().zip(series);
        let values = columns.map(|(column, series)| column.default_bytes.max(series.value_bytes_max()));
        size_of::<i64>() + keys.chain(values.map(|bytes| bytes + REFERENCE_BYTES)).sum::<usize>()
    }

    /// Appends the rows of one partition at `points`. Each key is an array of one row.
    pub(super) fn extend(&mut self, keys: &[ArrayRef], series: &mut [Series], points: &[i64]) {
        let first = self.times.len();
        self.times.extend(points);
        self.partitions.push((keys.to_vec(), self.times.len()));
        self.found.resize(self.times.len(), Found::default());
        let found = &mut self.found[first..];
        for (column, series) in self.columns.iter_mut().zip(series) {
            column.extend(series, points, found, self.operator);
        }
    }

    /// Repeats the keys of each partition for its rows.
    fn key_columns(&self) -> DfResult<Vec<ArrayRef>> {
        let mut partitions = Vec::with_capacity(self.times.len());
        for (partition, (_, end)) in (0_u32..).zip(&self.partitions) {
            partitions.resize(*end, partition);
        }
        let partitions = UInt32Array::from(partitions);
        let column = |key: usize| -> DfResult<ArrayRef> {
            let values: Option<Vec<&ArrayRef>> =
                self.partitions.iter().map(|(keys, _)| keys.get(key)).collect();
            let values = values.invariant("a partition has all keys")?;
            let values: Vec<&dyn Array> = values.into_iter().map(AsRef::as_ref).collect();
            Ok(take(&concat(&values)?, &partitions, None)?)
        };
        (0..self.operator.keys).map(column).collect()
    }

    /// The batch. There must be at least one point.
    pub(super) fn finish(self) -> DfResult<RecordBatch> {
        let FillOperator { schema, keys, pseudo_columns, omits_unfilled, .. } = self.operator;
        let Some(time_type) = schema.fields().get(*keys).map(|field| field.data_type()) else {
            return internal_err!("FILL has no time column");
        };
        let mut arrays = self.key_columns()?;
        let (times, found) = (Int64Array::from(self.times), self.found);
        arrays.push(cast(&times, time_type)?);
        for column in self.columns {
            arrays.push(column.finish()?);
        }
        let sort_only = schema.fields().iter().skip(arrays.len());
        arrays.extend(sort_only.map(|field| new_null_array(field.data_type(), times.len())));
        if !pseudo_columns.is_empty() {
            let is_filled = mask(&found, |row, found| found.origin != Some(times.value(row)));
            arrays.push(Arc::new(BooleanArray::new(is_filled, None)));
            let origins: Vec<i64> = found.iter().map(|found| found.origin.unwrap_or_default()).collect();
            let nulls = NullBuffer::new(mask(&found, |_, found| found.origin.is_some()));
            arrays.push(cast(&Int64Array::try_new(origins.into(), Some(nulls))?, time_type)?);
        }
        let batch = RecordBatch::try_from_iter(arrays.into_iter().map(|array| ("", array)))?;
        if !*omits_unfilled {
            return Ok(batch);
        }
        Ok(filter_record_batch(&batch, &BooleanArray::new(mask(&found, |_, found| found.has_value), None))?)
    }
}

fn mask(found: &[Found], is_set: impl Fn(usize, &Found) -> bool) -> BooleanBuffer {
    BooleanBuffer::collect_bool(found.len(), |row| is_set(row, &found[row]))
}
