//! The step of CONSUMPTION near a fault. It replays the remembered values, to learn which of them are trusted and what was
//! counted since. `docs/sql/aggregates.md` defines the rule, with the same names: `b` precedes the reading `x`.

use std::cell::OnceCell;
use std::collections::VecDeque;

use super::meter::{Meter, Step};
use super::number::Number;
use crate::function::counter::{CounterEvent, REMEMBERED_VALUES, Reading, Remembered};

/// The readings that establish a level, or the pace of a new table.
const SETTLED_READINGS: usize = 8;
/// A fast rise is at most this many times the pace.
const PACES_MAX: f64 = 100.0;

/// The step of `x`, which is neither 0 nor the last value of `memory`. `None` if that is empty.
///
/// A full memory may begin in a fault, so the replay skips to a pair that fits. A shorter one begins with the table, so
/// each reading gets the pace that it had, and the replay is exact.
pub(super) fn step_of<T: Number>(
    meter: Meter<T>,
    memory: &VecDeque<Remembered>,
    x: Reading,
) -> Option<Step<T>> {
    let is_full = memory.len() == REMEMBERED_VALUES;
    let start = if is_full { meter.first_fitting_pair(memory).unwrap_or(0) } else { 0 };
    let mut kept = Vec::with_capacity(memory.len() + 1);
    kept.push(Kept { value: *memory.get(start)?, total: T::default(), event: None });
    let mut replay = Replay { meter, memory, known: memory.len(), pace: OnceCell::new(), kept };
    let mut step = None;
    for (index, value) in memory.iter().copied().chain([Remembered::of(x)]).enumerate().skip(start + 1) {
        if !is_full {
            (replay.known, replay.pace) = (index, OnceCell::new());
        }
        step = Some(replay.advance(value)?);
    }
    step
}

/// A value that no return has discarded.
#[derive(Clone, Copy)]
struct Kept<T> {
    value: Remembered,
    /// What was counted up to it.
    total: T,
    /// The first one has none.
    event: Option<CounterEvent>,
}

impl<T> Kept<T> {
    const fn is_break(&self) -> bool {
        matches!(self.event, Some(CounterEvent::Jump | CounterEvent::Reset))
    }
}

struct Replay<'m, T> {
    meter: Meter<T>,
    memory: &'m VecDeque<Remembered>,
    /// The number of values in `memory` that give `pace`.
    known: usize,
    pace: OnceCell<f64>,
    /// Not empty.
    kept: Vec<Kept<T>>,
}

impl<T: Number> Replay<'_, T> {
    fn advance(&mut self, value: Remembered) -> Option<Step<T>> {
        let (b, x) = (*self.kept.last()?, value.first);
        let (step, event) = if let Some(index) = self.trusted_index(x) {
            self.kept.truncate(index + 1);
            let trusted = self.kept.last()?;
            let rise = T::of(x).minus(T::of(trusted.value.first));
            (rise.minus(b.total.minus(trusted.total)), Some(CounterEvent::Return))
        } else if self.meter.fits(b.value.first, x) {
            Meter::<T>::fitting_step(b.value.first, x)
        } else if self.is_reset(b.value, x) {
            (T::of(x), Some(CounterEvent::Reset))
        } else if let Some(counted) = self.before_fast_rises(x) {
            (T::of(x).minus(T::of(counted)), Some(CounterEvent::Fast))
        } else {
            (T::default(), Some(CounterEvent::Jump))
        };
        self.kept.push(Kept { value, total: b.total.plus(step), event });
        Some((step, event))
    }

    /// The index in `kept` to which `x` returns.
    fn trusted_index(&self, x: Reading) -> Option<usize> {
        let [.., a, b] = self.kept.as_slice() else { return None };
        let before_b = self.kept.len() - 2;
        let (a_value, b_value, value) = (T::of(a.value.first), T::of(b.value.first), T::of(x));
        if self.meter.fits(b.value.first, x) {
            let turns_back = value < b_value || value.distance(a_value) < value.minus(b_value);
            return (b.is_break() && turns_back && self.meter.fits(a.value.first, x)).then_some(before_b);
        }
        if b.event == Some(CounterEvent::Fast) && (a_value..b_value).contains(&value) {
            return Some(before_b);
        }
        let mut steady = 0;
        for (index, (earlier, later)) in self.pairs().enumerate().rev() {
            steady = if later.is_break() { 0 } else { steady + 1 };
            if steady == SETTLED_READINGS {
                break;
            }
            if (index == before_b || steady == 0) && self.meter.fits(earlier.value.first, x) {
                return Some(index);
            }
        }
        None
    }

    fn is_reset(&self, b: Remembered, x: Reading) -> bool {
        let value = T::of(x);
        (T::default()..=T::of(b.first).minus(value)).contains(&value)
            && self.meter.allows(value, b.last_ticks, x.ticks)
    }

    /// If `x` ends two fast rises, the reading after which those have not been counted.
    fn before_fast_rises(&self, x: Reading) -> Option<Reading> {
        let [.., a, b] = self.kept.as_slice() else { return None };
        if !(self.is_fast(a.value.first, b.value.first) && self.is_fast(b.value.first, x)) {
            return None;
        }
        let uncounted = self.pairs().rev().take_while(|(earlier, later)| {
            later.event == Some(CounterEvent::Jump) && self.is_fast(earlier.value.first, later.value.first)
        });
        Some(uncounted.last().map_or(b, |(earlier, _)| earlier).value.first)
    }

    fn is_fast(&self, earlier: Reading, later: Reading) -> bool {
        let rise = T::of(later).minus(T::of(earlier));
        let pace = || *self.pace.get_or_init(|| self.meter.pace(self.memory, self.known));
        !self.meter.allows(rise, earlier.ticks, later.ticks)
            && (self.known >= SETTLED_READINGS || rise.tenfold() <= T::of(later))
            && self.meter.rate(earlier, later) <= PACES_MAX * pace()
    }

    fn pairs(&self) -> impl DoubleEndedIterator<Item = (&Kept<T>, &Kept<T>)> + ExactSizeIterator {
        self.kept.array_windows::<2>().map(|[earlier, later]| (earlier, later))
    }
}
