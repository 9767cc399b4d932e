//! Finds the free ticks for the rows of one table, by merging them with the stored rows in time order.

use std::collections::BTreeSet;

/// Gives each row the first unused tick at or after its wanted tick, and after the tick of the previous row.
pub(super) struct Probe<'a> {
    wanted: &'a [i64],
    /// The ticks of other rows in the same write.
    taken: &'a BTreeSet<i64>,
    /// Every chosen tick is a multiple of this.
    step: i64,
    /// No row gets an earlier tick.
    next: i64,
    chosen: Vec<i64>,
}

impl<'a> Probe<'a> {
    /// `last` is the tick of the row before the first.
    pub fn new(wanted: &'a [i64], taken: &'a BTreeSet<i64>, step: i64, last: Option<i64>) -> Self {
        let next = last.map_or(i64::MIN, |last| last.saturating_add(step));
        Self { wanted, taken, step, next, chosen: Vec::with_capacity(wanted.len()) }
    }

    /// The tick that the next row gets unless a stored row has that tick. `None` if all rows have one.
    pub fn candidate(&self) -> Option<i64> {
        let wanted = *self.wanted.get(self.chosen.len())?;
        let mut tick = wanted.saturating_sub(wanted.rem_euclid(self.step)).max(self.next);
        while tick < i64::MAX && self.taken.contains(&tick) {
            tick = tick.saturating_add(self.step);
        }
        Some(tick)
    }

    /// Advances past the tick of the next stored row. Call it in ascending order.
    pub fn add_stored(&mut self, stored: i64) {
        while let Some(free) = self.candidate().filter(|tick| *tick < stored) {
            self.choose(free);
        }
        if self.candidate() == Some(stored) {
            self.next = stored.saturating_add(self.step);
        }
    }

    /// The tick of each row, after all stored rows have been added.
    pub fn finish(mut self) -> Vec<i64> {
        while let Some(free) = self.candidate() {
            self.choose(free);
        }
        self.chosen
    }

    fn choose(&mut self, tick: i64) {
        self.chosen.push(tick);
        self.next = tick.saturating_add(self.step);
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn rows_get_the_first_free_ticks() {
        let mut random = StdRng::seed_from_u64(1);
        for step in [1_i64, 3].into_iter().cycle().take(2_000) {
            let mut ticks = |count: usize| Vec::from_iter((0..count).map(|_| random.random_range(0..30_i64)));
            let (mut wanted, taken) = (ticks(8), BTreeSet::from_iter(ticks(3)));
            let mut stored = BTreeSet::from_iter(ticks(12));
            wanted.sort_unstable();
            let mut probe = Probe::new(&wanted, &taken, step, None);
            stored.iter().for_each(|&tick| probe.add_stored(tick));
            let chosen = probe.finish();
            assert_eq!(chosen.len(), wanted.len());
            for (&tick, &own) in chosen.iter().zip(&wanted) {
                let is_free =
                    |tick: &i64| tick % step == 0 && !stored.contains(tick) && !taken.contains(tick);
                assert_eq!((own / step * step..).find(is_free), Some(tick), "{wanted:?} {stored:?}");
                stored.insert(tick);
            }
        }
    }
}
