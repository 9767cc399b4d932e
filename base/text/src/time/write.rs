//! Writes the fields of a time without allocating. Each format chooses its separators and what it omits.

/// Writes dates. It remembers the last one, which neighbouring rows mostly share.
#[derive(Debug, Default)]
pub struct DateWriter {
    day: Option<i64>,
    text: Vec<u8>,
    is_bc: bool,
}

impl DateWriter {
    /// `YYYY-MM-DD` of the day that is `day` days after 1970-01-01. The year counts within its era, and may be longer.
    #[inline]
    pub fn date(&mut self, day: i64) -> &[u8] {
        if self.day != Some(day) {
            self.set_day(day);
        }
        &self.text
    }

    /// Whether the last date is before the year 1.
    #[inline]
    #[must_use]
    pub const fn is_bc(&self) -> bool {
        self.is_bc
    }

    fn set_day(&mut self, day: i64) {
        let (year, month, day_of_month) = civil_date(day);
        (self.day, self.is_bc) = (Some(day), year < 1);
        let year = if self.is_bc { 1 - year } else { year };
        self.text.resize(year.max(1_000).ilog10() as usize + 1, 0);
        fill(&mut self.text, year);
        let ([m0, m1], [d0, d1]) = (pair(month), pair(day_of_month));
        self.text.extend_from_slice(&[b'-', m0, m1, b'-', d0, d1]);
    }
}

/// `HH:MM:SS` of the seconds since midnight.
#[inline]
#[must_use]
pub fn clock(seconds: i64) -> [u8; 8] {
    let [[h0, h1], [m0, m1], [s0, s1]] = [pair(seconds / 3_600), pair(seconds / 60 % 60), pair(seconds % 60)];
    [h0, h1, b':', m0, m1, b':', s0, s1]
}

/// A point, and the last `BYTES - 1` digits of `value`.
#[inline]
#[must_use]
pub fn fraction<const BYTES: usize>(value: i64) -> [u8; BYTES] {
    let mut text = [b'.'; BYTES];
    fill(&mut text[1..], value);
    text
}

/// `+HH:MM:SS` or `-HH:MM:SS` of the seconds east of UTC.
#[inline]
#[must_use]
pub fn offset(seconds: i32) -> [u8; 9] {
    let mut text = [if seconds < 0 { b'-' } else { b'+' }; 9];
    text[1..].copy_from_slice(&clock(seconds.unsigned_abs().into()));
    text
}

/// The year, month and day that are `days` after 1970-01-01. The year 0 is 1 BC.
#[inline]
pub(crate) const fn civil_date(days: i64) -> (i64, i64, i64) {
    // Counts in cycles of 400 years that begin in March, so that a leap day ends its year.
    let days = days + 719_468;
    let (cycle, of_cycle) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let years = (of_cycle - of_cycle / 1_460 + of_cycle / 36_524 - of_cycle / 146_096) / 365;
    let of_year = of_cycle - (365 * years + years / 4 - years / 100);
    let from_march = (5 * of_year + 2) / 153;
    let (year, day) = (400 * cycle + years, of_year - (153 * from_march + 2) / 5 + 1);
    if from_march < 10 { (year, from_march + 3, day) } else { (year + 1, from_march - 9, day) }
}

/// Writes the last decimal digits of `value`, with leading zeros.
#[inline]
pub(crate) fn fill(digits: &mut [u8], mut value: i64) {
    let (odd, pairs) = digits.as_rchunks_mut::<2>();
    for two in pairs.iter_mut().rev() {
        *two = pair(value);
        value /= 100;
    }
    if let [first] = odd {
        *first = pair(value)[1];
    }
}

/// The last two digits of a number.
#[inline]
const fn pair(number: i64) -> [u8; 2] {
    let number = (number.unsigned_abs() % 100) as u8;
    [b'0' + number / 10, b'0' + number % 10]
}

#[cfg(test)]
mod tests {
    use chrono::{DateTime, Datelike as _};

    use super::*;

    #[test]
    fn dates_equal_those_of_chrono() {
        let mut writer = DateWriter::default();
        // Every day from 1999 to 2004 and around the year 1, and some of 200,000 years.
        for day in (10_592..12_784).chain(-719_600..-719_000).chain((-36_000_000..36_000_000).step_by(9_973))
        {
            let date = DateTime::from_timestamp(day * 86_400, 0).unwrap();
            let (is_ad, year) = date.year_ce();
            let expected = format!("{year:04}-{:02}-{:02}", date.month(), date.day());
            assert_eq!(str::from_utf8(writer.date(day)).unwrap(), expected);
            assert_eq!(writer.is_bc(), !is_ad, "{expected}");
        }
    }

    #[test]
    fn fields_have_leading_zeros() {
        assert_eq!([&clock(3_723), &clock(86_400)], [b"01:02:03", b"24:00:00"]);
        assert_eq!(&fraction::<7>(12_030), b".012030");
        assert_eq!(&fraction::<10>(123_456_789), b".123456789");
        assert_eq!([&offset(0), &offset(-12_652)], [b"+00:00:00", b"-03:30:52"]);
    }
}
