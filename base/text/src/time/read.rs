//! Reads times such as `2026-01-25 08:00:00.5`, whose fields are at fixed positions.

/// The nanoseconds in the last place of a fraction, by its number of digits.
const LAST_PLACE_NS: [u32; 10] = [0, 100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1_000, 100, 10, 1];

/// A time as its text states it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsoTime {
    /// Seconds since 1970-01-01 00:00 on the same clock.
    pub seconds: i64,
    /// The fraction of the second.
    pub fraction_ns: u32,
    /// The number of digits in the fraction.
    pub digits: u8,
    /// Seconds east of UTC, if stated.
    pub offset: Option<i32>,
}

/// Reads the usual forms of a time. It parses a date only when it changes.
#[derive(Debug, Default)]
pub struct IsoParser {
    /// The last date, and its midnight in seconds.
    date: Option<([u8; 10], i64)>,
}

impl IsoParser {
    /// Reads `YYYY-MM-DD` or `YYYY/MM/DD`, `T` or a space, and `HH:MM:SS`. Up to nine decimals, and `Z` or an offset below
    /// 14 hours may follow. `None` leaves the text to the caller's general parser.
    #[inline]
    pub fn parse(&mut self, text: &[u8]) -> Option<IsoTime> {
        let (date, rest) = text.split_first_chunk::<10>()?;
        let [b'T' | b' ', h1, h2, b':', m1, m2, b':', s1, s2, ref rest @ ..] = *rest else { return None };
        let (hour, minute, second) = (pair(h1, h2, 23)?, pair(m1, m2, 59)?, pair(s1, s2, 59)?);
        let midnight = match self.date {
            Some((known, midnight)) if known == *date => midnight,
            _ => self.parse_date(date)?,
        };
        let (mut rest, mut fraction, mut digits) = (rest, 0_u32, 0_u8);
        if let [b'.', after @ ..] = rest {
            rest = after;
            while let [digit @ b'0'..=b'9', after @ ..] = rest
                && digits < 9
            {
                (rest, fraction, digits) = (after, fraction * 10 + u32::from(digit - b'0'), digits + 1);
            }
            (digits > 0).then_some(())?;
        }
        let offset = match *rest {
            [] => None,
            [b'Z'] => Some(0),
            [sign, h1, h2] => Some(offset(sign, pair(h1, h2, 13)?, 0)?),
            [sign, h1, h2, b':', m1, m2] | [sign, h1, h2, m1, m2] => {
                Some(offset(sign, pair(h1, h2, 13)?, pair(m1, m2, 59)?)?)
            }
            _ => return None,
        };
        let fraction_ns = fraction * LAST_PLACE_NS.get(usize::from(digits))?;
        let seconds = midnight + i64::from(hour * 3_600 + minute * 60 + second);
        Some(IsoTime { seconds, fraction_ns, digits, offset })
    }

    #[inline(never)]
    fn parse_date(&mut self, date: &[u8; 10]) -> Option<i64> {
        let [y1, y2, y3, y4, separator @ (b'-' | b'/'), m1, m2, second_separator, d1, d2] = *date else {
            return None;
        };
        let (year, month) = (pair(y1, y2, 99)? * 100 + pair(y3, y4, 99)?, pair(m1, m2, 12)?);
        let day = pair(d1, d2, days_in_month(year, month))?;
        if separator != second_separator || month == 0 || day == 0 {
            return None;
        }
        let midnight = i64::from(days_since_epoch(year, month, day)) * 86_400;
        self.date = Some((*date, midnight));
        Some(midnight)
    }
}

#[inline]
fn pair(tens: u8, ones: u8, max: i32) -> Option<i32> {
    let (tens, ones) = (i32::from(tens.wrapping_sub(b'0')), i32::from(ones.wrapping_sub(b'0')));
    Some(tens * 10 + ones).filter(|value| ones <= 9 && *value <= max)
}

#[inline]
fn offset(sign: u8, hours: i32, minutes: i32) -> Option<i32> {
    let seconds = hours * 3_600 + minutes * 60;
    match sign {
        b'+' => Some(seconds),
        b'-' => Some(-seconds),
        _ => None,
    }
}

const fn days_in_month(year: i32, month: i32) -> i32 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Days from 1970-01-01 in the proleptic Gregorian calendar (Hinnant, "chrono-compatible low-level date algorithms").
const fn days_since_epoch(year: i32, month: i32, day: i32) -> i32 {
    let year = if month <= 2 { year - 1 } else { year };
    let (cycle, years) = (year.div_euclid(400), year.rem_euclid(400));
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    cycle * 146_097 + years * 365 + years / 4 - years / 100 + of_year - 719_468
}

#[cfg(test)]
mod tests {
    use chrono::{NaiveDate, NaiveTime};

    use super::*;

    #[test]
    fn dates_equal_those_of_chrono() {
        let mut parser = IsoParser::default();
        for year in [0, 1, 4, 100, 1900, 1969, 1970, 2000, 2023, 2024, 2100, 9999] {
            for (month, day) in (0..=13).flat_map(|month| (0..=32).map(move |day| (month, day))) {
                let text = format!("{year:04}-{month:02}-{day:02} 00:00:00");
                let expected = NaiveDate::from_ymd_opt(year, month, day)
                    .map(|date| date.and_time(NaiveTime::MIN).and_utc().timestamp());
                assert_eq!(parser.parse(text.as_bytes()).map(|time| time.seconds), expected, "{text}");
            }
        }
    }

    #[test]
    fn only_fixed_positions_are_read() {
        let parse = |text: &str| IsoParser::default().parse(text.as_bytes());
        let time = IsoTime { seconds: 3_723, fraction_ns: 50_000_000, digits: 3, offset: Some(-19_800) };
        assert_eq!(parse("1970/01/01T01:02:03.050-05:30"), Some(time));
        for text in [
            "1970-01/01 00:00:00",
            "1970-01-01 24:00:00",
            "1970-01-01 00:00:00.",
            "1970-01-01 00:00:00.0123456789",
            "197a-01-01 00:00:00",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
