//! Computes the steps of one series in one batch.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanBufferBuilder, Decimal128Array, Float64Array};
use arrow::buffer::NullBuffer;
use datafusion::common::{Result as DfResult, internal_err};
use model::DECIMAL_DIGITS_MAX;

use super::rows::{Numbers, Reading};
use crate::function::counter::Counter;

/// Adjacent readings of one table.
pub(super) struct Stretch {
    /// Not empty.
    pub(super) rows: Range<usize>,
    /// The reading before the first of them.
    pub(super) previous: Option<Reading>,
}

/// The step of each row. `stretches` are in the order of their rows.
pub(super) fn steps(counter: Counter, numbers: &Numbers, stretches: &[Stretch]) -> DfResult<ArrayRef> {
    match (counter, numbers) {
        (Counter::Float { maximum_bits }, Numbers::Float(values)) => {
            // Without a maximum, every reading is above it.
            let maximum = maximum_bits.map_or(f64::NEG_INFINITY, f64::from_bits);
            let step = |previous: f64, value: f64| float_step(previous, value, maximum);
            let steps = map_pairs::<f64, f64>(values, stretches, |reading| reading.float, step)?;
            Ok(Arc::new(Float64Array::new(steps.into(), validity(values.len(), stretches))))
        }
        (Counter::Exact { precision, scale, maximum, is_integer }, Numbers::Exact(values)) => {
            let step = |previous: i128, value: i128| exact_step(previous, value, maximum, is_integer);
            let steps = map_pairs::<i128, i128>(values, stretches, |reading| reading.exact, step)?;
            let steps = Decimal128Array::new(steps.into(), validity(values.len(), stretches))
                .with_precision_and_scale(precision, scale.cast_signed())?;
            // A narrower step has a digit more than its readings.
            if precision == DECIMAL_DIGITS_MAX {
                steps.validate_decimal_precision(precision)?;
            }
            Ok(Arc::new(steps))
        }
        _ => internal_err!("the readings of a counter have another type than its steps"),
    }
}

/// The nanoseconds that the step of each row spans.
pub(super) fn spans(ticks: &[i64], ns_per_tick: i64, stretches: &[Stretch]) -> DfResult<ArrayRef> {
    let span = |previous: i64, time: i64| time.abs_diff(previous) as f64 * ns_per_tick as f64;
    let spans = map_pairs::<i64, f64>(ticks, stretches, |reading| reading.ticks, span)?;
    Ok(Arc::new(Float64Array::new(spans.into(), validity(ticks.len(), stretches))))
}

/// It has only selections, so that a loop over it is vectorized.
#[inline]
fn float_step(previous: f64, value: f64, maximum: f64) -> f64 {
    let wrapped = maximum - previous + value;
    let after_drop = if (previous <= maximum) & (wrapped < maximum / 2.0) { wrapped } else { value };
    if value >= previous { value - previous } else { after_drop }
}

/// A step that overflows has more digits than any decimal.
#[inline]
fn exact_step(previous: i128, value: i128, maximum: Option<i128>, is_integer: bool) -> i128 {
    if value >= previous {
        return value.saturating_sub(previous);
    }
    let Some(maximum) = maximum.filter(|maximum| previous <= *maximum) else { return value };
    let Some(fall) = previous.checked_sub(value) else { return i128::MAX };
    // The two add up to the range, so the smaller one is less than half of it.
    let wrapped = maximum.saturating_add(i128::from(is_integer)).saturating_sub(fall);
    if wrapped < fall { wrapped } else { value }
}

/// Applies `step` to each reading and the one before it. `number` takes that one from outside a stretch.
fn map_pairs<T: Copy, U: Copy + Default>(
    values: &[T],
    stretches: &[Stretch],
    number: impl Fn(Reading) -> T,
    step: impl Fn(T, T) -> U,
) -> DfResult<Vec<U>> {
    let mut results = vec![U::default(); values.len()];
    for Stretch { rows, previous } in stretches {
        let earlier = values.get(rows.clone());
        let slots = results.get_mut(rows.clone()).and_then(<[U]>::split_first_mut);
        let Some((earlier @ [first, later @ ..], (head, tail))) = earlier.zip(slots) else {
            return internal_err!("a stretch of readings is empty or outside its batch");
        };
        if let Some(previous) = previous {
            *head = step(number(*previous), *first);
        }
        for (slot, (before, value)) in tail.iter_mut().zip(earlier.iter().zip(later)) {
            *slot = step(*before, *value);
        }
    }
    Ok(results)
}

/// Which of so many rows have a step.
fn validity(count: usize, stretches: &[Stretch]) -> Option<NullBuffer> {
    let mut has_step = BooleanBufferBuilder::new(count);
    for Stretch { rows, previous } in stretches {
        let first = rows.start + usize::from(previous.is_none());
        has_step.append_n(first - has_step.len(), false);
        has_step.append_n(rows.end - first, true);
    }
    has_step.append_n(count - has_step.len(), false);
    let nulls = NullBuffer::new(has_step.finish());
    (nulls.null_count() > 0).then_some(nulls)
}
