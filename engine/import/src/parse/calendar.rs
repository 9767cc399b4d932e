//! Dates and times in the usual notations, parsed without a format.
//!
//! A cell is scanned once. Whether `01/02/2026` is day first is left open, because only the whole column can tell.

use chrono::{Month, NaiveDate, NaiveTime, Weekday};
use model::Zone;

use super::clock_range::ClockRange;
use super::local_time::WallTime;
use super::month;

/// The order of the fields of a numeric date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DateOrder {
    #[default]
    Ymd,
    Dmy,
    Mdy,
}

impl DateOrder {
    pub const ALL: [Self; 3] = [Self::Ymd, Self::Dmy, Self::Mdy];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ymd => "ymd",
            Self::Dmy => "dmy",
            Self::Mdy => "mdy",
        }
    }
}

/// A date with an optional time of day and offset.
#[derive(Clone, Copy, Debug)]
pub struct Calendar {
    date: Date,
    /// Counted from midnight.
    clock: WallTime,
}

#[derive(Clone, Copy, Debug)]
enum Date {
    Known(NaiveDate),
    Unordered([Field; 3]),
}

#[derive(Clone, Copy, Debug)]
struct Field {
    value: u32,
    digits: usize,
}

impl Calendar {
    /// A period is read as its start.
    pub fn parse(text: &str) -> Option<Self> {
        Self::instant(text).or_else(|| Self::instant(period_start(text)?))
    }

    fn instant(text: &str) -> Option<Self> {
        if !(6..=80).contains(&text.len()) {
            return None;
        }
        let mut scanner = Scanner(text.as_bytes());
        let date = scanner.attempt(Scanner::numeric_date).or_else(|| scanner.attempt(Scanner::named_date));
        let Some(date) = date else {
            return scanner
                .attempt(Scanner::basic)
                .or_else(|| scanner.attempt(Scanner::spaced))
                .or_else(|| scanner.ctime());
        };
        let mut clock = WallTime::default();
        // Without seconds, `2026-01-25-08:00` has an offset.
        if let [b'-', _, _, b':', _, _, b':', ..] = scanner.0 {
            scanner.take(b"-");
            clock = scanner.clock()?;
        }
        // A spreadsheet's date column may show midnight, before the time column that was joined to it.
        while clock.seconds == 0
            && let Some(next) = scanner.attempt(|s| s.skip(b" Tt,_:@").then(|| s.clock())?)
        {
            clock = next;
        }
        if clock.seconds == 0
            && let Some(dotted) = scanner.attempt(Scanner::dotted_clock)
        {
            clock = dotted;
        }
        clock.offset = scanner.offset()?;
        Some(Self { date, clock })
    }

    /// Whether the result of [`Self::read`] depends on the order.
    pub fn needs_order(&self) -> bool {
        matches!(self.date, Date::Unordered(_))
    }

    /// The time, if the date is valid in this order.
    pub fn read(&self, order: DateOrder) -> Option<WallTime> {
        let date = match (self.date, order) {
            (Date::Known(date), _) => date,
            (Date::Unordered([y, m, d]), DateOrder::Ymd)
            | (Date::Unordered([d, m, y]), DateOrder::Dmy)
            | (Date::Unordered([m, d, y]), DateOrder::Mdy) => date(y, m.value, d)?,
        };
        let midnight = date.and_time(NaiveTime::MIN).and_utc().timestamp();
        Some(WallTime { seconds: midnight + self.clock.seconds, ..self.clock })
    }
}

fn date(year: Field, month: u32, day: Field) -> Option<NaiveDate> {
    let year = match (year.digits, year.value) {
        (4, year) => year,
        (2, year @ ..70) => 2000 + year,
        (2, year) => 1900 + year,
        _ => return None,
    };
    NaiveDate::from_ymd_opt(year.try_into().ok()?, month, day.value)
}

/// The start of `25.01.2026 08:00 - 25.01.2026 09:00` or `2026-01-25 08:00 to 09:00`.
pub fn period_start(text: &str) -> Option<&str> {
    if !(19..=80).contains(&text.len()) || !text.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let (start, end) = [" - ", " \u{2013} ", " to ", "\u{a0}to ", " bis "]
        .into_iter()
        .find_map(|word| text.split_once(word))?;
    // In `25.01.2026 - 08:00`, the dash stands between a date and its time.
    let is_end = if is_time_of_day(end) { start.contains(':') } else { Calendar::instant(end).is_some() };
    // A zone that only the end has would be lost. But ENTSO-E labels only the times in a clock change, as in `02:00 (CEST)`.
    let has_zone = |text: &str| {
        let mut scanner = Scanner(text.as_bytes());
        Calendar::instant(text).map_or_else(
            || scanner.clock().is_some() && !scanner.0.is_empty(),
            |time| time.clock.offset.is_some(),
        )
    };
    (is_end
        && (has_zone(start)
            || !has_zone(end)
            || ["(CET)", "(CEST)"].iter().any(|label| end.ends_with(label))))
    .then_some(start)
}

/// The first two fields of a cell that starts like `25.01.20`.
pub fn dotted_fields(text: &str) -> Option<(u32, u32)> {
    let mut scanner = Scanner(text.as_bytes());
    let mut field = || scanner.field(2).filter(|_| scanner.take(b".")).map(|field| field.value);
    Some((field()?, field()?))
}

/// For a cell that starts like `26.01.25 `, roughly the days since 2000 if the year comes first.
pub fn year_first_days(text: &str) -> Option<u32> {
    let [_, _, b'.', _, _, b'.', _, _, b' ', ..] = text.as_bytes() else { return None };
    let mut scanner = Scanner(text.as_bytes());
    let mut field = || scanner.field(2).filter(|_| scanner.skip(b". ")).map(|field| field.value);
    Some(field()? * 372 + field()? * 31 + field()?)
}

/// Whether `text` is a time of day without a date.
pub fn is_time_of_day(text: &str) -> bool {
    let mut scanner = Scanner(text.as_bytes());
    // Without a date, `01.00.00` may be a version.
    scanner.clock().is_some() && text.contains(':') && scanner.offset().is_some()
}

/// Reads `YYYYMMDD[HH[MM[SS[mmm]]]]` or `YYYY-MM` in the years 1900 to 2099.
pub fn compact(text: &str) -> Option<WallTime> {
    if let [_, _, _, _, b'-', _, _] = text.as_bytes() {
        return compact(&(text.replace('-', "") + "01"));
    }
    if !matches!(text.as_bytes(), [b'1', b'9', ..] | [b'2', b'0', ..])
        || !matches!(text.len(), 8 | 10 | 12 | 14 | 17)
    {
        return None;
    }
    let mut scanner = Scanner(text.as_bytes());
    let (date, mut clock) = (scanner.basic_date()?, scanner.basic_clock()?);
    scanner.fraction(&mut clock);
    Calendar { date, clock }.read(DateOrder::Ymd).filter(|_| scanner.0.is_empty())
}

/// The first day of `March 2026`, `Mär-2026` or `03/2026`.
pub fn month_start(text: &str) -> Option<WallTime> {
    let (name, year) = text.split_once([' ', '-', '/'])?;
    let name = name.trim_end_matches(['.', ',']);
    // `1/2026` may be a quarter.
    let numeric = name.parse::<u32>().ok().filter(|_| name.len() == 2);
    let english = || name.parse::<Month>().ok().map(|month| month.number_from_month());
    let number = numeric.or_else(english).or_else(|| month::number(name))?;
    (year.len() == 4).then(|| compact(&format!("{year}{number:02}01")))?
}

/// A time that ends in `a`, `p`, `a.m.` or `p. m.`, with the `am` or `pm` that `%p` reads.
pub fn with_plain_meridiem(text: &str) -> Option<String> {
    let head = text.strip_suffix("m.").map_or(text, |head| head.trim_end().trim_end_matches('.'));
    let clock = head.strip_suffix(['a', 'p'])?;
    clock.trim_end().ends_with(|c: char| c.is_ascii_digit()).then(|| format!("{head}m"))
}

/// The `--time-format` that reads the numeric date and time `text` in `order`.
pub fn pattern(text: &str, order: DateOrder) -> String {
    let hours = ClockRange::parse(text).filter(|range| !range.minutes.is_empty()).map(|range| range.start);
    let text = period_start(text).or(hours).unwrap_or(text);
    let plain = with_plain_meridiem(text);
    let text = plain.as_deref().unwrap_or(text);
    let is_short = text.split(|c: char| !c.is_ascii_digit()).take(3).all(|field| field.len() <= 2);
    let year = if is_short { "%y" } else { "%Y" };
    let date = match order {
        DateOrder::Ymd => [year, "%m", "%d"],
        DateOrder::Dmy => ["%d", "%m", year],
        DateOrder::Mdy => ["%m", "%d", year],
    };
    let meridiem = ["AM", "PM", "am", "pm"].into_iter().find(|word| text.contains(word));
    let fields = date.into_iter().chain([if meridiem.is_some() { "%I" } else { "%H" }, "%M", "%S", "%3f"]);
    let (mut pattern, mut rest) = (String::new(), text);
    for (at, field) in fields.enumerate() {
        let Some(start) = rest.find(|c: char| c.is_ascii_digit()) else { break };
        let (literal, digits) = rest.split_at(start);
        if let Some(literal) = literal.strip_suffix(['+', '-']).filter(|_| at > 3) {
            pattern.extend([literal, "%z"]);
            rest = "";
            break;
        }
        pattern.extend([literal, field]);
        rest = digits.trim_start_matches(|c: char| c.is_ascii_digit());
    }
    pattern.push_str(if rest == "Z" || rest.contains(['+', '-']) { "%#z" } else { rest });
    let pattern = pattern.replace(".%3f", "%.f");
    meridiem.map_or_else(|| pattern.clone(), |word| pattern.replace(word, "%p"))
}

/// The unread rest of a cell.
#[derive(Clone, Copy)]
struct Scanner<'a>(&'a [u8]);

impl<'a> Scanner<'a> {
    /// `2026-01-25`, `25.01.2026`, `1/25/26`, `2026年1月25日`
    fn numeric_date(&mut self) -> Option<Date> {
        let first = self.field(4)?;
        let [separator @ (b'-' | b'/' | b'.' | b':'), rest @ ..] = self.0 else {
            let month = self.take("年".as_bytes()).then(|| self.field(2))??;
            let day = self.take("月".as_bytes()).then(|| self.field(2))??;
            return self.take("日".as_bytes()).then(|| date(first, month.value, day).map(Date::Known))?;
        };
        self.0 = rest;
        let is_spaced = *separator == b'.' && self.take(b" ");
        let second = self.field(2)?;
        let third =
            (self.take(&[*separator]) && (!is_spaced || self.take(b" "))).then(|| self.field(4))??;
        match separator {
            _ if first.digits == 4 => date(first, second.value, third).map(Date::Known),
            b':' => None,
            // `1.2.10` is a version.
            b'.' if first.digits + second.digits + third.digits < 6 && self.0.is_empty() => None,
            b'.' => date(third, second.value, first).map(Date::Known),
            _ => Some(Date::Unordered([first, second, third])),
        }
    }

    /// `25 Jan 2026`, `25-Jan-26`, `2026-Jan-25`, `Sunday, January 25th, 2026`
    fn named_date(&mut self) -> Option<Date> {
        self.attempt(Self::name::<Weekday>);
        let before = self.day_or_year();
        let english = self.attempt(Self::name::<Month>).map(|month| month.number_from_month());
        let month = english.or_else(|| before.and_then(|_| self.local_month()))?;
        let (first, last) = (before.or_else(|| self.day_or_year())?, self.field(4)?);
        if last.digits < 4 && self.0.starts_with(b":") {
            // Syslog's `Jan 25 08:00:00` has an hour here, and no year.
            return None;
        }
        let (year, day) = if first.digits == 4 { (first, last) } else { (last, first) };
        date(year, month, day).map(Date::Known)
    }

    fn local_month(&mut self) -> Option<u32> {
        let letters = self.0.iter().take_while(|b| b.is_ascii_alphabetic() || !b.is_ascii()).count();
        let (word, rest) = self.0.split_at(letters);
        self.0 = rest;
        self.skip(b" ,.-/");
        month::number(std::str::from_utf8(word).ok()?)
    }

    /// `2026 1 25 8 30`, `2026 1 25 08:30`: columns that were joined
    fn spaced(&mut self) -> Option<Calendar> {
        let next = |s: &mut Self| s.take(b" ").then(|| s.field(2))?;
        let year = self.field(4).filter(|year| (1900..2100).contains(&year.value))?;
        let date = Date::Known(date(year, next(self)?.value, next(self)?)?);
        let clock = self.attempt(|s| s.take(b" ").then(|| s.clock())?).or_else(|| {
            let mut part = || self.attempt(next).map_or(0, |field| field.value);
            Some(WallTime { seconds: second_of_day(part(), part(), part())?, ..WallTime::default() })
        })?;
        self.0.is_empty().then_some(Calendar { date, clock })
    }

    fn day_or_year(&mut self) -> Option<Field> {
        let field = self.field(4)?;
        self.attempt(|s| matches!(s.word(), "st" | "nd" | "rd" | "th").then_some(()));
        self.skip(b" ,.-/");
        Some(field)
    }

    /// `Sun Jan 25 08:00:00 2026`, optionally with a zone before the year
    fn ctime(&mut self) -> Option<Calendar> {
        self.attempt(Self::name::<Weekday>);
        let (month, day) = (self.name::<Month>()?.number_from_month(), self.day_or_year()?);
        let mut clock = self.clock()?;
        let (zone, year) = self.0.split_last_chunk::<4>()?;
        clock.offset = Scanner(zone.trim_ascii()).offset()?;
        Some(Calendar { date: Date::Known(date(Scanner(year).field(4)?, month, day)?), clock })
    }

    /// `20260125T080000Z`, `20260125 08:00`
    fn basic(&mut self) -> Option<Calendar> {
        let date = self.basic_date()?;
        self.skip(b"T _").then_some(())?;
        let mut clock = self.attempt(Self::clock).or_else(|| self.basic_clock())?;
        if self.take(b".") {
            self.fraction(&mut clock)?;
        }
        clock.offset = self.offset()?;
        Some(Calendar { date, clock })
    }

    fn basic_date(&mut self) -> Option<Date> {
        let (year, month, day) = (self.field(4)?, self.field(2)?, self.field(2)?);
        date(year, month.value, day).filter(|_| day.digits == 2).map(Date::Known)
    }

    fn basic_clock(&mut self) -> Option<WallTime> {
        let mut pair = || self.field(2).map_or(Some(0), |field| (field.digits == 2).then_some(field.value));
        Some(WallTime { seconds: second_of_day(pair()?, pair()?, pair()?)?, ..WallTime::default() })
    }

    /// `8:00`, `08:00:00.25`, `8:00 PM`, `8:00p`, `8.00 PM`, `08.00.00`, `08-00-00`
    fn clock(&mut self) -> Option<WallTime> {
        let mut hour = self.field(2)?.value;
        let separator = [b":", b".", b"-"].into_iter().find(|separator| self.take(*separator))?;
        let minute = self.field(2)?.value;
        let (mut clock, mut second) = (WallTime::default(), 0);
        if let Some(field) = self.attempt(|s| s.take(separator).then(|| s.field(2))?) {
            second = field.value;
            if let [b'.' | b',', rest @ ..] = self.0 {
                self.0 = rest;
                self.fraction(&mut clock)?;
            }
        } else if separator != b":" && (separator != b"." || Scanner(self.0).meridiem().is_none()) {
            // `8.50` may be decimal hours, and `08-09` a range.
            return None;
        }
        if !matches!(self.0, [] | [b'Z'])
            && let Some(half) = self.attempt(Self::meridiem)
        {
            hour = (hour <= 12).then_some(hour % 12 + half)?;
        }
        Some(WallTime { seconds: second_of_day(hour, minute, second)?, ..clock })
    }

    /// ` 08.30` at the end of a cell, as in Denmark and Finland
    fn dotted_clock(&mut self) -> Option<WallTime> {
        let [b' ', _, _, b'.', _, _] = self.0 else { return None };
        let mut field = |before: &[u8]| self.take(before).then(|| self.field(2))?.map(|field| field.value);
        Some(WallTime { seconds: second_of_day(field(b" ")?, field(b".")?, 0)?, ..WallTime::default() })
    }

    fn meridiem(&mut self) -> Option<u32> {
        self.skip(" :\u{a0}\u{202f}".as_bytes());
        match self.word() {
            "AM" | "am" => Some(0),
            "PM" | "pm" => Some(12),
            half @ ("a" | "p") => (self.0.is_empty()
                || (self.skip(". \u{a0}\u{202f}".as_bytes()) && self.take(b"m.")))
            .then_some(if half == "a" { 0 } else { 12 }),
            _ => None,
        }
    }

    fn fraction(&mut self, clock: &mut WallTime) -> Option<()> {
        let field = self.field(9)?;
        clock.digits = field.digits.try_into().ok()?;
        clock.fraction_ns = field.value * 10_u32.pow(9 - u32::from(clock.digits));
        while let Some(excess) = self.field(9) {
            clock.digits += u8::from(excess.value > 0);
        }
        Some(())
    }

    /// Reads all the rest as an offset. `Some(None)` if nothing is left.
    fn offset(&mut self) -> Option<Option<i32>> {
        if self.0.is_empty() {
            return Some(None);
        }
        self.skip(b" ");
        if let [b'(', name @ .., b')'] = self.0 {
            return abbreviation_hours(std::str::from_utf8(name).ok()?).map(|hours| Some(hours * 3_600));
        }
        let name = self.word();
        if self.0.is_empty() {
            return abbreviation_hours(name).map(|hours| Some(hours * 3_600));
        }
        // Go, Java and JavaScript name the zone after the offset.
        let offset = std::str::from_utf8(self.0).ok()?.split([' ', '[']).next()?;
        let seconds = offset.starts_with(['+', '-']).then(|| Zone::parse(offset))??.offset_at(0);
        // `CEST+0200` says the same twice.
        let agrees = || abbreviation_hours(name).is_some_and(|hours| hours * 3_600 == seconds);
        (matches!(name, "" | "UTC" | "GMT") || agrees()).then_some(Some(seconds))
    }

    /// Runs `read`, and consumes nothing if it fails.
    fn attempt<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let mut copy = *self;
        let found = read(&mut copy)?;
        *self = copy;
        Some(found)
    }

    fn field(&mut self, digits_max: usize) -> Option<Field> {
        let mut field = Field { value: 0, digits: 0 };
        while field.digits < digits_max
            && let [digit @ b'0'..=b'9', rest @ ..] = self.0
        {
            field = Field { value: field.value * 10 + u32::from(digit - b'0'), digits: field.digits + 1 };
            self.0 = rest;
        }
        (field.digits > 0).then_some(field)
    }

    fn word(&mut self) -> &'a str {
        let (word, rest) = self.0.split_at(self.0.iter().take_while(|b| b.is_ascii_alphabetic()).count());
        self.0 = rest;
        std::str::from_utf8(word).unwrap_or_default()
    }

    /// The English name of a month or weekday, and the punctuation after it.
    fn name<T: std::str::FromStr>(&mut self) -> Option<T> {
        let word = self.word();
        self.skip(b" ,.-/");
        if word == "Sept" { "Sep" } else { word }.parse().ok()
    }

    fn take(&mut self, prefix: &[u8]) -> bool {
        self.0.strip_prefix(prefix).map(|rest| self.0 = rest).is_some()
    }

    /// Skips any of `bytes`; returns whether there were some.
    fn skip(&mut self, bytes: &[u8]) -> bool {
        let before = self.0.len();
        while let [byte, rest @ ..] = self.0
            && bytes.contains(byte)
        {
            self.0 = rest;
        }
        self.0.len() < before
    }
}

/// Meters write the end of a day as 24:00.
fn second_of_day(hour: u32, minute: u32, second: u32) -> Option<i64> {
    let seconds = hour * 3_600 + minute * 60 + second;
    (minute < 60 && second < 60 && seconds <= 86_400).then_some(seconds.into())
}

/// Abbreviations in common use for several zones, such as CST, IST and BST, are left out.
pub fn abbreviation_hours(name: &str) -> Option<i32> {
    Some(match name {
        "Z" | "z" | "UTC" | "utc" | "GMT" | "WET" => 0,
        "CET" | "WEST" => 1,
        "CEST" | "EET" => 2,
        "EEST" => 3,
        "JST" | "KST" => 9,
        "EDT" => -4,
        "EST" => -5,
        "MDT" => -6,
        "MST" | "PDT" => -7,
        "PST" => -8,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::time_format::TimeFormat;
    use super::*;

    #[test]
    fn text_that_only_resembles_a_time_is_rejected() {
        for text in [
            "2026-02-30",
            "2026-01-25 25:00",
            "2026-01-25 08:00 CST",
            "2026-01-25 13:00 PM",
            "1.2.10",
            "10.10.10.10",
            "Jan 25 08:00:00",
            "2026-01-25 08:00:00.",
            "20260125",
            "March 2026",
            "20260125 800",
            "2026-01-25 08:00:",
            "2026-01-25 08:00 CET+0200",
            "25.01.2026 - 08:00:00",
            "2026-01-25 08:00 - 09:00 UTC",
            "2026-01-25 08:00 - door open",
        ] {
            assert!(Calendar::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn suggested_patterns_read_their_example() {
        for text in [
            "01/02/2026",
            "1-2-26 8:05 PM",
            "1/2/26 4:05p",
            "1/2/26 12:05 a.m.",
            "01/02/2026 08:05:07.250 +0100",
            "01/02/2026 08:05-05:00",
        ] {
            for order in [DateOrder::Dmy, DateOrder::Mdy] {
                let expected = Calendar::parse(text).unwrap().read(order).unwrap();
                let read = pattern(text, order).parse::<TimeFormat>().unwrap().parse(text);
                assert_eq!(read, Some(WallTime { digits: 3, ..expected }), "{}", pattern(text, order));
            }
        }
    }
}
