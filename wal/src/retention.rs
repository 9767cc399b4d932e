//! Decides which sealed segments retention deletes.

use crate::format::segment::SegmentHeader;

/// How long closed segments are kept. Can change while the log is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Seconds that a segment is kept after it was closed. -1 keeps it forever, and 0 not at all.
    pub period_s: i64,
    /// The oldest segments are deleted while the log is larger than this, in KiB. 0 and -1 mean no limit.
    pub size_kb: i64,
}

impl Retention {
    /// The part of this retention that does not depend on the clock: the size limit, and a period of 0.
    #[must_use]
    pub const fn without_age(self) -> Self {
        if self.period_s > 0 { Self { period_s: -1, ..self } } else { self }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self { period_s: 3600, size_kb: 0 }
    }
}

/// A closed segment that may be deleted once it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) bytes: u64,
    pub(crate) closed_ns: i64,
}

impl Candidate {
    /// The segment before the one with the header `next`. If the clock was behind when it was closed, its age counts from
    /// its last record.
    pub(crate) fn before(next: &SegmentHeader, bytes: u64, now_ns: i64) -> Self {
        let last = next.before.filter(|last| next.follows_clock_step() && last.time_ns <= now_ns);
        Self { bytes, closed_ns: last.map_or(next.created_ns, |last| last.time_ns) }
    }

    /// Whether a retention period of `period_s` is over for it.
    pub(crate) fn is_older_than(&self, period_s: i64, now_ns: i64) -> bool {
        is_over(self.closed_ns, now_ns, period_s)
    }
}

/// How many of `candidates` to delete, oldest first. A candidate expires if the log exceeds its size limit or its
/// period is over. All candidates before an expired one are deleted too. `total_bytes` includes the open segment.
///
/// A segment counts as closed no earlier than those before it, unless their time is still in the future. Otherwise one
/// segment that was closed while the clock was behind would take all earlier ones with it.
pub(crate) fn count_expired(
    candidates: &[Candidate],
    total_bytes: u64,
    now_ns: i64,
    retention: Retention,
) -> usize {
    let size_max =
        u64::try_from(retention.size_kb).ok().filter(|kb| *kb > 0).map(|kb| kb.saturating_mul(1024));
    let mut count = 0;
    let mut freed = 0;
    let mut passed = 0;
    let mut latest_ns = i64::MIN;
    for (at, candidate) in candidates.iter().enumerate() {
        passed += candidate.bytes;
        let too_large = size_max.is_some_and(|max| total_bytes.saturating_sub(freed) > max);
        let closed_ns = candidate.closed_ns.max(latest_ns);
        if closed_ns <= now_ns {
            latest_ns = closed_ns;
        }
        if too_large || is_over(closed_ns, now_ns, retention.period_s) {
            count = at + 1;
            freed = passed;
        }
    }
    count
}

fn is_over(closed_ns: i64, now_ns: i64, period_s: i64) -> bool {
    let period_ns = period_s.saturating_mul(1_000_000_000);
    period_s == 0 || (period_s > 0 && closed_ns.saturating_add(period_ns) < now_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: i64 = 1_000_000_000;
    const KB: u64 = 1024;

    /// Three closed segments of 10 KiB, closed at 100, 200 and 300 s, and an open one of 10 KiB.
    fn expired(now_s: i64, period_s: i64, size_kb: i64) -> usize {
        let closed = [100, 200, 300].map(|s| Candidate { bytes: 10 * KB, closed_ns: s * S });
        count_expired(&closed, 40 * KB, now_s * S, Retention { period_s, size_kb })
    }

    #[test]
    fn segments_expire_by_period_and_size() {
        for (now_s, period_s, size_kb, expected) in [
            (1000, -1, 0, 0),  // for ever
            (1000, -1, -1, 0), // for ever, no limit
            (0, 0, 0, 3),      // at once
            (150, 50, 0, 0),   // exactly at the period: not yet
            (151, 50, 0, 1),   // past it
            (251, 50, 0, 2),
            (1000, 50, 0, 3),
            (50, 50, 0, 0),   // clock set back before the segments were closed
            (0, 3600, 40, 0), // exactly at the limit
            (0, 3600, 39, 1), // over it: one is enough
            (0, 3600, 20, 2),
            (0, 3600, 1, 3),  // the open segment is never deleted
            (0, -1, 20, 2),   // the size limit applies without a period
            (251, 50, 30, 2), // both: the one that deletes more wins
            (151, 50, 1, 3),
        ] {
            assert_eq!(
                expired(now_s, period_s, size_kb),
                expected,
                "now={now_s} period={period_s} size={size_kb}"
            );
        }
    }

    #[test]
    fn a_segment_closed_by_a_slow_clock_expires_with_the_one_before_it() {
        let closed = [1_000, 5, 1_020].map(|s| Candidate { bytes: KB, closed_ns: s * S });
        let expired =
            |now_s: i64| count_expired(&closed, 4 * KB, now_s * S, Retention { period_s: 50, size_kb: 0 });
        assert_eq!([1_030, 1_051, 1_071].map(expired), [0, 2, 3]);
    }

    #[test]
    fn without_age_keeps_the_size_limit_and_a_period_of_zero() {
        for (period_s, left) in [(50, -1), (0, 0), (-1, -1)] {
            assert_eq!(
                Retention { period_s, size_kb: 7 }.without_age(),
                Retention { period_s: left, size_kb: 7 }
            );
        }
    }

    #[test]
    fn segments_before_an_expired_one_are_deleted_too() {
        // The clock was set back between the closing of the two segments.
        let closed = [500, 100].map(|s| Candidate { bytes: KB, closed_ns: s * S });
        assert_eq!(count_expired(&closed, 3 * KB, 200 * S, Retention { period_s: 50, size_kb: 0 }), 2);
    }
}
