//! A batch of the input, divided into its tables and with the readings of each series.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _, NullBufferBuilder};
use arrow::buffer::{NullBuffer, ScalarBuffer};
use arrow::compute::{cast, partition, take};
use arrow::datatypes::{Decimal128Type, Float64Type, Int32Type, Int64Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType, Schema, TimeUnit};
use datafusion::common::cast::{as_int64_array, as_string_array};
use datafusion::common::{Result as DfResult, internal_err};
use proto::size::batch_bytes;

use super::Steps;
use super::number::Number as _;
use crate::error::Invariant as _;
use crate::function::counter::Reading;
use crate::source::ScanBounds;

pub(super) struct Rows {
    pub(super) batch: RecordBatch,
    pub(super) ticks: ScalarBuffer<i64>,
    /// The rows of each table. The name is empty if the scan reads only one.
    pub(super) tables: Vec<(String, Range<usize>)>,
    pub(super) series: Vec<Values>,
}

impl Rows {
    /// `batch` must not be empty. Rows that the stored readings of `bounds` replace are no readings.
    pub(super) fn of(batch: RecordBatch, steps: &Steps, bounds: Option<&ScanBounds>) -> DfResult<Self> {
        let column = |name: String| -> DfResult<ArrayRef> {
            Ok(Arc::clone(batch.column(batch.schema_ref().index_of(&name)?)))
        };
        let ticks = cast(&column(steps.time_name())?, &DataType::Int64)?;
        let ticks = as_int64_array(&ticks)?.values().clone();
        let tables = if steps.has_tables {
            tables_of(&column(steps.table_name())?)?
        } else {
            vec![(String::new(), 0..batch.num_rows())]
        };
        let series = (0..steps.series.len()).map(|series| Values::of(&column(steps.value_name(series))?));
        let mut series = series.collect::<DfResult<Vec<_>>>()?;
        if let Some(bounds) = bounds.filter(|bounds| !bounds.tables.is_empty()) {
            for (index, values) in series.iter_mut().enumerate() {
                values.exclude(
                    tables.iter().filter_map(|(name, rows)| {
                        let (horizon, _) = bounds.readings(name, index)?;
                        let earlier = ticks.get(rows.clone())?.partition_point(|time| *time < horizon);
                        (earlier > 0).then_some(rows.start..rows.start + earlier)
                    }),
                    ticks.len(),
                );
            }
        }
        Ok(Self { batch, ticks, tables, series })
    }

    pub(super) fn bytes(&self) -> usize {
        let names: usize = self.tables.iter().map(|(name, _)| name.len()).sum();
        batch_bytes(&self.batch) + names + self.series.len() * self.ticks.len() * size_of::<i128>()
    }

    /// The reading of `values` in `row`, if that has one.
    pub(super) fn reading(&self, values: &Values, row: usize) -> Option<Reading> {
        values.reading(row, *self.ticks.get(row)?)
    }

    /// The last reading of `values` in `rows`.
    pub(super) fn last_reading(&self, values: &Values, rows: Range<usize>) -> Option<Reading> {
        rows.rev().find_map(|row| self.reading(values, row))
    }
}

/// The length of a tick of the time in `input`.
pub(super) fn ns_per_tick(input: &Schema, steps: &Steps) -> DfResult<i64> {
    match input.field_with_name(&steps.time_name())?.data_type() {
        DataType::Timestamp(TimeUnit::Millisecond, _) => Ok(1_000_000),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Ok(1_000),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => Ok(1),
        other => internal_err!("the time of a counter is no timestamp: type={other}"),
    }
}

fn tables_of(column: &ArrayRef) -> DfResult<Vec<(String, Range<usize>)>> {
    let Some(dictionary) = column.as_dictionary_opt::<Int32Type>() else {
        return internal_err!("the names of tables are no dictionary");
    };
    let names = as_string_array(dictionary.values())?;
    let keys: ArrayRef = Arc::new(dictionary.keys().clone());
    let mut tables: Vec<(String, Range<usize>)> = Vec::new();
    for rows in partition(&[keys])?.ranges() {
        let name = names.value(dictionary.key(rows.start).invariant("each row has a table")?);
        // A dictionary can have a name twice.
        match tables.last_mut() {
            Some((last, range)) if last.as_str() == name => range.end = rows.end,
            _ => tables.push((name.to_owned(), rows)),
        }
    }
    Ok(tables)
}

/// The values of one series.
pub(super) struct Values {
    pub(super) numbers: Numbers,
    /// Which rows are readings.
    valid: Option<NullBuffer>,
}

pub(super) enum Numbers {
    Float(ScalarBuffer<f64>),
    Exact(ScalarBuffer<i128>),
}

impl Values {
    pub(super) fn of(column: &ArrayRef) -> DfResult<Self> {
        if let Some(tag) = column.as_any_dictionary_opt() {
            return Self::of(&take(tag.values(), tag.keys(), None)?);
        }
        let mut valid = column.nulls().cloned();
        let numbers = match column.data_type() {
            DataType::Float64 => {
                let floats = column.as_primitive::<Float64Type>().values();
                // Without an early exit, the loop is vectorized.
                if !floats.iter().fold(true, |all, value| all & value.is_finite()) {
                    let finite: NullBuffer = floats.iter().map(|value| value.is_finite()).collect();
                    valid = NullBuffer::union(valid.as_ref(), Some(&finite));
                }
                Numbers::Float(floats.clone())
            }
            DataType::Int64 => widened::<i64>(column.as_primitive::<Int64Type>().values()),
            DataType::UInt64 => widened::<u64>(column.as_primitive::<UInt64Type>().values()),
            DataType::Decimal128(..) => {
                Numbers::Exact(column.as_primitive::<Decimal128Type>().values().clone())
            }
            other => return internal_err!("the readings of a counter are no numbers: type={other}"),
        };
        Ok(Self { numbers, valid })
    }

    /// The reading in `row`, which has the timestamp `ticks`.
    pub(super) fn reading(&self, row: usize, ticks: i64) -> Option<Reading> {
        if self.valid.as_ref().is_some_and(|valid| valid.is_null(row)) {
            return None;
        }
        Some(match &self.numbers {
            Numbers::Float(numbers) => numbers.get(row)?.at(ticks),
            Numbers::Exact(numbers) => numbers.get(row)?.at(ticks),
        })
    }

    /// Makes the ascending `ranges` of its `count` rows no readings.
    fn exclude(&mut self, ranges: impl Iterator<Item = Range<usize>>, count: usize) {
        let mut kept = NullBufferBuilder::new(count);
        for rows in ranges {
            kept.append_n_non_nulls(rows.start - kept.len());
            kept.append_n_nulls(rows.len());
        }
        kept.append_n_non_nulls(count - kept.len());
        self.valid = NullBuffer::union(self.valid.as_ref(), kept.finish().as_ref());
    }

    /// The stretches of adjacent readings in `rows`, which is not empty.
    pub(super) fn stretches(&self, rows: Range<usize>) -> Vec<Range<usize>> {
        let Some(valid) = &self.valid else { return vec![rows] };
        let valid = valid.slice(rows.start, rows.len());
        valid.valid_slices().map(|(start, end)| rows.start + start..rows.start + end).collect()
    }
}

fn widened<T: Copy + Into<i128>>(integers: &[T]) -> Numbers {
    let numbers: Vec<i128> = integers.iter().map(|integer| (*integer).into()).collect();
    Numbers::Exact(numbers.into())
}
