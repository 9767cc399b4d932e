//! Times such as `2026-01-25 08:00:00.5`, whose fields are at fixed positions.

use super::calendar::{Calendar, DateOrder};
use super::digits::POWERS_OF_TEN;
use super::local_time::WallTime;

/// Reads a subset of what [`Calendar`] reads, with the same result. It parses a date only when it changes.
#[derive(Debug, Default)]
pub struct IsoParser {
    /// The last date, and its midnight in seconds.
    date: Option<([u8; 10], i64)>,
}

impl IsoParser {
    #[inline]
    pub fn parse(&mut self, text: &[u8]) -> Option<WallTime> {
        let (date, rest) = text.split_first_chunk::<10>()?;
        let [b'T' | b' ', h1, h2, b':', m1, m2, b':', s1, s2, ref rest @ ..] = *rest else { return None };
        let (hour, minute, second) = (pair(h1, h2, 23)?, pair(m1, m2, 59)?, pair(s1, s2, 59)?);
        let midnight = match self.date {
            Some((known, midnight)) if known == *date => midnight,
            _ => self.parse_date(date)?,
        };
        let (mut rest, mut fraction, mut digits) = (rest, 0, 0_u8);
        if let [b'.', after @ ..] = rest {
            rest = after;
            while let [digit @ b'0'..=b'9', after @ ..] = rest
                && digits < 9
            {
                (rest, fraction, digits) = (after, fraction * 10 + u64::from(digit - b'0'), digits + 1);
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
        let fraction_ns = (fraction * POWERS_OF_TEN.get(usize::from(9 - digits))?).try_into().ok()?;
        let seconds = midnight + i64::from(hour * 3_600 + minute * 60 + second);
        Some(WallTime { seconds, fraction_ns, digits, offset })
    }

    #[inline(never)]
    fn parse_date(&mut self, date: &[u8; 10]) -> Option<i64> {
        let [y1, y2, y3, y4, b'-' | b'/', m1, m2, b'-' | b'/', d1, d2] = *date else { return None };
        [y1, y2, y3, y4, m1, m2, d1, d2].iter().all(u8::is_ascii_digit).then_some(())?;
        let midnight = Calendar::parse(std::str::from_utf8(date).ok()?)?.read(DateOrder::Ymd)?.seconds;
        self.date = Some((*date, midnight));
        Some(midnight)
    }
}

#[inline]
fn pair(tens: u8, ones: u8, max: i32) -> Option<i32> {
    let (tens, ones) = (i32::from(tens.wrapping_sub(b'0')), i32::from(ones.wrapping_sub(b'0')));
    Some(tens * 10 + ones).filter(|value| ones <= 9 && *value <= max)
}

fn offset(sign: u8, hours: i32, minutes: i32) -> Option<i32> {
    let seconds = hours * 3_600 + minutes * 60;
    match sign {
        b'+' => Some(seconds),
        b'-' => Some(-seconds),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;

    #[test]
    fn agrees_with_the_general_parser() {
        let (mut random, mut parser) = (StdRng::seed_from_u64(1), IsoParser::default());
        for valid in [
            "2026-01-25 08:00:00",
            "2024-02-29T00:00:00Z",
            "1969/12/31 23:59:59.123456789+05:30",
            "2026-01-25 00:00:00-08",
            "2026-01-25T00:00:00.5-0800",
        ] {
            assert!(parser.parse(valid.as_bytes()).is_some(), "{valid}");
            for _ in 0..5_000 {
                let mut text = valid.as_bytes().to_vec();
                for _ in 0..random.random_range(0..3) {
                    text[random.random_range(0..valid.len())] =
                        *b"01234569-/:.,+ TZa".choose(&mut random).unwrap();
                }
                text.truncate(random.random_range(18..50));
                let text = String::from_utf8(text).unwrap();
                if let Some(time) = parser.parse(text.as_bytes()) {
                    let general = Calendar::parse(&text).filter(|calendar| !calendar.needs_order());
                    assert_eq!(
                        Some(time),
                        general.and_then(|calendar| calendar.read(DateOrder::Ymd)),
                        "{text}"
                    );
                }
            }
        }
    }
}
