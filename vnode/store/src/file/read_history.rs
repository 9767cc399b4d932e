//! Remembers which rows of a file queries have had to decode, and how long ago.

use std::collections::HashMap;
use std::ops::Range;

use parking_lot::Mutex;

use crate::cache::PERIODS_PER_CACHE;

/// Rows that share an age.
const STRETCH_ROWS: u64 = 512;
/// The age of rows after half the cache's size was read, which is what one query may add.
const RECENT_AGE_MAX: u8 = 1 + PERIODS_PER_CACHE / 2;

/// When most rows of a read were read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastRead {
    Never,
    /// More than the cache holds was read since, so it would have evicted them.
    Distant,
    /// The cache could have kept them, but more was read since than one query may add.
    Earlier,
    Recent,
}

/// The ages of each leaf that was read.
#[derive(Debug, Default)]
pub(crate) struct ReadHistory(Mutex<HashMap<usize, Ages>>);

#[derive(Debug, Default)]
struct Ages {
    period: u64,
    /// For each stretch of rows: 0 if it was never read, 1 if it was read in `period`, 2 in the one before, and so on.
    stretches: Vec<u8>,
}

impl ReadHistory {
    /// Records a read of the sorted `ranges` of `leaves` in a `period` of the cache's clock.
    pub(crate) fn record(&self, leaves: &[usize], ranges: &[Range<u64>], period: u64) -> LastRead {
        let stretch = |number: u64| usize::try_from(number).unwrap_or_default();
        let mut history = self.0.lock();
        let (mut total, mut repeated, mut kept, mut recent) = (0, 0, 0, 0);
        for leaf in leaves {
            let (ages, mut done) = (history.entry(*leaf).or_default().at(period), 0);
            for rows in ranges {
                let start = stretch(rows.start / STRETCH_ROWS).max(done);
                done = stretch(rows.end.div_ceil(STRETCH_ROWS)).max(start);
                ages.resize(ages.len().max(done), 0);
                for age in ages.get_mut(start..done).unwrap_or_default() {
                    let age = std::mem::replace(age, 1);
                    total += 1;
                    repeated += usize::from(age > 0);
                    kept += usize::from((1..=PERIODS_PER_CACHE).contains(&age));
                    recent += usize::from((1..=RECENT_AGE_MAX).contains(&age));
                }
            }
        }
        match (2 * recent > total, 2 * kept > total, 2 * repeated > total) {
            (true, _, _) => LastRead::Recent,
            (false, true, _) => LastRead::Earlier,
            (false, false, true) => LastRead::Distant,
            (false, false, false) => LastRead::Never,
        }
    }
}

impl Ages {
    /// The ages in `period`, unless a later one has begun.
    fn at(&mut self, period: u64) -> &mut Vec<u8> {
        if period > self.period {
            let passed = u8::try_from(period - self.period).unwrap_or(u8::MAX);
            for age in &mut self.stretches {
                *age = if *age == 0 { 0 } else { age.saturating_add(passed) };
            }
            self.period = period;
        }
        &mut self.stretches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_repeats_if_most_of_its_rows_do() {
        let history = ReadHistory::default();
        let short: Vec<_> = (0..1_000).map(|table| table * 10..table * 10 + 5).collect();
        assert_eq!(history.record(&[1], &short, 0), LastRead::Never, "ranges that share an age");
        let next = [10_000..15_000, 16_000..20_000];
        assert_eq!(history.record(&[1], &next, 0), LastRead::Never, "the next part of a scan");
        assert_eq!(history.record(&[2], &short, 0), LastRead::Never, "another leaf");
        assert_eq!(history.record(&[1, 2], &[1_000..5_000, 6_000..11_000], 0), LastRead::Recent);
    }

    #[test]
    fn a_read_is_distant_once_more_than_the_cache_was_read_since() {
        use LastRead::{Distant, Earlier, Never, Recent};
        let history = ReadHistory::default();
        let read = |period: u64| history.record(&[1], &[0..600, 2_000..3_000], period);
        let found = [5, 20, 36, 35, 36 + 256, 300, 309].map(read);
        assert_eq!(found, [Never, Earlier, Distant, Recent, Distant, Recent, Earlier]);
    }
}
