//! The value of `--time-format`.

use std::str::FromStr;

use chrono::{NaiveDate, NaiveDateTime, NaiveTime, TimeDelta};
use model::TimePattern;

use super::calendar::{month_start, period_start, with_plain_meridiem};
use super::clock_range::ClockRange;
use super::epoch::EpochUnit;
use super::local_time::WallTime;
use super::number::{DecimalMark, normalize};

/// How times are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TimeFormat {
    /// A `strftime` pattern, and its text.
    Pattern(TimePattern, String),
    /// Units since 1970.
    Unix(EpochUnit),
    /// A spreadsheet's serial number: local days since 1899-12-30.
    Excel,
    /// A month and its year.
    Month,
}

impl FromStr for TimeFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match text {
            "unix" => Self::Unix(EpochUnit::Seconds),
            "unix_ms" => Self::Unix(EpochUnit::Ms),
            "unix_us" => Self::Unix(EpochUnit::Us),
            "unix_ns" => Self::Unix(EpochUnit::Ns),
            "excel" => Self::Excel,
            "month" => Self::Month,
            _ => {
                let wrong = || format!("`{text}` is not a time format: use one such as %d.%m.%Y %H:%M:%S");
                Self::Pattern(TimePattern::new(text).ok_or_else(wrong)?, text.to_owned())
            }
        })
    }
}

impl TimeFormat {
    /// The value of the flag.
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Pattern(_, text) => text,
            Self::Unix(EpochUnit::Seconds) => "unix",
            Self::Unix(EpochUnit::Ms) => "unix_ms",
            Self::Unix(EpochUnit::Us) => "unix_us",
            Self::Unix(EpochUnit::Ns) => "unix_ns",
            Self::Excel => "excel",
            Self::Month => "month",
        }
    }

    pub(crate) fn parse(&self, text: &str) -> Option<WallTime> {
        let number = || normalize(text, DecimalMark::Point).or_else(|| normalize(text, DecimalMark::Comma));
        match self {
            Self::Pattern(pattern, _) => pattern
                .read(text)
                .or_else(|| pattern.read(period_start(text)?))
                .or_else(|| read_respelled(pattern, text))
                .map(|(time, offset)| WallTime::of(time, offset)),
            Self::Unix(unit) => WallTime::from_unix_ns(unit.to_ns(&number()?)?),
            Self::Excel => by_serial(number()?.parse().ok()?),
            Self::Month => month_start(text),
        }
    }
}

/// Reads the spellings of a time of day for which `strftime` has no field.
fn read_respelled(pattern: &TimePattern, text: &str) -> Option<(NaiveDateTime, Option<i32>)> {
    // Detection tries the pattern on the cells of every column.
    if text.len() < "1/2/26 1a".len() || !text.as_bytes().contains(&b' ') {
        return None;
    }
    end_of_day(pattern, text).or_else(|| pattern.read(&with_plain_meridiem(text)?)).or_else(|| {
        let ClockRange { start, minutes, .. } = ClockRange::parse(text)?;
        pattern.read(start).or_else(|| pattern.read(&[start, minutes].concat()))
    })
}

/// Meters write `24:00`, which `%H` does not read.
fn end_of_day(pattern: &TimePattern, text: &str) -> Option<(NaiveDateTime, Option<i32>)> {
    let (date, rest) = text.split_once(" 24:00")?;
    let (start, offset) = pattern.read(&format!("{date} 00:00{rest}"))?;
    (start.time() == NaiveTime::MIN).then_some((start.checked_add_signed(TimeDelta::days(1))?, offset))
}

fn by_serial(days: f64) -> Option<WallTime> {
    // From March 1900, since spreadsheets count a February 29 in that year, to the year 9999.
    if !(61.0..2_958_466.0).contains(&days) {
        return None;
    }
    #[expect(clippy::cast_possible_truncation, reason = "the range is checked above")]
    let elapsed = TimeDelta::try_milliseconds((days * 86_400_000.0).round() as i64)?;
    let origin = NaiveDate::from_ymd_opt(1899, 12, 30)?.and_time(NaiveTime::MIN);
    Some(WallTime::of(origin.checked_add_signed(elapsed)?, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unix_ms(format: &str, text: &str) -> Option<i64> {
        let time = format.parse::<TimeFormat>().unwrap().parse(text)?;
        Some(
            (time.seconds - i64::from(time.offset.unwrap_or(0))) * 1_000
                + i64::from(time.fraction_ns) / 1_000_000,
        )
    }

    #[test]
    fn every_field_of_the_format_is_used() {
        for (format, text, ms) in [
            ("%d.%m.%Y", "02.01.1970", 86_400_000),
            ("%Y-%m", "1970-01", 0),
            ("%Y%m%d%H", "1970010108", 28_800_000),
            ("%F %T.%f", "1970-01-01 00:00:01.25", 1_250),
            ("%m/%d/%Y %I:%M %p %z", "01/01/1970 01:00 PM +0100", 43_200_000),
            ("%F %H:%M", "1970-01-01 24:00", 86_400_000),
            ("%s", "17", 17_000),
            ("unix", "-1.5", -1_500),
            ("excel", "25569,3333333333", 28_800_000),
        ] {
            assert_eq!(unix_ms(format, text), Some(ms), "{format}");
        }
    }

    #[test]
    fn incomplete_times_and_formats_are_rejected() {
        assert_eq!(unix_ms("%F %I:%M", "2026-01-25 08:00"), None, "AM or PM is unknown");
        for text in ["2026-12-19", "31.02.2026 00:00", "19.12.2026", "", "19.12.2026 07:05 x"] {
            assert_eq!(unix_ms("%d.%m.%Y %H:%M", text), None, "{text}");
        }
        for format in ["", "today", "%", "%d.%Q"] {
            assert!(format.parse::<TimeFormat>().is_err(), "{format}");
        }
    }
}
