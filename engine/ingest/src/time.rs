//! Reads the times in payloads.

use std::ops::Range;

use model::{Code, DecimalText, Error, Precision, Result, TimePattern, Zone, parse_timestamp_near};

use crate::value::Datum;

/// Each unit, with its digits below a second.
const UNITS: [(&str, u8); 4] = [("s", 0), ("ms", MS_DIGITS), ("us", 6), ("ns", 9)];
const MS_DIGITS: u8 = 3;
/// The years 1973 to 2286 in seconds. As milliseconds, they are the first four months of 1970.
const PLAUSIBLE_SECONDS: Range<i128> = 100_000_000..10_000_000_000;

/// How a source writes its times.
#[derive(Clone, Debug)]
pub struct TimeRules {
    /// The digits below a second of the unit of numbers, if one was given.
    unit_digits: Option<u8>,
    zone: Zone,
    format: Option<TimePattern>,
}

impl TimeRules {
    /// Numbers are milliseconds since the epoch. Text is ISO 8601, and is in `zone` unless it has an offset.
    #[must_use]
    pub const fn in_zone(zone: Zone) -> Self {
        Self { unit_digits: None, zone, format: None }
    }

    /// Reads the options `timeUnit`, `timeZone` and `timeFormat`.
    ///
    /// # Errors
    /// If one of them is invalid.
    pub fn parse(
        unit: Option<&str>,
        zone: Option<&str>,
        format: Option<&str>,
        default_zone: Zone,
    ) -> Result<Self> {
        let invalid = |option: &str, value: &str, hint: &str| {
            Error::text(Code::InvalidParameters, format!("invalid {option}: {value:?}")).hint(hint)
        };
        let unit_digits = unit.map(|unit| {
            let found = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit));
            found.map(|(_, digits)| *digits).ok_or_else(|| invalid("timeUnit", unit, "use s, ms, us or ns"))
        });
        let zone = zone.map(|zone| {
            Zone::parse(zone).ok_or_else(|| {
                invalid("timeZone", zone, "use a name such as Europe/Oslo, or an offset such as +08:00")
            })
        });
        let format = format.map(|format| {
            let hint = "use a strftime pattern with a whole date and without %Z, such as %d.%m.%Y %H:%M:%S";
            TimePattern::new(format)
                .filter(TimePattern::is_complete)
                .ok_or_else(|| invalid("timeFormat", format, hint))
        });
        Ok(Self {
            unit_digits: unit_digits.transpose()?,
            zone: zone.transpose()?.unwrap_or(default_zone),
            format: format.transpose()?,
        })
    }

    /// The time in ticks of `precision`, or `None` for a missing-value marker. Digits below a tick are cut. A local time that
    /// occurs twice is the one nearer to `received_ns`.
    ///
    /// # Errors
    /// If it is no time, or looks like seconds although no unit was given.
    pub fn ticks(&self, time: &Datum<'_>, precision: Precision, received_ns: i64) -> Result<Option<i64>> {
        if let Some(ticks) = self.of_whole_number(time, precision) {
            return Ok(Some(ticks));
        }
        if time.is_missing_marker() {
            return Ok(None);
        }
        let text = time.text().unwrap_or_default().trim();
        let near_s = received_ns / Precision::Ns.ticks_per_second();
        let formatted =
            self.format.as_ref().and_then(|format| self.by_format(format, text, precision, near_s));
        // What misses the format is not tried as another date, which could swap its day and month.
        let ticks = match (formatted, DecimalText::parse(text)) {
            (Some(ticks), _) => Some(ticks),
            (None, Some(number)) if self.format.is_none() || self.unit_digits.is_some() => {
                self.by_unit(number, precision)?
            }
            (None, None) if self.format.is_none() => parse_timestamp_near(text, precision, self.zone, near_s),
            (None, _) => None,
        };
        ticks.map(Some).ok_or_else(|| self.unreadable())
    }

    /// The warning for a local `time` that a clock change skips. It was read as `ticks`, which a later time also gives.
    pub(crate) fn skipped(&self, time: &Datum<'_>, ticks: i64, precision: Precision) -> Option<Error> {
        let unix_s = ticks.div_euclid(precision.ticks_per_second());
        let earlier = self.zone.offset_at(unix_s.saturating_sub(3_600));
        if earlier >= self.zone.offset_at(unix_s) {
            return None;
        }
        let read_at = |offset| {
            Self { zone: Zone::Fixed(offset), ..self.clone() }.ticks(time, precision, 0).ok().flatten()
        };
        // A time with an offset of its own is the same in every zone.
        (read_at(earlier) == Some(ticks) && read_at(earlier + 1) != Some(ticks)).then(|| {
            Error::text(Code::InvalidTimestamp, "the clocks skip this time, so it is stored an hour later, where the next readings can replace it")
                .hint("the device ignores summer time: give the mapping its offset, as in 'timeZone' = '+01:00'")
        })
    }

    /// The usual time, without 128-bit arithmetic. `None` leaves it to the general rules.
    fn of_whole_number(&self, time: &Datum<'_>, precision: Precision) -> Option<i64> {
        let number: i64 = time.text().filter(|_| self.format.is_none())?.parse().ok()?;
        if self.unit_digits.is_none() && PLAUSIBLE_SECONDS.contains(&i128::from(number)) {
            return None;
        }
        let unit_ns = 10_i64.pow(u32::from(9 - self.unit_digits.unwrap_or(MS_DIGITS)));
        Some(number.checked_mul(unit_ns)?.div_euclid(precision.ns_per_tick()))
    }

    fn by_format(&self, format: &TimePattern, text: &str, precision: Precision, near_s: i64) -> Option<i64> {
        let (local, offset) = format.read(text)?;
        let seconds = offset.map_or(self.zone, Zone::Fixed).to_unix_s_near(local, near_s);
        let fraction = i64::from(local.and_utc().timestamp_subsec_nanos()) / precision.ns_per_tick();
        seconds.checked_mul(precision.ticks_per_second())?.checked_add(fraction)
    }

    fn by_unit(&self, number: DecimalText<'_>, precision: Precision) -> Result<Option<i64>> {
        let unit_digits = self.unit_digits.unwrap_or(MS_DIGITS);
        let Some(ns) = number.truncate(9 - unit_digits) else { return Ok(None) };
        let ms_as_ns = PLAUSIBLE_SECONDS.start * 1_000_000..PLAUSIBLE_SECONDS.end * 1_000_000;
        if self.unit_digits.is_none() && ms_as_ns.contains(&ns.unscaled) {
            return Err(Error::text(
                Code::InvalidTimestamp,
                "the time looks like seconds, and is in 1970 as milliseconds",
            )
            .hint("send milliseconds, or give the mapping WITH ('timeUnit' = 's')"));
        }
        Ok(i64::try_from(ns.unscaled.div_euclid(precision.ns_per_tick().into())).ok())
    }

    #[cold]
    fn unreadable(&self) -> Error {
        let (text, hint) = match self.format {
            Some(_) => ("the time does not match timeFormat", "correct the mapping's timeFormat"),
            None => (
                "the time is unreadable",
                "send milliseconds since the epoch or an ISO 8601 time, or give the mapping a timeUnit or timeFormat",
            ),
        };
        Error::text(Code::InvalidTimestamp, text).hint(hint)
    }
}
