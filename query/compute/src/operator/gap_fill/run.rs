//! A run of the operator: builds the columns of the output from the rows of one input batch.

use arrow::array::{Array, ArrayRef, AsArray as _, Int64Array, UInt64Array};
use arrow::compute::{cast, concat_batches, interleave, take};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow_schema::DataType;
use datafusion::common::{Result as DfResult, internal_err};
use model::{Code, Error};
use proto::size::rows_bytes;

use super::GapValue;
use super::line::interpolate;
use super::slots::{Slot, Slots};
use crate::error::{Invariant as _, to_datafusion};
use crate::function::standard::gap_fill::GAPFILL;
use crate::memory::Reservation;
use crate::operator::node::Running;
use crate::operator::partition::runs;

const BATCH_ROWS_MAX: usize = 8192;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// A value of [`GapValue::Previous`]: the number of columns to the right of it, and a row.
type Position = (usize, usize);

pub(super) struct Run {
    keys: usize,
    /// Each value column, and for [`GapValue::Previous`] the value that it carries.
    values: Vec<(GapValue, Position)>,
    /// The last row of the previous batch, and then the current batch.
    rows: Option<RecordBatch>,
    /// The most rows of an output batch.
    rows_max: usize,
    slots: Slots,
    memory: Reservation,
}

impl Run {
    pub(super) fn new(keys: usize, values: &[GapValue], slots: Slots, memory: Reservation) -> Self {
        let values = values.iter().map(|value| (*value, (0, 0))).collect();
        Self { keys, values, rows: None, rows_max: 1, slots, memory }
    }

    /// The last of `rows`, with the values that are carried.
    fn last_row(&mut self, rows: &RecordBatch) -> DfResult<RecordBatch> {
        let mut columns = rows.slice(rows.num_rows() - 1, 1).columns().to_vec();
        let values = columns.iter_mut().enumerate().skip(self.keys + 1).zip(&mut self.values);
        for ((index, column), (method, carried)) in values {
            if matches!(method, GapValue::Previous { .. }) {
                *column = gather(columns_from(rows, index), &[std::mem::take(carried)])?;
            }
        }
        Ok(RecordBatch::try_new(rows.schema(), columns)?)
    }
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        // A carried value may be NULL in a column that has none.
        let batch = batch.columns().iter().map(|column| ("", column.clone(), true));
        let batch = RecordBatch::try_from_iter_with_nullable(batch)?;
        let (rows, allowed_nulls) = match self.rows.take() {
            Some(earlier) => {
                let last = self.last_row(&earlier)?;
                let nulls =
                    last.columns().get(self.keys).invariant("the bucket follows the keys")?.null_count();
                (concat_batches(&batch.schema(), [&last, &batch])?, nulls)
            }
            None => (batch, usize::from(self.keys == 0)),
        };
        let Some(times) = rows.columns().get(self.keys) else { return internal_err!("a bucket expected") };
        if times.null_count() > allowed_nulls {
            let error =
                Error::with(Code::ParameterValue, format_args!("the time is NULL: function={GAPFILL}"));
            return Err(to_datafusion(error.hint("exclude these rows with IS NOT NULL")));
        }
        let mut starts = vec![false; rows.num_rows()];
        for (first, _) in runs(&rows, &Vec::from_iter(0..self.keys))? {
            starts[first] = true;
        }
        self.slots.refill(cast(times, &DataType::Int64)?.as_primitive::<Int64Type>().clone(), starts);
        let row_bytes: usize = rows.columns().iter().map(|column| value_bytes_max(column.as_ref())).sum();
        self.rows_max = (BATCH_BYTES_MAX / row_bytes.max(1)).clamp(1, BATCH_ROWS_MAX);
        let bytes = rows.columns().iter().map(|column| rows_bytes(column.as_ref(), 0..column.len())).sum();
        self.memory.resize(bytes).map_err(to_datafusion)?;
        self.rows = Some(rows);
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.slots.end();
        Ok(Vec::new())
    }

    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        let slots: Vec<Slot> = std::iter::from_fn(|| self.slots.next_slot()).take(self.rows_max).collect();
        let Some(rows) = self.rows.as_ref().filter(|_| !slots.is_empty()) else { return Ok(None) };
        let of_group = UInt64Array::from_iter_values(slots.iter().map(|slot| slot.row as u64));
        let own: UInt64Array =
            slots.iter().map(|slot| slot.gap.is_none().then_some(slot.row as u64)).collect();
        let mut columns = Vec::with_capacity(rows.num_columns());
        for (index, column) in rows.columns().iter().enumerate() {
            let value = index.checked_sub(self.keys + 1).map(|index| self.values.get_mut(index));
            let value = value.map(|value| value.invariant("each value has a method")).transpose()?;
            columns.push(match value {
                None if index < self.keys => take(column, &of_group, None)?,
                None => cast(
                    &Int64Array::from_iter_values(slots.iter().map(|slot| slot.time)),
                    column.data_type(),
                )?,
                Some((GapValue::Null, _)) => take(column, &own, None)?,
                Some((GapValue::Previous { replaces_null }, carried)) => gather(
                    columns_from(rows, index),
                    &carry(column.as_ref(), *replaces_null, carried, &slots),
                )?,
                Some((GapValue::Linear, _)) => {
                    interpolate(columns_from(rows, index), self.slots.times(), &slots)?
                }
            });
        }
        Ok(Some(RecordBatch::try_from_iter(columns.into_iter().map(|column| ("", column)))?))
    }
}

fn columns_from(rows: &RecordBatch, index: usize) -> &[ArrayRef] {
    &rows.columns()[index..]
}

fn value_bytes_max(column: &dyn Array) -> usize {
    let widest = || (0..column.len()).map(|row| rows_bytes(column, row..row + 1)).max().unwrap_or(0);
    column.data_type().primitive_width().unwrap_or_else(widest)
}

/// The position of the value for each slot.
fn carry(column: &dyn Array, replaces_null: bool, carried: &mut Position, slots: &[Slot]) -> Vec<Position> {
    let missing = column.logical_nulls().filter(|_| replaces_null);
    let positions = slots.iter().map(|slot| {
        if slot.gap.is_none() && missing.as_ref().is_none_or(|nulls| nulls.is_valid(slot.row)) {
            *carried = (0, slot.row);
        } else if slot.starts_group {
            *carried = (1, slot.row);
        }
        *carried
    });
    positions.collect()
}

fn gather(columns: &[ArrayRef], positions: &[Position]) -> DfResult<ArrayRef> {
    let [own, before, ..] = columns else { return internal_err!("a value and its predecessor expected") };
    Ok(interleave(&[own.as_ref(), cast(before, own.data_type())?.as_ref()], positions)?)
}
