//! The rule of INCREASE and RATE, for one series in one batch.

use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, StringArray};
use datafusion::common::{Result as DfResult, internal_err};

use super::Series;
use super::number::Number;
use super::readings::{Readings, Stretch, mistyped};
use super::rows::Numbers;
use crate::function::counter::{Counter, CounterEvent, CounterFunction, Previous, Reading, Rule};

/// Appends the steps or the resets to `columns`, and returns the state of the last table.
pub(super) fn append(readings: &Readings<'_>, columns: &mut Vec<ArrayRef>) -> DfResult<Previous> {
    let (Series { counter, function }, numbers) = (readings.series, &readings.values.numbers);
    let (stretches, last) = readings.stretches(|rows, previous| {
        previous.advance(Rule::Increase, readings.rows.last_reading(readings.values, rows)?);
        Some(())
    })?;
    if function == CounterFunction::Event {
        columns.push(match numbers {
            Numbers::Float(values) => resets::<f64>(values, &stretches)?,
            Numbers::Exact(values) => resets::<i128>(values, &stretches)?,
        });
        return Ok(last);
    }
    columns.push(readings.step_column(steps(counter, numbers, &stretches)?, &stretches)?);
    if function == CounterFunction::Rate {
        columns.push(spans(readings, &stretches)?);
    }
    Ok(last)
}

/// The step of each row.
fn steps(counter: Counter, numbers: &Numbers, stretches: &[Stretch]) -> DfResult<Numbers> {
    match (counter, numbers) {
        (Counter::Float { bound_bits }, Numbers::Float(values)) => {
            // Without a maximum, every reading is above it.
            let maximum = bound_bits.map_or(f64::NEG_INFINITY, f64::from_bits);
            let step = |previous: f64, value: f64| float_step(previous, value, maximum);
            Ok(Numbers::Float(map_pairs::<f64, f64>(values, stretches, f64::of, step)?.into()))
        }
        (Counter::Exact { bound, is_integer, .. }, Numbers::Exact(values)) => {
            let step = |previous: i128, value: i128| exact_step(previous, value, bound, is_integer);
            Ok(Numbers::Exact(map_pairs::<i128, i128>(values, stretches, i128::of, step)?.into()))
        }
        _ => mistyped(),
    }
}

/// The nanoseconds that the step of each row spans.
fn spans(readings: &Readings<'_>, stretches: &[Stretch]) -> DfResult<ArrayRef> {
    let ns_per_tick = readings.ns_per_tick as f64;
    let span = |previous: i64, time: i64| time.abs_diff(previous) as f64 * ns_per_tick;
    let spans = map_pairs::<i64, f64>(&readings.rows.ticks, stretches, |reading| reading.ticks, span)?;
    Ok(Arc::new(Float64Array::new(spans.into(), readings.validity(stretches))))
}

/// The event of each row. Without a maximum, no drop is a wrap.
fn resets<T: Number>(values: &[T], stretches: &[Stretch]) -> DfResult<ArrayRef> {
    let event = |previous: T, value: T| is_reset(previous, value).then_some(CounterEvent::Reset.name());
    Ok(Arc::new(StringArray::from(map_pairs(values, stretches, T::of, event)?)))
}

/// A drop of less than 10 % is a negative step. Taking it for a reset would count the whole counter again.
#[inline]
fn is_reset<T: Number>(previous: T, value: T) -> bool {
    (value < previous) & (previous.minus(value).tenfold() >= previous)
}

/// It has only selections, so that a loop over it is vectorized.
#[inline]
fn float_step(previous: f64, value: f64, maximum: f64) -> f64 {
    let wrapped = maximum - previous + value;
    let after_drop = if (previous <= maximum) & (wrapped < maximum / 2.0) { wrapped } else { value };
    if is_reset(previous, value) { after_drop } else { value - previous }
}

/// A step that overflows has more digits than any decimal.
#[inline]
fn exact_step(previous: i128, value: i128, maximum: Option<i128>, is_integer: bool) -> i128 {
    if !is_reset(previous, value) {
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
