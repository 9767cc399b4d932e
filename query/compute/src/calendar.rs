//! Conversion between instants and local time.

pub mod grid;
pub(crate) mod periodic;

use chrono::{Datelike, NaiveDate, TimeDelta};
use model::{NamedZone, Precision, Zone};
use serde::{Deserialize, Serialize};

/// What is needed to read ticks as local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Calendar {
    pub(crate) precision: Precision,
    #[serde(with = "zone_serde")]
    pub(crate) zone: Zone,
}

/// Serializes a zone as its offset or IANA name.
pub(crate) mod zone_serde {
    use model::Zone;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(zone: &Zone, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::zone_text(*zone))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Zone, D::Error> {
        let text = String::deserialize(deserializer)?;
        Zone::parse(&text).ok_or_else(|| de::Error::custom(format_args!("unknown time zone: zone={text}")))
    }
}

/// A zone in a form that `Zone::parse` reads.
#[must_use]
pub fn zone_text(zone: Zone) -> String {
    match zone {
        Zone::Named(tz) => tz.name().to_owned(),
        Zone::Fixed(seconds) => {
            let sign = if seconds < 0 { '-' } else { '+' };
            let minutes = seconds.abs() / 60;
            format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60)
        }
    }
}

/// A zone's wall clock, in ticks since 1970-01-01 00:00 local time. Every day has 24 hours on this scale.
///
/// Both conversions are monotonic, and `instant(w) <= t` holds exactly when `w <= reached(t)`. Adjacent ranges of
/// wall-clock time therefore map to adjacent ranges of instants, whichever times the zone skips or repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WallClock {
    /// Ticks ahead of UTC.
    Fixed(i64),
    /// A zone whose offset can change.
    Named(NamedZone, Precision),
}

impl WallClock {
    /// The clock of `zone`, in ticks of `precision`.
    #[must_use]
    pub fn new(zone: Zone, precision: Precision) -> Self {
        match zone {
            Zone::Fixed(seconds) => Self::Fixed(i64::from(seconds) * precision.ticks_per_second()),
            Zone::Named(zone) => Self::Named(zone, precision),
        }
    }

    /// The time that the clock shows at an instant.
    pub(crate) fn reading(self, ticks: i64) -> i128 {
        let offset = match self {
            Self::Fixed(offset) => offset,
            Self::Named(zone, precision) => {
                let per_second = precision.ticks_per_second();
                i64::from(zone.offset_at(ticks.div_euclid(per_second))) * per_second
            }
        };
        i128::from(ticks) + i128::from(offset)
    }

    /// The latest time that the clock has shown up to an instant. It is constant while an hour is repeated.
    #[inline]
    #[must_use]
    pub fn reached(self, ticks: i64) -> i128 {
        let reading = self.reading(ticks);
        let Self::Named(zone, precision) = self else { return reading };
        let per_second = precision.ticks_per_second();
        let transition = zone.last_transition(ticks.div_euclid(per_second));
        let just_before = transition.and_then(|unix_s| unix_s.checked_mul(per_second)?.checked_sub(1));
        just_before.map_or(reading, |before| reading.max(self.reading(before)))
    }

    /// The first instant at which the clock shows `wall` or later, clamped to the range of timestamps.
    #[inline]
    #[must_use]
    pub fn instant(self, wall: i128) -> i64 {
        let (zone, per_second) = match self {
            Self::Fixed(offset) => return within_time(wall.saturating_sub(i128::from(offset))),
            Self::Named(zone, precision) => (zone, precision.ticks_per_second()),
        };
        let offset = zone.offset_at_local(within_time(wall).div_euclid(per_second));
        let ticks = within_time(wall.saturating_sub(i128::from(i64::from(offset) * per_second)));
        let unix_s = ticks.div_euclid(per_second);
        if zone.offset_at(unix_s) == offset {
            return ticks;
        }
        // The clock skipped this time.
        zone.last_transition(unix_s).map_or(ticks, |transition| transition.saturating_mul(per_second))
    }
}

/// Clamps to the range of timestamps.
pub(crate) fn within_time(ticks: i128) -> i64 {
    i64::try_from(ticks).unwrap_or(if ticks < 0 { i64::MIN } else { i64::MAX })
}

/// Local wall-clock time.
pub(crate) fn local(ticks: i64, precision: Precision, zone: Zone) -> Option<chrono::NaiveDateTime> {
    let per_second = precision.ticks_per_second();
    let (seconds, rest) = (ticks.div_euclid(per_second), ticks.rem_euclid(per_second));
    let offset = i64::from(zone.offset_at(seconds));
    let nanos = u32::try_from(rest * precision.ns_per_tick()).ok()?;
    chrono::DateTime::from_timestamp(seconds.checked_add(offset)?, nanos).map(|t| t.naive_utc())
}

/// The local period of `months` months that holds an instant. `months` divides 12.
///
/// `None` outside the calendar's range.
pub(crate) fn months_around(ticks: i64, months: u32, calendar: Calendar) -> Option<std::ops::Range<i64>> {
    let clock = WallClock::new(calendar.zone, calendar.precision);
    let per_day = 86_400 * i128::from(calendar.precision.ticks_per_second());
    let epoch = chrono::DateTime::UNIX_EPOCH.date_naive();
    let days = i64::try_from(clock.reached(ticks).div_euclid(per_day)).ok()?;
    let date = epoch.checked_add_signed(TimeDelta::try_days(days)?)?;
    let first = NaiveDate::from_ymd_opt(date.year(), date.month0().checked_div(months)? * months + 1, 1)?;
    let next = first.checked_add_months(chrono::Months::new(months))?;
    let start_of = |date: NaiveDate| clock.instant(i128::from((date - epoch).num_days()) * per_day);
    Some(start_of(first)..start_of(next))
}

/// The same local time of day, `months` later; the day is clipped to the month's end.
///
/// `None` where the precision has no such time.
pub(crate) fn checked_add_months(ticks: i64, months: i64, precision: Precision, zone: Zone) -> Option<i64> {
    let time = local(ticks, precision, zone)?;
    let index = (i64::from(time.year()) * 12 + i64::from(time.month0())).checked_add(months)?;
    let year = i32::try_from(index.div_euclid(12)).ok()?;
    let month = u32::try_from(index.rem_euclid(12)).ok()? + 1;
    let first = NaiveDate::from_ymd_opt(year, month, 1)?;
    let last = first.checked_add_months(chrono::Months::new(1))?.checked_sub_signed(TimeDelta::days(1))?;
    let date = first.with_day(time.day().min(last.day()))?;
    let seconds = zone.to_unix_s(date.and_time(time.time()));
    let per_second = precision.ticks_per_second();
    seconds.checked_mul(per_second)?.checked_add(ticks.rem_euclid(per_second))
}
