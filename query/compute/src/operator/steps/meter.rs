//! What CONSUMPTION asks about the readings of a meter with a limit.

use std::collections::VecDeque;

use super::number::Number;
use crate::function::counter::{CounterEvent, REMEMBERED_VALUES, Reading, Remembered};

const NS_PER_HOUR: i64 = 3_600_000_000_000;

/// The step of a reading, and what is unusual about it.
pub(super) type Step<T> = (T, Option<CounterEvent>);

#[derive(Clone, Copy)]
pub(super) struct Meter<T> {
    /// The most that it can use in an hour.
    pub(super) limit: T,
    ticks_per_hour: u64,
}

impl<T: Number> Meter<T> {
    pub(super) const fn new(limit: T, ns_per_tick: i64) -> Self {
        Self { limit, ticks_per_hour: (NS_PER_HOUR / ns_per_tick).unsigned_abs() }
    }

    /// Whether it can use `amount` between the two times, which count as at least an hour apart.
    pub(super) fn allows(self, amount: T, from_ticks: i64, to_ticks: i64) -> bool {
        amount <= self.limit
            || amount.is_no_faster(to_ticks.abs_diff(from_ticks), self.limit, self.ticks_per_hour)
    }

    pub(super) fn fits(self, earlier: Reading, later: Reading) -> bool {
        let (from, to) = (T::of(earlier), T::of(later));
        let change = from.distance(to);
        if to < from {
            return change <= self.limit && change.tenfold() <= from.distance(T::default());
        }
        self.allows(change, earlier.ticks, later.ticks)
    }

    /// The step of a reading `x` that fits `b`.
    pub(super) fn fitting_step(b: Reading, x: Reading) -> Step<T> {
        let (before, value) = (T::of(b), T::of(x));
        (value.minus(before), (value < before).then_some(CounterEvent::Dip))
    }

    /// The hourly change.
    pub(super) fn rate(self, earlier: Reading, later: Reading) -> f64 {
        let hours = later.ticks.abs_diff(earlier.ticks) as f64 / self.ticks_per_hour as f64;
        T::of(later).minus(T::of(earlier)).to_float() / hours.max(1.0)
    }

    /// The median hourly change among the first `count` values. It is 0 unless there are two changes, and over three
    /// quarters are rises.
    pub(super) fn pace(self, values: &VecDeque<Remembered>, count: usize) -> f64 {
        let changes = pairs(values).take(count.saturating_sub(1));
        let mut rates = Vec::from_iter(changes.map(|(earlier, later)| self.rate(earlier, later)));
        rates.sort_unstable_by(f64::total_cmp);
        let rises = rates.len() >= 2 && rates.get(rates.len() / 4).is_some_and(|rate| *rate > 0.0);
        rates.get(rates.len().saturating_sub(1) / 2).copied().filter(|_| rises).unwrap_or(0.0)
    }

    /// The index of the first value that the next one fits.
    pub(super) fn first_fitting_pair(self, values: &VecDeque<Remembered>) -> Option<usize> {
        pairs(values).position(|(earlier, later)| self.fits(earlier, later))
    }

    /// Whether `values` look like the readings of several meters that take turns.
    pub(super) fn is_mixture(self, values: &VecDeque<Remembered>) -> bool {
        values.len() == REMEMBERED_VALUES
            && self.first_fitting_pair(values).is_none()
            && self.pace(values, REMEMBERED_VALUES) <= 0.0
    }
}

fn pairs(values: &VecDeque<Remembered>) -> impl Iterator<Item = (Reading, Reading)> {
    values.iter().zip(values.iter().skip(1)).map(|(earlier, later)| (earlier.first, later.first))
}
