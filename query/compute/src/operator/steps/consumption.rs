//! The rule of CONSUMPTION, for one series in one batch. `docs/sql/aggregates.md` defines it, with the same names: `x` is
//! a reading, and `a` and `b` are the two that count before it.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use datafusion::common::Result as DfResult;

use super::number::Number;
use super::readings::{Readings, mistyped};
use super::rows::Numbers;
use crate::function::counter::{Counter, CounterEvent, CounterFunction, Previous, Reading, Rule};

const NS_PER_HOUR: i64 = 3_600_000_000_000;

/// Appends the steps or the events to `columns`, and returns the state of the last table.
pub(super) fn append(readings: &Readings<'_>, columns: &mut Vec<ArrayRef>) -> DfResult<Previous> {
    let (column, last) = match (readings.series.counter, &readings.values.numbers) {
        (Counter::Float { bound_bits: Some(limit) }, Numbers::Float(values)) => {
            column::<f64>(readings, values, f64::from_bits(limit), |steps| Numbers::Float(steps.into()))?
        }
        (Counter::Exact { bound: Some(limit), .. }, Numbers::Exact(values)) => {
            column::<i128>(readings, values, limit, |steps| Numbers::Exact(steps.into()))?
        }
        _ => return mistyped(),
    };
    columns.push(column);
    Ok(last)
}

fn column<T: Number>(
    readings: &Readings<'_>,
    values: &[T],
    limit: T,
    numbers: fn(Vec<T>) -> Numbers,
) -> DfResult<(ArrayRef, Previous)> {
    let lists_events = readings.series.function == CounterFunction::Event;
    let mut batch = Batch {
        meter: Meter { limit, ticks_per_hour: (NS_PER_HOUR / readings.ns_per_tick).unsigned_abs() },
        ticks: &readings.rows.ticks,
        values,
        steps: vec![T::default(); values.len()],
        events: vec![None; if lists_events { values.len() } else { 0 }],
    };
    let (stretches, last) = readings.stretches(|rows, previous| batch.fill(rows, previous))?;
    if lists_events {
        let names: StringArray = batch.events.iter().map(|event| event.map(CounterEvent::name)).collect();
        return Ok((Arc::new(names), last));
    }
    Ok((readings.step_column(numbers(batch.steps), &stretches)?, last))
}

/// Each slice has an entry for each row. The methods return `None` for rows outside the batch.
struct Batch<'r, T> {
    meter: Meter<T>,
    ticks: &'r [i64],
    values: &'r [T],
    steps: Vec<T>,
    /// Empty unless the events are needed.
    events: Vec<Option<CounterEvent>>,
}

impl<T: Number> Batch<'_, T> {
    fn reading(&self, row: usize) -> Option<Reading> {
        Some(self.values.get(row)?.at(*self.ticks.get(row)?))
    }

    /// Computes the steps of a stretch, and returns the state after it.
    fn fill(&mut self, mut rows: Range<usize>, mut previous: Previous) -> Option<Previous> {
        loop {
            rows.start += self.fill_rising(rows.clone(), &mut previous)?;
            let Some(row) = rows.next() else { return Some(previous) };
            let x = self.reading(row)?;
            let (step, event) = self.meter.step(previous, x);
            *self.steps.get_mut(row)? = step;
            if let Some(slot) = self.events.get_mut(row) {
                *slot = event;
            }
            previous = previous.advance(Rule::Consumption, x);
        }
    }

    /// The fast path: computes the steps of the first `rows` while readings stay or rise by at most the limit, and
    /// returns their number. Such a reading fits whatever its time.
    fn fill_rising(&mut self, rows: Range<usize>, previous: &mut Previous) -> Option<usize> {
        let (zero, limit) = (T::default(), self.meter.limit);
        // Otherwise the next reading could be a zero or a return.
        let is_steady = |b: &Reading| T::of(*b) >= zero && previous.a.is_none_or(|a| self.meter.fits(a, *b));
        let Some(mut last) = previous.b.filter(is_steady).map(T::of) else { return Some(0) };
        let (values, mut count) = (self.values.get(rows.clone())?, 0);
        for (slot, value) in self.steps.get_mut(rows.clone())?.iter_mut().zip(values) {
            let step = value.minus(last);
            if step < zero || step > limit {
                break;
            }
            (*slot, last) = (step, *value);
            count += 1;
        }
        // Only the first readings of the last two values stay in the state.
        let b = first_of_highest(values.get(..count)?);
        let a = b.and_then(|b| first_of_highest(values.get(..b)?));
        for index in a.into_iter().chain(b) {
            *previous = previous.advance(Rule::Consumption, self.reading(rows.start + index)?);
        }
        Some(count)
    }
}

fn first_of_highest<T: Number>(ascending: &[T]) -> Option<usize> {
    let highest = ascending.last()?;
    Some(ascending.iter().rposition(|value| value < highest).map_or(0, |lower| lower + 1))
}

#[derive(Clone, Copy)]
struct Meter<T> {
    /// The most that it can use in an hour.
    limit: T,
    ticks_per_hour: u64,
}

impl<T: Number> Meter<T> {
    /// The first reading of a table gets 0, in a row that is NULL.
    fn step(self, previous: Previous, x: Reading) -> (T, Option<CounterEvent>) {
        match (previous.a, previous.b) {
            (_, None) => (T::default(), None),
            (_, Some(b)) if !previous.counts(Rule::Consumption, x) => {
                (T::default(), (!x.has_value_of(b)).then_some(CounterEvent::Zero))
            }
            (Some(a), Some(b)) if self.is_return(a, b, x) => {
                let (counted, _) = self.step_between(a, b);
                (T::of(x).minus(T::of(a)).minus(counted), Some(CounterEvent::Return))
            }
            (_, Some(b)) => self.step_between(b, x),
        }
    }

    fn is_return(self, a: Reading, b: Reading, x: Reading) -> bool {
        let value = T::of(x);
        let turns_back = value < T::of(b) || value.distance(T::of(a)) < value.distance(T::of(b));
        turns_back && self.fits(a, x) && !(self.fits(a, b) && self.fits(b, x))
    }

    fn step_between(self, b: Reading, x: Reading) -> (T, Option<CounterEvent>) {
        let (before, value) = (T::of(b), T::of(x));
        if self.fits(b, x) {
            (value.minus(before), (value < before).then_some(CounterEvent::Dip))
        } else if value < before && (T::default()..=self.limit).contains(&value) {
            (value, Some(CounterEvent::Reset))
        } else {
            (T::default(), Some(CounterEvent::Jump))
        }
    }

    fn fits(self, earlier: Reading, later: Reading) -> bool {
        let (from, to) = (T::of(earlier), T::of(later));
        let change = from.distance(to);
        if to < from {
            return change <= self.limit && change.tenfold() <= from.distance(T::default());
        }
        change <= self.limit
            || change.is_no_faster(later.ticks.abs_diff(earlier.ticks), self.limit, self.ticks_per_hour)
    }
}
