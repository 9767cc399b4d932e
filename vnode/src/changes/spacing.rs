//! Where the rows of a change lie within its range, so that a stream can count those that it ignores.

use query::source::TimeRange;
use serde::{Deserialize, Serialize};

/// The timestamps of written rows, relative to the first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spacing {
    /// All neighbours are equally far apart.
    Even {
        /// The number of rows.
        rows: u64,
    },
    /// The distance from each row to the next.
    Gaps(Box<[u64]>),
}

impl Spacing {
    /// `times` ascend.
    pub(super) fn of(times: &[i64]) -> Self {
        let gaps = times.iter().zip(times.iter().skip(1)).map(|(earlier, later)| earlier.abs_diff(*later));
        let first = gaps.clone().next();
        if gaps.clone().all(|gap| Some(gap) == first) {
            Self::Even { rows: times.len() as u64 }
        } else {
            Self::Gaps(gaps.collect())
        }
    }

    /// The number of rows.
    #[must_use]
    pub fn rows(&self) -> u64 {
        match self {
            Self::Even { rows } => *rows,
            Self::Gaps(gaps) => gaps.len() as u64 + 1,
        }
    }

    /// The number of rows before `ticks`. `time` runs from the first row to the last.
    #[must_use]
    pub fn rows_before(&self, time: TimeRange, ticks: i64) -> u64 {
        if ticks <= time.first {
            return 0;
        }
        if ticks > time.last_inclusive {
            return self.rows();
        }
        let distance = ticks.abs_diff(time.first);
        match self {
            Self::Even { rows } => {
                let step = time.last_inclusive.abs_diff(time.first) / rows.saturating_sub(1).max(1);
                distance.div_ceil(step.max(1))
            }
            Self::Gaps(gaps) => {
                let offsets = gaps.iter().scan(0_u64, |offset, gap| {
                    *offset = offset.saturating_add(*gap);
                    Some(*offset)
                });
                1 + offsets.take_while(|offset| *offset < distance).count() as u64
            }
        }
    }

    /// The timestamp of the last row at or before `ticks`. `time` runs from the first row to the last.
    #[must_use]
    pub fn last_until(&self, time: TimeRange, ticks: i64) -> Option<i64> {
        if ticks >= time.last_inclusive {
            return Some(time.last_inclusive);
        }
        let index = self.rows_before(time, ticks + 1).checked_sub(1)?;
        let offset = match self {
            Self::Even { rows } => {
                let step = time.last_inclusive.abs_diff(time.first) / rows.saturating_sub(1).max(1);
                step.saturating_mul(index)
            }
            Self::Gaps(gaps) => {
                gaps.iter().zip(0..index).fold(0_u64, |sum, (gap, _)| sum.saturating_add(*gap))
            }
        };
        Some(time.first.saturating_add_unsigned(offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_counted_exactly_at_every_time() {
        let cases: [&[i64]; 6] =
            [&[5], &[5, 5, 5], &[-4, 9], &[-6, -3, 0, 3], &[1, 2, 2, 7, 8], &[0, 4, 5, 9]];
        for times in cases {
            let (spacing, time) =
                (Spacing::of(times), TimeRange { first: times[0], last_inclusive: times[times.len() - 1] });
            for ticks in (-8..12).chain([i64::MIN, i64::MAX]) {
                let expected = times.iter().filter(|time| **time < ticks).count() as u64;
                assert_eq!(spacing.rows_before(time, ticks), expected, "{times:?} before {ticks}");
                let last = times.iter().copied().rfind(|time| *time <= ticks);
                assert_eq!(spacing.last_until(time, ticks), last, "{times:?} until {ticks}");
            }
        }
    }
}
