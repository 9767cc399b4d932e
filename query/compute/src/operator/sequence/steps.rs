//! The algorithms of the functions that carry a small state from row to row.

use std::sync::Arc;

use arrow::array::{Array, ArrayAccessor, ArrayRef, AsArray, PrimitiveArray, new_null_array};
use arrow::buffer::NullBuffer;
use arrow::compute::interleave;
use arrow::datatypes::{ArrowNativeTypeOp, ArrowPrimitiveType, Float64Type, Int64Type, UInt64Type};
use arrow_schema::DataType;
use datafusion::common::{Result as DfResult, internal_datafusion_err};

use crate::function::pack_flags;
use crate::function::sequence::Fold;

/// The position of each row of a batch in its sequence.
pub(super) struct Rows<'a> {
    pub(super) times: &'a [i64],
    /// Whether the row is the first of its partition.
    pub(super) starts: &'a [bool],
}

/// A function and its state.
pub(super) trait Step: Send {
    /// One result for each row, NULL where the function has none.
    fn evaluate(&mut self, values: &ArrayRef, rows: &Rows<'_>) -> DfResult<ArrayRef>;
}

impl<F: FnMut(&ArrayRef, &Rows<'_>) -> DfResult<ArrayRef> + Send> Step for F {
    fn evaluate(&mut self, values: &ArrayRef, rows: &Rows<'_>) -> DfResult<ArrayRef> {
        self(values, rows)
    }
}

/// The implementation of `fold` for values of type `input`.
pub(super) fn step(fold: Fold, input: &DataType) -> Box<dyn Step> {
    match (fold, input) {
        (Fold::Diff { drops_negative, .. }, DataType::Int64) => {
            diff::<Int64Type, Int64Type>(drops_negative, i64::wrapping_sub)
        }
        (Fold::Diff { drops_negative, .. }, DataType::UInt64) => {
            diff::<UInt64Type, Int64Type>(drops_negative, |a, b| a.wrapping_sub(b).cast_signed())
        }
        (Fold::Diff { drops_negative, .. }, _) => {
            diff::<Float64Type, Float64Type>(drops_negative, |a, b| a - b)
        }
        (Fold::Sum, DataType::Int64) => sum::<Int64Type>(),
        (Fold::Sum, DataType::UInt64) => sum::<UInt64Type>(),
        (Fold::Sum, _) => sum::<Float64Type>(),
        (Fold::Derivative { unit_ticks, drops_negative }, _) => derivative(unit_ticks, drops_negative),
        (Fold::MovingAverage { rows }, _) => {
            numbers::<Float64Type, Float64Type, MovingAverage>(move |window, value, _| {
                window.push(value, rows)
            })
        }
        (Fold::StateCount, _) => states(|count: &mut i64, holds, _| {
            *count = if holds { *count + 1 } else { 0 };
            if holds { *count } else { -1 }
        }),
        (Fold::StateDuration { unit_ticks }, _) => states(move |since: &mut Option<i64>, holds, time| {
            *since = holds.then(|| since.unwrap_or(time));
            since.map_or(-1, |since| time.saturating_sub(since) / unit_ticks)
        }),
        (Fold::FillForward, _) => Box::new(FillForward { last: new_null_array(input, 1) }),
    }
}

fn diff<I: ArrowPrimitiveType, O: ArrowPrimitiveType>(
    drops_negative: bool,
    subtract: impl Fn(I::Native, I::Native) -> O::Native + Send + 'static,
) -> Box<dyn Step> {
    numbers::<I, O, Option<I::Native>>(move |previous, value, _| {
        let previous = previous.replace(value)?;
        // The operands are compared because the difference may wrap.
        let is_dropped = drops_negative && value < previous;
        (!is_dropped).then(|| subtract(value, previous))
    })
}

fn sum<T: ArrowPrimitiveType>() -> Box<dyn Step> {
    numbers::<T, T, T::Native>(|sum, value, _| {
        *sum = sum.add_wrapping(value);
        Some(*sum)
    })
}

fn derivative(unit_ticks: i64, drops_negative: bool) -> Box<dyn Step> {
    numbers::<Float64Type, Float64Type, Option<(f64, i64)>>(move |previous, value, time| {
        let (previous_value, previous_time) = previous.replace((value, time))?;
        let rate = (value - previous_value) * unit_ticks as f64 / time.abs_diff(previous_time) as f64;
        let is_dropped = !rate.is_finite() || (drops_negative && rate < 0.0);
        (!is_dropped).then_some(rate)
    })
}

/// A step over numbers. `next` gets the state, a value that is not NULL, and its time.
fn numbers<I: ArrowPrimitiveType, O: ArrowPrimitiveType, S: Default + Send + 'static>(
    next: impl Fn(&mut S, I::Native, i64) -> Option<O::Native> + Send + 'static,
) -> Box<dyn Step> {
    let mut state = S::default();
    Box::new(move |values: &ArrayRef, rows: &Rows<'_>| -> DfResult<ArrayRef> {
        let values = values.as_primitive_opt::<I>().ok_or_else(|| wrong_type(values))?;
        Ok(scan::<_, O, S>(values, rows, &mut state, &next))
    })
}

/// A step over the values of a condition.
fn states<S: Default + Send + 'static>(
    next: impl Fn(&mut S, bool, i64) -> i64 + Send + 'static,
) -> Box<dyn Step> {
    let mut state = S::default();
    Box::new(move |values: &ArrayRef, rows: &Rows<'_>| -> DfResult<ArrayRef> {
        let values = values.as_boolean_opt().ok_or_else(|| wrong_type(values))?;
        Ok(scan::<_, Int64Type, S>(values, rows, &mut state, |state, holds, time| {
            Some(next(state, holds, time))
        }))
    })
}

/// Resets the state at the start of each partition. A NULL value gives NULL and leaves the state as it is.
fn scan<A: ArrayAccessor, O: ArrowPrimitiveType, S: Default>(
    values: A,
    rows: &Rows<'_>,
    state: &mut S,
    next: impl Fn(&mut S, A::Item, i64) -> Option<O::Native>,
) -> ArrayRef {
    let nulls = values.logical_nulls();
    let mut results = vec![O::Native::default(); values.len()];
    let mut has_result = vec![true; values.len()];
    // A local state can stay in registers.
    let mut current = std::mem::take(state);
    let rows = results.iter_mut().zip(&mut has_result).zip(rows.times.iter().zip(rows.starts));
    for (row, ((result, has_result), (&time, &starts))) in rows.enumerate() {
        if starts {
            current = S::default();
        }
        let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        if is_valid && let Some(value) = next(&mut current, values.value(row), time) {
            *result = value;
        } else {
            *has_result = false;
        }
    }
    *state = current;
    let nulls = Some(NullBuffer::new(pack_flags(&has_result))).filter(|nulls| nulls.null_count() > 0);
    Arc::new(PrimitiveArray::<O>::new(results.into(), nulls))
}

fn wrong_type(values: &ArrayRef) -> datafusion::common::DataFusionError {
    internal_datafusion_err!("unexpected input of a time-series function type={}", values.data_type())
}

/// A sliding sum that never subtracts, so that a huge value leaves no rounding error after it has left the window.
///
/// Values are collected in blocks of the window's length. A window is a suffix of the previous block and a prefix of
/// the current one.
#[derive(Default)]
struct MovingAverage {
    block: Vec<f64>,
    block_sum: f64,
    suffix_sums: Vec<f64>,
}

impl MovingAverage {
    fn push(&mut self, value: f64, rows: usize) -> Option<f64> {
        self.block.push(value);
        self.block_sum += value;
        if self.block.len() < rows {
            return self
                .suffix_sums
                .get(self.block.len())
                .map(|suffix| (suffix + self.block_sum) / rows as f64);
        }
        std::mem::swap(&mut self.block, &mut self.suffix_sums);
        self.block.clear();
        let mut suffix = 0.0;
        for value in self.suffix_sums.iter_mut().rev() {
            suffix += *value;
            *value = suffix;
        }
        Some(std::mem::take(&mut self.block_sum) / rows as f64)
    }
}

struct FillForward {
    /// The result of the last row of the previous batch.
    last: ArrayRef,
}

impl Step for FillForward {
    fn evaluate(&mut self, values: &ArrayRef, rows: &Rows<'_>) -> DfResult<ArrayRef> {
        let filled = if values.null_count() == 0 {
            Arc::clone(values)
        } else {
            let mut source = (0, 0);
            let sources = rows.starts.iter().enumerate().map(|(row, &starts)| {
                if starts || values.is_valid(row) {
                    source = (1, row);
                }
                source
            });
            interleave(&[self.last.as_ref(), values.as_ref()], &sources.collect::<Vec<_>>())?
        };
        if let Some(last) = filled.len().checked_sub(1) {
            self.last = filled.slice(last, 1);
        }
        Ok(filled)
    }
}
