//! Estimates when a growing part of the WAL exceeds a limit.

use wal::SegmentAge;

const NS_PER_S: i64 = 1_000_000_000;
const DAY_S: u64 = 86_400;
/// A rate is the average over this time, so that it includes both day and night.
const WINDOW_NS: i64 = 86_400 * NS_PER_S;
/// Segments that were closed in quick succession say little about the rate.
const SPAN_S_MIN: u64 = 60;
const HORIZON_S: u64 = 365 * DAY_S;

/// A size that grows at a steady rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    pub(crate) bytes: u64,
    pub(crate) bytes_per_day: u64,
}

impl Growth {
    pub(crate) const fn after(self, seconds: u64) -> u64 {
        self.bytes.saturating_add(self.bytes_per_day.saturating_mul(seconds) / DAY_S)
    }
}

/// The rate at which `segments` were written in the day before `until_ns`. `None` if fewer than two were closed then.
pub(crate) fn bytes_per_day(segments: &[SegmentAge], until_ns: i64) -> Option<u64> {
    let window = until_ns.saturating_sub(WINDOW_NS)..=until_ns;
    let mut recent = segments.iter().filter(|segment| window.contains(&segment.closed_ns));
    let span_s = (until_ns - recent.next()?.closed_ns) / NS_PER_S;
    let bytes = recent.map(|segment| segment.bytes).reduce(u64::saturating_add)?;
    Some(bytes.saturating_mul(DAY_S) / span_s.unsigned_abs().max(SPAN_S_MIN))
}

/// The first second at which `size`, which never falls, exceeds `limit`. `None` if that is more than a year away.
pub(crate) fn seconds_until(limit: u64, size: impl Fn(u64) -> u64) -> Option<u64> {
    if size(HORIZON_S) <= limit {
        return None;
    }
    let (mut low, mut high) = (0, HORIZON_S);
    while low < high {
        let middle = u64::midpoint(low, high);
        (low, high) = if size(middle) > limit { (low, middle) } else { (middle + 1, high) };
    }
    Some(low)
}
