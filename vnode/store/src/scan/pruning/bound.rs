//! The worst sort key that can still be among the first N rows, derived from the rows that a scan has returned.

use std::sync::Arc;

use arrow::compute::kernels::cmp;
use arrow::compute::{cast, sort_limit};
use arrow_array::{Array, ArrayRef, BooleanArray, RecordBatch, Scalar, UInt64Array};
use arrow_buffer::BooleanBuffer;
use arrow_schema::{ArrowError, DataType, Field, Schema, SortOptions};
use arrow_select::concat::concat;
use arrow_select::filter::{filter, filter_record_batch};
use arrow_select::take::take;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Operator, ident, lit};
use model::{ColumnId, Error, Result, invariant};
use query::expr::{binary, physical_expr};
use query::float_order;
use query::memory::{QueryMemory, Reservation, SCAN_ROWS};
use query::source::{RowFilter, TimeRange, TopN};

use super::keys::{Rank, key_of};
use crate::format::page_statistics::Key;

/// The bound is recomputed once 1/n of N new keys have arrived, so that each key costs a constant time.
const UPDATES_PER_N: usize = 16;

/// Tracks the N best keys of a scan's output.
#[derive(Debug)]
pub(super) struct Bound {
    top: TopN,
    /// The N best keys as of the last update, followed by the candidates since.
    keys: Vec<ArrayRef>,
    /// Number of candidates since the last update.
    pending: usize,
    /// `None` until there were N rows.
    worst: Option<Worst>,
    memory: QueryMemory,
    held: Reservation,
}

/// The N-th best key.
#[derive(Debug)]
struct Worst {
    /// An array of that one key.
    array: ArrayRef,
    value: ScalarValue,
    rank: Rank,
}

impl Bound {
    pub(super) fn new(top: TopN, memory: QueryMemory) -> Self {
        let held = memory.reservation(SCAN_ROWS);
        Self { top, keys: Vec::new(), pending: 0, worst: None, memory, held }
    }

    pub(super) fn order(&self) -> SortOptions {
        SortOptions { descending: self.top.descending, nulls_first: self.top.nulls_first }
    }

    /// N.
    pub(super) fn rows(&self) -> usize {
        self.top.rows
    }

    /// If the key is the timestamp: the part of `time` in which a further row can be in the result.
    pub(super) fn narrow(&self, time: TimeRange) -> TimeRange {
        let key = self.worst.as_ref().and_then(|worst| key_of(&worst.value));
        let Some(Key::Integer(ticks)) = key else { return time };
        let Ok(ticks) = i64::try_from(ticks) else { return time };
        let step = i64::from(!self.top.with_ties);
        time.intersect(match self.top.descending {
            true => TimeRange { first: ticks.saturating_add(step), ..TimeRange::ALL },
            false => TimeRange { last_inclusive: ticks.saturating_sub(step), ..TimeRange::ALL },
        })
    }

    /// Whether a further row of this rank can be in the result.
    pub(super) fn admits(&self, rank: &Rank) -> bool {
        let worst = self.worst.as_ref().map(|worst| &worst.rank);
        worst.is_none_or(|worst| rank > worst || (self.top.with_ties && rank == worst))
    }

    /// A filter on the key's `column` that every admitted row passes; `None` if all rows would.
    pub(super) fn filter(&self, column: ColumnId) -> Option<RowFilter> {
        let value = &self.worst.as_ref()?.value;
        let op = if self.top.descending { Operator::GtEq } else { Operator::LtEq };
        let (within, is_null) = (binary(ident("key"), op, lit(value.clone())), ident("key").is_null());
        let predicate = match (value.is_null(), self.top.nulls_first) {
            (true, true) => is_null,
            (true, false) => return None,
            (false, true) => within.or(is_null),
            (false, false) => within,
        };
        let schema = Arc::new(Schema::new(vec![Field::new("key", value.data_type(), true)]));
        let predicate = physical_expr(&predicate, &DFSchema::try_from(Arc::clone(&schema)).ok()?).ok()?;
        Some(RowFilter { predicate, columns: vec![column], schema })
    }

    /// Tightens the bound with a batch of the scan's output, and returns the rows that are within it.
    pub(super) fn admit(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let has_columns =
            self.top.not_null.iter().chain([&self.top.column]).all(|at| *at < batch.num_columns());
        invariant::ensure(has_columns, "a limited sort refers to output columns")?;
        self.trim(batch)
            .map_err(|e| Error::internal("cannot apply the limit of a sort to a scan").caused_by(e))
    }

    fn trim(&mut self, batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
        let column = batch.column(self.top.column);
        let keys = match column.data_type() {
            DataType::Dictionary(_, values) => float_order::keys(&cast(column, values)?),
            _ => float_order::keys(column),
        };
        // Ties do not move the bound.
        let better = self.within(&keys, false)?;
        let required = self.top.not_null.iter().filter_map(|at| batch.column(*at).logical_nulls());
        let counted = required.fold(better.clone(), |counted, nulls| &counted & nulls.inner());
        let has_moved = self.add(filter(&keys, &BooleanArray::new(counted, None))?)?;
        let kept = match (self.top.with_ties, has_moved) {
            (true, _) => self.within(&keys, true)?,
            // The rows that equal the new bound may be the ones that set it.
            (false, true) => &better & &self.within(&keys, true)?,
            (false, false) => better,
        };
        filter_record_batch(batch, &BooleanArray::new(kept, None))
    }

    /// Which keys come before the bound, or with `or_equal` also at it.
    fn within(&self, keys: &ArrayRef, or_equal: bool) -> Result<BooleanBuffer, ArrowError> {
        let all = |value: bool| match value {
            true => BooleanBuffer::new_set(keys.len()),
            false => BooleanBuffer::new_unset(keys.len()),
        };
        let Some(worst) = &self.worst else { return Ok(all(true)) };
        let (of_values, of_nulls) = if worst.value.is_null() {
            (all(!self.top.nulls_first), or_equal)
        } else {
            let compare = match (self.top.descending, or_equal) {
                (true, true) => cmp::gt_eq,
                (true, false) => cmp::gt,
                (false, true) => cmp::lt_eq,
                (false, false) => cmp::lt,
            };
            (compare(keys, &Scalar::new(&worst.array))?.into_parts().0, self.top.nulls_first)
        };
        Ok(match keys.nulls() {
            None => of_values,
            Some(nulls) if of_nulls => &of_values | &!nulls.inner(),
            Some(nulls) => &of_values & nulls.inner(),
        })
    }

    /// Adds candidates, and returns whether the bound was recomputed.
    fn add(&mut self, keys: ArrayRef) -> Result<bool, ArrowError> {
        if keys.is_empty() {
            return Ok(false);
        }
        let (rows, order) = (self.top.rows, self.order());
        self.pending += keys.len();
        let is_due = self.pending >= if self.worst.is_some() { rows / UPDATES_PER_N } else { rows };
        if is_due {
            let parts: Vec<&dyn Array> = self.keys.iter().chain([&keys]).map(AsRef::as_ref).collect();
            let best = sort_limit(&concat(&parts)?, Some(order), Some(rows))?;
            if let Some(last) = rows.checked_sub(1).filter(|last| *last < best.len()) {
                let value = ScalarValue::try_from_array(&best, last)?;
                let array = value.to_array()?;
                self.worst = Rank::of_value(&value, order).map(|rank| Worst { array, value, rank });
            }
            (self.keys, self.pending) = (vec![best], 0);
        } else {
            // A slice would keep a whole decoded block in memory.
            let all = UInt64Array::from_iter_values(0..keys.len() as u64);
            self.keys.push(take(&keys, &all, None)?);
        }
        let bytes = self.keys.iter().map(|keys| keys.get_array_memory_size()).sum();
        if !self.memory.is_half_free() || self.held.resize(bytes).is_err() {
            // Forgetting keys only delays the next update.
            (self.keys, self.pending, self.held) = (Vec::new(), 0, self.memory.reservation(SCAN_ROWS));
        }
        Ok(is_due)
    }
}
