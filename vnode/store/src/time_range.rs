//! The time ranges of expiry.

use query::source::TimeRange;

/// The smallest range that covers both.
#[inline]
#[must_use]
pub fn covering(known: Option<TimeRange>, time: TimeRange) -> TimeRange {
    let known = known.unwrap_or(time);
    TimeRange {
        first: known.first.min(time.first),
        last_inclusive: known.last_inclusive.max(time.last_inclusive),
    }
}

/// The times before a cut-off.
pub(crate) const fn before(first_kept: i64) -> TimeRange {
    TimeRange { first: i64::MIN, last_inclusive: first_kept.saturating_sub(1) }
}
