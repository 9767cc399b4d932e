//! The steps of CONSUMPTION, for one series in one batch. Those near a fault come from [`replay`].

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use datafusion::common::Result as DfResult;

use super::meter::{Meter, Step};
use super::number::Number;
use super::readings::{Readings, mistyped};
use super::replay;
use super::rows::Numbers;
use crate::function::counter::{
    Counter, CounterEvent, CounterFunction, Previous, REMEMBERED_VALUES, Reading, Rule,
};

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
        meter: Meter::new(limit, readings.ns_per_tick),
        ticks: &readings.rows.ticks,
        values,
        steps: vec![T::default(); values.len()],
        events: vec![None; if lists_events { values.len() } else { 0 }],
        seeks_mixture: readings.grouping.by_data && !lists_events,
        mixture: None,
    };
    let (stretches, last) = readings.stretches(|rows, previous| batch.fill(rows, previous))?;
    if let Some(ticks) = batch.mixture {
        readings.mixtures.report(ticks, "the readings of a table do not follow from each other")?;
    }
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
    seeks_mixture: bool,
    /// The time at which a table first looked like several meters.
    mixture: Option<i64>,
}

impl<T: Number> Batch<'_, T> {
    fn reading(&self, row: usize) -> Option<Reading> {
        Some(self.values.get(row)?.at(*self.ticks.get(row)?))
    }

    /// Computes the steps of a stretch, and advances `previous` past it.
    fn fill(&mut self, mut rows: Range<usize>, previous: &mut Previous) -> Option<()> {
        loop {
            rows.start += self.fill_rising(rows.clone(), previous)?;
            let Some(row) = rows.next() else { return Some(()) };
            let x = self.reading(row)?;
            let (step, event) = self.step(previous, x)?;
            *self.steps.get_mut(row)? = step;
            if let Some(slot) = self.events.get_mut(row) {
                *slot = event;
            }
            previous.advance(Rule::Consumption, x);
            if self.seeks_mixture && self.meter.is_mixture(previous.values()) {
                (self.seeks_mixture, self.mixture) = (false, Some(x.ticks));
            }
        }
    }

    /// The first reading of a table gets 0, in a row that is NULL.
    fn step(&self, previous: &Previous, x: Reading) -> Option<Step<T>> {
        match previous.last().filter(|b| !x.has_value_of(*b)) {
            None => Some((T::default(), None)),
            Some(_) if x.is_zero() => Some((T::default(), Some(CounterEvent::Zero))),
            Some(b) if self.is_steady(previous) && self.meter.fits(b, x) => {
                Some(Meter::<T>::fitting_step(b, x))
            }
            Some(_) => replay::step_of(self.meter, previous.values(), x),
        }
    }

    /// Whether the last value fits the one before it, so that a reading which fits the last one is no return.
    fn is_steady(&self, previous: &Previous) -> bool {
        let mut latest = previous.values().iter().rev();
        latest.next().zip(latest.next()).is_none_or(|(b, a)| self.meter.fits(a.first, b.first))
    }

    /// The fast path: computes the steps of the first `rows` while readings stay or rise by at most the limit, and
    /// returns their number. Such a reading fits whatever its time.
    fn fill_rising(&mut self, rows: Range<usize>, previous: &mut Previous) -> Option<usize> {
        let (zero, limit) = (T::default(), self.meter.limit);
        // After a negative value, the next reading could be a zero.
        let last = previous.last().map(T::of).filter(|last| *last >= zero && self.is_steady(previous));
        let Some(mut last) = last else { return Some(0) };
        let (values, mut count) = (self.values.get(rows.clone())?, 0);
        for (slot, value) in self.steps.get_mut(rows.clone())?.iter_mut().zip(values) {
            let step = value.minus(last);
            if step < zero || step > limit {
                break;
            }
            (*slot, last) = (step, *value);
            count += 1;
        }
        // Only the first and the last reading of the last values stay in the state.
        let latest = values.get(..count)?.chunk_by(T::eq).rev().take(REMEMBERED_VALUES);
        let skipped = count - latest.map(<[T]>::len).sum::<usize>();
        let mut row = rows.start + skipped;
        for repeats in values.get(skipped..count)?.chunk_by(T::eq) {
            previous.advance(Rule::Consumption, self.reading(row)?);
            row += repeats.len();
            previous.advance(Rule::Consumption, self.reading(row - 1)?);
        }
        Some(count)
    }
}
