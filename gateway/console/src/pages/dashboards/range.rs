//! The time range, the time zone and the refresh interval of a dashboard, in their text forms.

use std::fmt;

use model::{DurationLiteral, Precision, TimeUnit, Zone, format_timestamp, parse_timestamp};
use serde::{Deserialize, Serialize};

const SECOND_MS: i64 = 1_000;
const HOUR_MS: i64 = 3_600 * SECOND_MS;
pub(super) const DAY_MS: i64 = 86_400 * SECOND_MS;
/// The years 1900 to 2200, which every precision can hold.
const TIMES_MS: std::ops::RangeInclusive<i64> = -2_208_988_800_000..=7_258_118_400_000;
/// `$interval` divides a range into at most this many windows.
const WINDOWS_MAX: i64 = 400;
/// Every month then has a bar for each day, and a year one for each week.
const BARS_MAX: i64 = 55;

const fn duration(count: i64, unit: TimeUnit) -> DurationLiteral {
    DurationLiteral { count, unit }
}

/// A duration in whole seconds, of at most `ms_max`.
fn parse_duration(text: &str, ms_max: i64) -> Option<DurationLiteral> {
    use TimeUnit::{Day, Hour, Minute, Second, Week};
    DurationLiteral::parse(text).filter(|parsed| {
        matches!(parsed.unit, Second | Minute | Hour | Day | Week)
            && parsed.ticks(Precision::Ms).is_some_and(|ms| (SECOND_MS..=ms_max).contains(&ms))
    })
}

fn milliseconds(duration: DurationLiteral) -> i64 {
    duration.ticks(Precision::Ms).unwrap_or_default()
}

/// `6 hours`, or `day`.
pub(super) fn in_words(DurationLiteral { count, unit }: DurationLiteral) -> String {
    let unit = match unit {
        TimeUnit::Year => "year",
        TimeUnit::Month => "month",
        TimeUnit::Week => "week",
        TimeUnit::Day => "day",
        TimeUnit::Hour => "hour",
        TimeUnit::Minute => "minute",
        TimeUnit::Second => "second",
        TimeUnit::Millisecond => "millisecond",
        TimeUnit::Microsecond => "microsecond",
        TimeUnit::Nanosecond => "nanosecond",
    };
    if count == 1 { unit.to_owned() } else { format!("{count} {unit}s") }
}

/// Unix milliseconds from `first_ms`, and before `end_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub first_ms: i64,
    pub end_ms: i64,
}

impl Period {
    /// `None` if it is empty, or not within [`TIMES_MS`].
    pub fn new(first_ms: i64, end_ms: i64) -> Option<Self> {
        let is_valid = first_ms < end_ms && TIMES_MS.contains(&first_ms) && TIMES_MS.contains(&end_ms);
        is_valid.then_some(Self { first_ms, end_ms })
    }

    /// All times before `end_ms`.
    pub const fn until(end_ms: i64) -> Self {
        Self { first_ms: *TIMES_MS.start(), end_ms }
    }

    /// Its part up to and including `last_ms`. If that is before it, a period of its length that ends there.
    pub fn up_to(self, last_ms: i64) -> Option<Self> {
        let first_ms = if self.first_ms < last_ms {
            self.first_ms
        } else {
            last_ms.saturating_sub(self.end_ms - self.first_ms)
        };
        Self::new(first_ms, self.end_ms.min(last_ms.saturating_add(1)))
    }

    /// Reads two times, each as Unix milliseconds or as a timestamp.
    pub fn parse(first: &str, end: &str, zone: Zone) -> Option<Self> {
        let time = |text: &str| text.parse().ok().or_else(|| parse_timestamp(text, Precision::Ms, zone));
        Self::new(time(first)?, time(end)?)
    }

    /// Both bounds in RFC 3339.
    pub fn bounds(self) -> [String; 2] {
        [self.first_ms, self.end_ms].map(|ms| format_timestamp(ms, Precision::Ms, Zone::UTC))
    }

    pub const fn contains(self, ms: i64) -> bool {
        self.first_ms <= ms && ms < self.end_ms
    }

    /// The value of `$interval`.
    pub fn interval(self) -> DurationLiteral {
        self.divided(WINDOWS_MAX)
    }

    /// The value of `$interval` in a bar chart.
    pub fn bar_interval(self) -> DurationLiteral {
        self.divided(BARS_MAX)
    }

    fn divided(self, windows_max: i64) -> DurationLiteral {
        let steps: [(TimeUnit, &[i64]); 4] = [
            (TimeUnit::Second, &[1, 2, 5, 10, 15, 30]),
            (TimeUnit::Minute, &[1, 2, 5, 10, 15, 30]),
            (TimeUnit::Hour, &[1, 2, 3, 6, 12]),
            (TimeUnit::Day, &[1, 7, 30]),
        ];
        let mut steps = steps
            .into_iter()
            .flat_map(|(unit, counts)| counts.iter().map(move |count| duration(*count, unit)));
        let fits = |step: &DurationLiteral| milliseconds(*step) * windows_max >= self.end_ms - self.first_ms;
        steps.find(fits).unwrap_or(duration(365, TimeUnit::Day))
    }
}

/// The offsets from UTC that a zone has during a period.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offsets {
    pub zone: Zone,
    /// The offset at the end of the period.
    pub last_ms: i64,
    /// The greatest common divisor of the clock changes, or 0 if there is none.
    change_ms: i64,
}

impl Offsets {
    pub fn new(zone: Zone, period: Period) -> Self {
        let at = |ms: i64| i64::from(zone.offset_at(ms.div_euclid(SECOND_MS))) * SECOND_MS;
        let (last_ms, mut change_ms) = (at(period.end_ms - 1), 0);
        // Clock changes are more than a week apart.
        for week in 0..=(period.end_ms - 1 - period.first_ms) / (7 * DAY_MS) {
            let mut other_ms = (at(period.first_ms + week * 7 * DAY_MS) - last_ms).abs();
            while other_ms != 0 {
                (change_ms, other_ms) = (other_ms, change_ms % other_ms);
            }
        }
        Self { zone, last_ms, change_ms }
    }

    /// Whether windows of this fixed length that begin at one midnight also do so beyond each clock change.
    pub const fn keep_aligned(self, length_ms: i64) -> bool {
        self.change_ms % length_ms == 0
    }

    /// `interval`, or the nearest length whose windows begin at every midnight.
    pub fn fit(self, interval: DurationLiteral) -> DurationLiteral {
        let length_ms = milliseconds(interval);
        if !(1..DAY_MS).contains(&length_ms) || self.keep_aligned(length_ms) {
            return interval;
        }
        let shorter = [duration(1, TimeUnit::Hour), duration(30, TimeUnit::Minute)];
        let shorter = shorter.into_iter().find(|shorter| self.keep_aligned(milliseconds(*shorter)));
        shorter.filter(|_| length_ms < 6 * HOUR_MS).unwrap_or(duration(1, TimeUnit::Day))
    }
}

/// A whole day, month or year of the dashboard's zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Calendar {
    Today,
    Yesterday,
    ThisMonth,
    LastMonth,
    ThisYear,
}

impl Calendar {
    const ALL: [Self; 5] = [Self::Today, Self::Yesterday, Self::ThisMonth, Self::LastMonth, Self::ThisYear];

    /// Its name in links and JSON, and its label.
    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Today => ("today", "Today"),
            Self::Yesterday => ("yesterday", "Yesterday"),
            Self::ThisMonth => ("this_month", "This month"),
            Self::LastMonth => ("last_month", "Last month"),
            Self::ThisYear => ("this_year", "This year"),
        }
    }

    /// `None` outside [`TIMES_MS`].
    fn period(self, now_ms: i64, zone: Zone) -> Option<Period> {
        // The end of the first date, and the most days that it has.
        let (suffix, days_max) = match self {
            Self::Today | Self::Yesterday => ("", 1),
            Self::ThisMonth | Self::LastMonth => ("-01", 31),
            Self::ThisYear => ("-01-01", 366),
        };
        // Dates are counted on the wall clock, where each day has 24 hours.
        let first_date = |wall_ms: i64| {
            let text = format_timestamp(wall_ms, Precision::Ms, Zone::UTC);
            Some(format!("{}{suffix}", text.get(.."2026-01-01".len() - suffix.len())?))
        };
        let offset_ms = i64::from(zone.offset_at(now_ms.div_euclid(SECOND_MS))) * SECOND_MS;
        let wall_ms = |date: &str| parse_timestamp(date, Precision::Ms, Zone::UTC);
        let mut first = first_date(now_ms + offset_ms)?;
        if matches!(self, Self::Yesterday | Self::LastMonth) {
            first = first_date(wall_ms(&first)? - DAY_MS)?;
        }
        let next = first_date(wall_ms(&first)? + days_max * DAY_MS)?;
        Period::parse(&first, &next, zone)
    }
}

/// `6h`, `today`, or two times with a slash between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) enum Range {
    Last(DurationLiteral),
    Calendar(Calendar),
    Between(Period),
}

impl Range {
    pub const EXPECTED: &str = "a duration from 1s to 3660d, such as 6h, or today, yesterday, this_month, last_month, this_year, or START/END in RFC 3339";

    pub fn parse(text: &str) -> Option<Self> {
        if let Some(calendar) = Calendar::ALL.into_iter().find(|calendar| calendar.names().0 == text) {
            return Some(Self::Calendar(calendar));
        }
        match text.split_once('/') {
            Some((first, end)) => Period::parse(first, end, Zone::UTC).map(Self::Between),
            None => parse_duration(text, 3_660 * DAY_MS).map(Self::Last),
        }
    }

    /// The presets, and this range if it is not among them.
    pub fn choices(self) -> Vec<Self> {
        let presets = ["5m", "15m", "1h", "3h", "6h", "12h", "24h", "2d", "7d", "30d", "90d", "365d"];
        with(
            presets.into_iter().filter_map(Self::parse).chain(Calendar::ALL.map(Self::Calendar)).collect(),
            self,
        )
    }

    pub fn period(self, now_ms: i64, zone: Zone) -> Period {
        match self {
            Self::Last(length) => Period { first_ms: now_ms + 1 - milliseconds(length), end_ms: now_ms + 1 },
            Self::Calendar(calendar) => {
                calendar.period(now_ms, zone).unwrap_or(Period { first_ms: now_ms, end_ms: now_ms + 1 })
            }
            Self::Between(period) => period,
        }
    }

    /// The part of a calendar range that has passed, unless that is all of it.
    pub fn elapsed(self, now_ms: i64, zone: Zone) -> Option<Period> {
        let period = self.period(now_ms, zone);
        (matches!(self, Self::Calendar(_)) && period.contains(now_ms))
            .then_some(Period { end_ms: now_ms + 1, ..period })
    }

    pub fn label(self, zone: Zone) -> String {
        match self {
            Self::Last(length) => format!("Last {}", in_words(length)),
            Self::Calendar(calendar) => calendar.names().1.to_owned(),
            Self::Between(period) => {
                let [first, end] =
                    [period.first_ms, period.end_ms].map(|ms| crate::ui::format::time(ms, zone));
                let date = first.split_inclusive(' ').next().unwrap_or_default();
                format!("{first} to {}", end.strip_prefix(date).unwrap_or(&end))
            }
        }
    }
}

impl Default for Range {
    fn default() -> Self {
        Self::Last(duration(1, TimeUnit::Hour))
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Last(length) => write!(f, "{length}"),
            Self::Calendar(calendar) => f.write_str(calendar.names().0),
            Self::Between(period) => f.write_str(&period.bounds().join("/")),
        }
    }
}

impl TryFrom<String> for Range {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| format!("invalid range {text:?}, expected {}", Self::EXPECTED))
    }
}

impl From<Range> for String {
    fn from(range: Range) -> Self {
        range.to_string()
    }
}

/// `Europe/Madrid`, `UTC` or `+01:00`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct TimeZone(pub Zone);

impl TimeZone {
    pub const EXPECTED: &str = "a name such as Europe/Madrid, UTC, or an offset such as +01:00";

    pub fn parse(text: &str) -> Option<Self> {
        Zone::parse(text.trim()).map(Self)
    }
}

impl fmt::Display for TimeZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Zone::Named(zone) => f.write_str(zone.name()),
            Zone::Fixed(0) => f.write_str("UTC"),
            Zone::Fixed(seconds) => {
                let (sign, minutes) = (if seconds < 0 { '-' } else { '+' }, seconds.abs() / 60);
                write!(f, "{sign}{:02}:{:02}", minutes / 60, minutes % 60)
            }
        }
    }
}

impl TryFrom<String> for TimeZone {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| format!("invalid time_zone {text:?}, expected {}", Self::EXPECTED))
    }
}

impl From<TimeZone> for String {
    fn from(zone: TimeZone) -> Self {
        zone.to_string()
    }
}

/// `10s`, or `off`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Refresh(Option<DurationLiteral>);

impl Refresh {
    pub const EXPECTED: &str = "off, or a duration from 1s to 1d, such as 30s";

    pub fn parse(text: &str) -> Option<Self> {
        if text == "off" { Some(Self(None)) } else { parse_duration(text, DAY_MS).map(Some).map(Self) }
    }

    /// The presets, and this interval if it is not among them.
    pub fn choices(self) -> Vec<Self> {
        let presets = ["off", "2s", "5s", "10s", "30s", "1m", "5m", "15m", "1h"];
        with(presets.into_iter().filter_map(Self::parse).collect(), self)
    }

    /// 0 if it is off.
    pub fn ms(self) -> i64 {
        self.0.map_or(0, milliseconds)
    }

    pub fn label(self) -> String {
        self.0.map_or_else(|| "Off".to_owned(), |interval| format!("Every {interval}"))
    }
}

impl Default for Refresh {
    fn default() -> Self {
        Self(Some(duration(10, TimeUnit::Second)))
    }
}

impl fmt::Display for Refresh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(interval) => write!(f, "{interval}"),
            None => f.write_str("off"),
        }
    }
}

impl TryFrom<String> for Refresh {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| format!("invalid refresh {text:?}, expected {}", Self::EXPECTED))
    }
}

impl From<Refresh> for String {
    fn from(refresh: Refresh) -> Self {
        refresh.to_string()
    }
}

fn with<T: PartialEq>(mut presets: Vec<T>, chosen: T) -> Vec<T> {
    if !presets.contains(&chosen) {
        presets.push(chosen);
    }
    presets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_reads_back_from_its_text() {
        for text in ["90s", "2w", "today", "this_year", "2026-01-01T00:00:00.000Z/2026-01-02T12:00:00.500Z"] {
            assert_eq!(Range::parse(text).unwrap().to_string(), text);
        }
        let huge = format!("0/{}", i64::MAX);
        for text in ["", "0s", "500a", "1n", "3661d", "now-1h", "2026-01-02/2026-01-01", "5/5", &huge] {
            assert_eq!(Range::parse(text), None, "{text}");
        }
        assert_eq!(Range::parse("0/60000").unwrap().label(Zone::UTC), "1970-01-01 00:00:00 to 00:01:00");
        assert_eq!(
            ["off", "1m", "2d"].map(|text| Refresh::parse(text).map(Refresh::ms)),
            [Some(0), Some(60_000), None]
        );
    }

    #[test]
    fn calendar_ranges_follow_midnight_and_clock_changes_in_their_zone() {
        for (zone, now, range, first, end) in [
            ("Europe/Madrid", "2026-11-30T22:59:59.999Z", "today", "2026-11-29T23:00Z", "2026-11-30T23:00Z"),
            ("Europe/Madrid", "2026-11-30T23:00Z", "today", "2026-11-30T23:00Z", "2026-12-01T23:00Z"),
            ("Europe/Madrid", "2026-10-25T22:30Z", "today", "2026-10-24T22:00Z", "2026-10-25T23:00Z"),
            ("Europe/Madrid", "2026-03-29T22:30Z", "yesterday", "2026-03-28T23:00Z", "2026-03-29T22:00Z"),
            ("Europe/Madrid", "2026-03-31T21:00Z", "this_month", "2026-02-28T23:00Z", "2026-03-31T22:00Z"),
            ("Europe/Madrid", "2026-12-31T23:00Z", "this_year", "2026-12-31T23:00Z", "2027-12-31T23:00Z"),
            ("-03:30", "2028-03-01T03:00Z", "this_month", "2028-02-01T03:30Z", "2028-03-01T03:30Z"),
            ("UTC", "2028-12-31T12:00Z", "this_year", "2028-01-01", "2029-01-01"),
            ("Europe/Madrid", "2026-03-31T22:00Z", "last_month", "2026-02-28T23:00Z", "2026-03-31T22:00Z"),
            ("Asia/Kolkata", "2027-01-31T12:00Z", "last_month", "2026-11-30T18:30Z", "2026-12-31T18:30Z"),
            ("UTC", "2028-03-31T12:00Z", "last_month", "2028-02-01", "2028-03-01"),
            // This day has no midnight.
            ("America/Santiago", "2024-09-08T12:00Z", "today", "2024-09-08T04:00Z", "2024-09-09T03:00Z"),
        ] {
            let now_ms = parse_timestamp(now, Precision::Ms, Zone::UTC).unwrap();
            let period = Range::parse(range).unwrap().period(now_ms, Zone::parse(zone).unwrap());
            assert_eq!(Some(period), Period::parse(first, end, Zone::UTC), "{range} at {now}");
        }
    }

    #[test]
    fn only_a_running_calendar_range_is_cut_at_the_present() {
        let elapsed = |text| Range::parse(text).unwrap().elapsed(DAY_MS + 5, Zone::UTC);
        assert_eq!(elapsed("today"), Period::new(DAY_MS, DAY_MS + 6));
        assert_eq!(["yesterday", "1h", "1970-01-01/1971-01-01"].map(elapsed), [None; 3]);
    }

    #[test]
    fn a_time_zone_has_one_spelling() {
        let spelled = |text| TimeZone::parse(text).unwrap().to_string();
        assert_eq!([" europe/madrid", "z", "-0330"].map(spelled), ["Europe/Madrid", "UTC", "-03:30"]);
    }

    #[test]
    fn the_interval_grows_with_the_range() {
        let interval = |text| Range::parse(text).unwrap().period(0, Zone::UTC).interval().to_string();
        assert_eq!(["1s", "1h", "24h", "30d", "3660d"].map(interval), ["1s", "10s", "5m", "2h", "30d"]);
        let of_bars = |text| Range::parse(text).unwrap().period(0, Zone::UTC).bar_interval().to_string();
        assert_eq!(["24h", "28d", "31d", "366d"].map(of_bars), ["30m", "1d", "1d", "7d"]);
    }

    #[test]
    fn across_a_clock_change_the_interval_divides_the_change_or_is_a_day() {
        for (zone, range, expected) in [
            ("Europe/Copenhagen", "2026-01-01/2026-03-29", ["5m", "1h", "2h", "3h", "6h", "12h", "7d"]),
            ("Asia/Kolkata", "2026-01-01/2027-01-01", ["5m", "1h", "2h", "3h", "6h", "12h", "7d"]),
            ("Europe/Copenhagen", "2026-03-28/2026-03-30", ["5m", "1h", "1h", "1h", "1d", "1d", "7d"]),
            ("Europe/Copenhagen", "2026-01-01/2027-01-01", ["5m", "1h", "1h", "1h", "1d", "1d", "7d"]),
            ("Australia/Lord_Howe", "2026-04-01/2026-04-09", ["5m", "30m", "30m", "30m", "1d", "1d", "7d"]),
        ] {
            let offsets =
                Offsets::new(Zone::parse(zone).unwrap(), Range::parse(range).unwrap().period(0, Zone::UTC));
            let fitted = ["5m", "1h", "2h", "3h", "6h", "12h", "7d"]
                .map(|text| offsets.fit(DurationLiteral::parse(text).unwrap()).to_string());
            assert_eq!(fitted, expected, "{zone} {range}");
        }
    }
}
