//! Time buckets: the DURATION-long partitions by which rows are split into data files.

use query::source::TimeRange;

/// The bucket that contains a timestamp.
#[inline]
pub fn bucket_of(ticks: i64, duration_ticks: i64) -> i64 {
    ticks.div_euclid(duration_ticks.max(1))
}

/// The time range of a bucket.
#[inline]
pub fn bucket_range(bucket: i64, duration_ticks: i64) -> TimeRange {
    let duration = i128::from(duration_ticks.max(1));
    let first = i128::from(bucket) * duration;
    let narrow = |ticks: i128| i64::try_from(ticks).unwrap_or(if ticks < 0 { i64::MIN } else { i64::MAX });
    TimeRange { first: narrow(first), last_inclusive: narrow(first + duration - 1) }
}
