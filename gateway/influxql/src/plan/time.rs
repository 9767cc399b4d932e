//! Time ranges, intervals and date strings. All times are nanoseconds.

use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat};
use model::Zone;

pub(super) const SECOND_NS: i64 = 1_000_000_000;
const DAY_NS: i64 = 86_400 * SECOND_NS;
const WEEK_NS: i64 = 7 * DAY_NS;
/// From the year 1 to the epoch.
const EPOCH_S: i128 = 62_135_596_800;

/// The times `first..=last`. It is empty if `first > last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeRange {
    pub first: i64,
    pub last: i64,
}

impl TimeRange {
    /// From the earliest to the latest time of InfluxQL. Each stands for a missing bound.
    pub const ALL: Self = Self { first: i64::MIN + 2, last: i64::MAX - 1 };

    pub fn is_empty(self) -> bool {
        self.first > self.last
    }

    pub fn intersect(self, other: Self) -> Self {
        Self { first: self.first.max(other.first), last: self.last.min(other.last) }
    }

    /// Widens the range to InfluxDB's default shards: weeks that begin on Monday, in UTC.
    pub fn whole_weeks(self) -> Self {
        let into_week = |at: i64| (at.rem_euclid(WEEK_NS) + 3 * DAY_NS) % WEEK_NS;
        let first = self.first.saturating_sub(into_week(self.first));
        let last = self.last.saturating_add(WEEK_NS - 1 - into_week(self.last));
        Self { first, last }.intersect(Self::ALL)
    }
}

/// `GROUP BY time(length, offset)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    /// Positive.
    pub length: i64,
    /// Shorter than `length`. It may be negative.
    pub offset: i64,
}

impl Interval {
    /// Windows of which one starts near `time`. InfluxDB counts from the year 1 here and from the epoch elsewhere, so the start
    /// is exact only if `length` divides a day.
    pub(super) fn starting_at(length: i64, time: i128) -> Option<Self> {
        let offset = (time + EPOCH_S * i128::from(SECOND_NS)).checked_rem_euclid(length.into())?;
        Some(Self { length, offset: offset.try_into().ok()? })
    }
}

/// Whether the text starts with `YYYY-MM-DD`.
pub(super) fn starts_with_date(text: &str) -> bool {
    let fits = |(byte, form): (u8, u8)| if form == b'-' { byte == form } else { byte.is_ascii_digit() };
    text.len() >= 10 && text.bytes().zip(*b"YYYY-MM-DD").all(fits)
}

/// Reads RFC 3339, or `YYYY-MM-DD[ HH:MM:SS[.fraction]]` in `zone`.
pub(super) fn parse_date(text: &str, zone: Zone) -> Option<i128> {
    let (date, clock) = text.split_at_checked(10).filter(|_| starts_with_date(text))?;
    let nanoseconds = |seconds: i64, fraction: u32| {
        // chrono reads the second 60 as a fraction above one.
        (i64::from(fraction) < SECOND_NS)
            .then(|| i128::from(seconds) * i128::from(SECOND_NS) + i128::from(fraction))
    };
    if clock.starts_with('T') {
        let time = DateTime::parse_from_rfc3339(text).ok()?;
        return nanoseconds(time.timestamp(), time.timestamp_subsec_nanos());
    }
    let clock = match clock {
        "" => NaiveTime::MIN,
        _ => NaiveTime::parse_from_str(clock.strip_prefix(' ')?, "%H:%M:%S%.f").ok()?,
    };
    let local = NaiveDate::parse_from_str(date, "%Y-%m-%d").ok()?.and_time(clock).and_utc();
    // At a clock change, this picks the offset that InfluxDB does: the later one east of Greenwich, the earlier one west of it.
    let guess_s = local.timestamp() - i64::from(zone.offset_at(local.timestamp()));
    nanoseconds(local.timestamp() - i64::from(zone.offset_at(guess_s)), local.timestamp_subsec_nanos())
}

/// RFC 3339 in whole seconds, for errors.
pub(super) fn format_date(time: i128) -> String {
    let seconds = i64::try_from(time.div_euclid(SECOND_NS.into())).ok();
    match seconds.and_then(|seconds| DateTime::from_timestamp(seconds, 0)) {
        Some(date) => date.to_rfc3339_opts(SecondsFormat::Secs, true),
        None => time.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_ranges_are_widened_to_weeks_from_monday() {
        let week = TimeRange { first: -3 * DAY_NS, last: 4 * DAY_NS - 1 };
        assert_eq!(TimeRange { first: 2_500, last: 2_800 }.whole_weeks(), week);
        assert_eq!(week.whole_weeks(), week);
        assert_eq!(TimeRange { first: 4 * DAY_NS, ..TimeRange::ALL }.whole_weeks().first, 4 * DAY_NS);
        assert_eq!(TimeRange::ALL.whole_weeks(), TimeRange::ALL);
    }
}
