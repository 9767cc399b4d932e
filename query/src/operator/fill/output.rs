//! Chooses the values at each point and builds output batches.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, Int64Array, UInt32Array, new_null_array};
use arrow::compute::{concat, take};
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result as DfResult, internal_err};
use proto::size::rows_bytes;

use super::gather::Gather;
use super::linear::{Share, interpolate};
use super::series::{Sample, Series};
use super::{FillMode, FillOperator};

/// Where the value at a point comes from.
#[derive(Clone, Copy)]
enum Source<'a> {
    Sample(Sample<'a>),
    Between(Sample<'a>, Sample<'a>),
    Default,
}

impl<'a> Source<'a> {
    /// The cursor of `series` must be at `point`.
    fn of(series: &'a Series, point: i64, operator: &FillOperator) -> Self {
        let distance = |sample: &Sample<'_>| sample.time.abs_diff(point);
        let previous = series.previous().filter(|sample| distance(sample) <= operator.distance_max);
        let next = series.next().filter(|sample| distance(sample) <= operator.distance_max);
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

/// One value column of a batch.
struct ValueColumn {
    /// An array of one row.
    default: ArrayRef,
    values: Gather,
    /// For linear interpolation: the later sample of each row, and the position between the two.
    line: Option<(Gather, Vec<Share>)>,
}

impl ValueColumn {
    /// Appends the value at `point`, and returns its size in bytes.
    fn push(&mut self, source: Source<'_>, point: i64) -> usize {
        let default = Sample { time: point, values: &self.default, row: 0 };
        let (from, to, share) = match source {
            Source::Sample(sample) => (sample, sample, Share::START),
            Source::Between(from, to) if self.line.is_some() => {
                (from, to, Share { part: point.abs_diff(from.time), span: to.time.abs_diff(from.time) })
            }
            Source::Between(..) | Source::Default => (default, default, Share::START),
        };
        let mut bytes = self.values.push(from.values, from.row);
        if let Some((ends, shares)) = &mut self.line {
            bytes += ends.push(to.values, to.row) + size_of::<Share>();
            shares.push(share);
        }
        bytes
    }

    fn finish(&self) -> DfResult<ArrayRef> {
        let values = self.values.finish()?;
        match &self.line {
            Some((ends, shares)) => interpolate(&values, &ends.finish()?, shares),
            None => Ok(values),
        }
    }
}

/// An output batch under construction.
pub(super) struct Output<'a> {
    operator: &'a FillOperator,
    /// The keys of each partition as arrays of one row, and its first row in the batch.
    partitions: Vec<(Arc<[ArrayRef]>, usize)>,
    /// The size of the keys in a row of the last partition.
    key_bytes: usize,
    times: Vec<i64>,
    columns: Vec<ValueColumn>,
    is_filled: Vec<bool>,
    origins: Vec<Option<i64>>,
    bytes: usize,
}

impl<'a> Output<'a> {
    pub(super) fn new(operator: &'a FillOperator) -> DfResult<Self> {
        let mut columns = Vec::with_capacity(operator.columns.len());
        for column in &operator.columns {
            let default = column.default.to_array()?;
            let is_linear = operator.mode == FillMode::Linear && default.data_type().is_numeric();
            columns.push(ValueColumn {
                default,
                values: Gather::default(),
                line: is_linear.then(Default::default),
            });
        }
        Ok(Self {
            operator,
            partitions: Vec::new(),
            key_bytes: 0,
            times: Vec::new(),
            columns,
            is_filled: Vec::new(),
            origins: Vec::new(),
            bytes: 0,
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends the row at `point`, unless it is omitted. Each key is an array of one row.
    pub(super) fn push(&mut self, keys: &Arc<[ArrayRef]>, series: &[Series], point: i64) {
        let operator = self.operator;
        let sources = series.iter().map(|series| Source::of(series, point, operator));
        if operator.omits_unfilled && sources.clone().all(|source| matches!(source, Source::Default)) {
            return;
        }
        let (mut is_filled, mut origin) = (true, None);
        for (column, source) in self.columns.iter_mut().zip(sources) {
            if let Source::Sample(sample) = source {
                is_filled &= sample.time != point;
                origin = origin.or(Some(sample.time));
            }
            self.bytes += column.push(source, point);
        }
        if self.partitions.last().is_none_or(|(last, _)| !Arc::ptr_eq(last, keys)) {
            self.partitions.push((Arc::clone(keys), self.times.len()));
            self.key_bytes = keys.iter().map(|key| rows_bytes(key, 0..1)).sum();
        }
        self.bytes += self.key_bytes;
        self.times.push(point);
        self.is_filled.push(is_filled);
        self.origins.push(if is_filled { origin } else { Some(point) });
    }

    /// Repeats the keys of each partition for its rows.
    fn key_columns(&self) -> DfResult<Vec<ArrayRef>> {
        let ends = self.partitions.iter().skip(1).map(|(_, first)| *first).chain([self.times.len()]);
        let mut partitions = Vec::with_capacity(self.times.len());
        for (partition, end) in (0_u32..).zip(ends) {
            partitions.resize(end, partition);
        }
        let partitions = UInt32Array::from(partitions);
        let column = |key: usize| {
            let values = self.partitions.iter().filter_map(|(keys, _)| keys.get(key));
            let values: Vec<&dyn Array> = values.map(AsRef::as_ref).collect();
            Ok(take(&concat(&values)?, &partitions, None)?)
        };
        (0..self.operator.keys).map(column).collect()
    }

    pub(super) fn finish(self) -> DfResult<RecordBatch> {
        let FillOperator { schema, keys, pseudo_columns, .. } = self.operator;
        let rows = self.times.len();
        let types = schema.fields().iter().map(|field| field.data_type());
        let mut types = types.chain(pseudo_columns.iter().map(|field| field.data_type()));
        if rows == 0 {
            return unnamed(types.map(|kind| new_null_array(kind, 0)).collect());
        }
        let Some(time_type) = types.nth(*keys) else { return internal_err!("FILL has no time column") };
        let mut arrays = self.key_columns()?;
        arrays.push(arrow::compute::cast(&Int64Array::from(self.times), time_type)?);
        for column in &self.columns {
            arrays.push(column.finish()?);
        }
        let sort_only = schema.fields().iter().skip(arrays.len());
        arrays.extend(sort_only.map(|field| new_null_array(field.data_type(), rows)));
        if !pseudo_columns.is_empty() {
            arrays.push(Arc::new(BooleanArray::from(self.is_filled)));
            arrays.push(arrow::compute::cast(&Int64Array::from(self.origins), time_type)?);
        }
        unnamed(arrays)
    }
}

fn unnamed(arrays: Vec<ArrayRef>) -> DfResult<RecordBatch> {
    Ok(RecordBatch::try_from_iter(arrays.into_iter().map(|array| ("", array)))?)
}
