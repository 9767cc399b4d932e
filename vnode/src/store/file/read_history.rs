//! Remembers which rows of a file queries have had to decode.

use std::collections::HashMap;
use std::ops::Range;

use parking_lot::Mutex;

/// Rows per flag.
const STRETCH_ROWS: u64 = 512;

/// For each leaf that was read, a flag for each stretch of rows.
#[derive(Debug, Default)]
pub(crate) struct ReadHistory(Mutex<HashMap<usize, Vec<bool>>>);

impl ReadHistory {
    /// Records a read of the sorted `ranges` of `leaves`. Returns whether most of them were read before.
    pub(crate) fn record(&self, leaves: &[usize], ranges: &[Range<u64>]) -> bool {
        let stretch = |number: u64| usize::try_from(number).unwrap_or_default();
        let (mut history, mut total, mut repeated) = (self.0.lock(), 0, 0);
        for leaf in leaves {
            let (flags, mut done) = (history.entry(*leaf).or_default(), 0);
            for rows in ranges {
                let start = stretch(rows.start / STRETCH_ROWS).max(done);
                done = stretch(rows.end.div_ceil(STRETCH_ROWS)).max(start);
                flags.resize(flags.len().max(done), false);
                for was_read in flags.get_mut(start..done).unwrap_or_default() {
                    total += 1;
                    repeated += usize::from(std::mem::replace(was_read, true));
                }
            }
        }
        2 * repeated > total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_repeats_if_most_of_its_rows_do() {
        let history = ReadHistory::default();
        let short: Vec<_> = (0..1_000).map(|table| table * 10..table * 10 + 5).collect();
        assert!(!history.record(&[1], &short), "ranges that share a flag");
        assert!(!history.record(&[1], &[10_000..15_000, 16_000..20_000]), "the next part of a scan");
        assert!(!history.record(&[2], &short), "another leaf");
        assert!(history.record(&[1, 2], &[1_000..5_000, 6_000..11_000]));
    }
}
