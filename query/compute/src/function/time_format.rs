//! TO_CHAR and TO_TIMESTAMP: times by a format of codes.

use std::sync::Arc;

use arrow::array::{Int64Array, StringArray};
use chrono::{Datelike, Days, NaiveDate, NaiveDateTime, NaiveTime, Timelike};
use model::invariant::Invariant as _;
use model::{Code, DataType, Error, Precision, Result, Zone};

use super::call::{Call, type_error};
use super::cast::ticks;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::vector::text::push_digits;
use super::vector::time::{DAY_S, Runs};
use crate::calendar::{Calendar, local};
use crate::error::to_datafusion;
use crate::expr::{Ty, Typed};

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("to_char", 2..=2, bind_to_char, to_char);
    registry.scalar("to_timestamp", 2..=2, bind_to_timestamp, to_timestamp);
}

/// Code words, longest first where one begins another.
pub(super) const CODES: &[&str] = &[
    "hh24", "hh12", "yyyy", "month", "a.m.", "p.m.", "yyy", "mon", "day", "ddd", "tzh", "am", "pm", "yy",
    "mm", "dd", "dy", "hh", "mi", "ss", "ms", "us", "ns", "y", "d",
];

/// A piece of a format.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Piece {
    /// Index into [`CODES`] by name, and how it was written.
    Code(&'static str, String),
    Text(String),
}

fn pieces(format: &str) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut literal = String::new();
    let mut rest = format;
    while let Some(c) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix('"') {
            rest = push_quoted(quoted, &mut literal);
            continue;
        }
        if let Some(after) = rest.strip_prefix("\\\"") {
            literal.push('"');
            rest = after;
            continue;
        }
        let code =
            CODES.iter().find(|code| rest.get(..code.len()).is_some_and(|t| t.eq_ignore_ascii_case(code)));
        if let Some(code) = code {
            if !literal.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut literal)));
            }
            let (word, after) = rest.split_at(code.len());
            pieces.push(Piece::Code(code, word.to_owned()));
            rest = after;
            continue;
        }
        literal.push(c);
        rest = &rest[c.len_utf8()..];
    }
    if !literal.is_empty() {
        pieces.push(Piece::Text(literal));
    }
    pieces
}

/// Copies text up to the closing quote, and returns what follows it.
pub(super) fn push_quoted<'f>(mut format: &'f str, literal: &mut String) -> &'f str {
    loop {
        let (text, after) = format.split_once('"').unwrap_or((format, ""));
        let Some(text) = text.strip_suffix('\\').filter(|_| text.len() < format.len()) else {
            literal.push_str(text);
            return after;
        };
        literal.push_str(text);
        literal.push('"');
        format = after;
    }
}

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A name in the case of the code: `MONTH`, `Month`, `month`.
fn cased(name: &str, word: &str) -> String {
    let mut letters = word.chars();
    match (letters.next().is_some_and(char::is_uppercase), letters.next().is_some_and(char::is_uppercase)) {
        (true, true) => name.to_uppercase(),
        (true, false) => name.to_owned(),
        (false, _) => name.to_lowercase(),
    }
}

fn bind_to_char(call: &Call<'_>, kernel: &Kernel<Calendar>) -> Result<Typed> {
    let value = call.arg(0)?.clone();
    if !value.ty.is_timestamp() {
        return Err(type_error(call.name));
    }
    let calendar = call.calendar(value.ty.precision);
    let args = vec![ticks(value)?.expr, call.string(1)?.expr.clone()];
    Ok(kernel.call(calendar, Ty::plain(DataType::Varchar(1024)), args))
}

fn to_char(&calendar: &Calendar, args: &Args<'_>) -> Output {
    let Calendar { precision, zone } = calendar;
    if let Some(format) = args.constant_text(1) {
        let pieces = pieces(format);
        let runs = Runs::new(args.integers(0)?, calendar, resolution(&pieces, precision));
        return Ok(Arc::new(runs.map_text(&mut |ticks, text| {
            write_time(text, ticks, precision, zone, &pieces);
            Some(())
        })));
    }
    // The format rarely changes between rows.
    let mut last = ("", Vec::new());
    let texts = args.integers(0)?.iter().zip(args.strings(1)?).map(|(ticks, format)| {
        let (ticks, format, mut text) = (ticks?, format?, String::new());
        if last.0 != format {
            last = (format, pieces(format));
        }
        write_time(&mut text, ticks, precision, zone, &last.1);
        Some(text)
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

/// The period of the wall clock, in ticks, within which a format of either SQL mode gives one text.
pub(super) fn resolution<'p>(pieces: impl IntoIterator<Item = &'p Piece>, precision: Precision) -> i64 {
    let seconds = |piece: &Piece| match piece {
        Piece::Code("ms" | "us" | "ns", _) => 0,
        Piece::Code(code, _) if code.starts_with("ff") => 0,
        Piece::Code("ss" | "ssss" | "sssss", _) => 1,
        Piece::Code("mi", _) => 60,
        Piece::Code("hh24" | "hh12" | "hh" | "am" | "pm" | "a.m." | "p.m.", _) => 3_600,
        _ => DAY_S,
    };
    (pieces.into_iter().map(seconds).min().unwrap_or(DAY_S) * precision.ticks_per_second()).max(1)
}

/// Appends a time, or its ticks if it is outside the calendar.
fn write_time(text: &mut String, ticks: i64, precision: Precision, zone: Zone, pieces: &[Piece]) {
    let Some(time) = local(ticks, precision, zone) else { return text.push_str(&ticks.to_string()) };
    let offset = || zone.offset_at(ticks.div_euclid(precision.ticks_per_second()));
    for piece in pieces {
        match piece {
            Piece::Text(literal) => text.push_str(literal),
            Piece::Code(code, word) => write_code(text, code, word, time, &offset),
        }
    }
}

/// Appends one field of a local time. `word` is the code as it was written, and `offset` gives the zone's in seconds.
pub(super) fn write_code(
    text: &mut String,
    code: &str,
    word: &str,
    t: NaiveDateTime,
    offset: &dyn Fn() -> i32,
) {
    let year = |modulus: i32| t.year().rem_euclid(modulus).cast_unsigned();
    let (number, width) = match code {
        "yyyy" if t.year() >= 0 => (t.year().cast_unsigned(), 4),
        "yyy" => (year(1000), 3),
        "yy" => (year(100), 2),
        "y" => (year(10), 1),
        "mm" => (t.month(), 2),
        "dd" => (t.day(), 2),
        "ddd" => (t.ordinal(), 3),
        "d" => (t.weekday().number_from_sunday(), 1),
        "hh24" => (t.hour(), 2),
        "hh12" | "hh" => (t.hour12().1, 2),
        "mi" => (t.minute(), 2),
        "ss" => (t.second(), 2),
        "ms" => (t.nanosecond() / 1_000_000, 3),
        "us" => (t.nanosecond() / 1_000, 6),
        "ns" => (t.nanosecond(), 9),
        _ => return text.push_str(&other_code(code, word, t, offset)),
    };
    push_digits(text, number.into(), width);
}

/// The fields that are not plain digits.
fn other_code(code: &str, word: &str, t: NaiveDateTime, offset: &dyn Fn() -> i32) -> String {
    let month = MONTHS[t.month0() as usize];
    let day = DAYS[t.weekday().num_days_from_sunday() as usize];
    match code {
        "yyyy" => format!("{:04}", t.year()),
        "month" => format!("{:<9}", cased(month, word)),
        "mon" => cased(&month[..3], word),
        "day" => format!("{:<9}", cased(day, word)),
        "dy" => cased(&day[..3], word),
        "tzh" => format!("{}{:02}", if offset() < 0 { '-' } else { '+' }, offset().abs() / 3_600),
        _ => {
            let [morning, afternoon] = if code.contains('.') { ["a.m.", "p.m."] } else { ["am", "pm"] };
            let half = if t.hour() >= 12 { afternoon } else { morning };
            if word.starts_with(char::is_uppercase) { half.to_uppercase() } else { half.to_owned() }
        }
    }
}

fn bind_to_timestamp(call: &Call<'_>, kernel: &Kernel<Calendar>) -> Result<Typed> {
    let args = vec![call.string(0)?.expr.clone(), call.string(1)?.expr.clone()];
    Ok(kernel.call(call.calendar(call.precision), Ty::of(DataType::Timestamp, call.precision), args))
}

fn to_timestamp(&Calendar { precision, zone }: &Calendar, args: &Args<'_>) -> Output {
    let mut last = ("", Vec::new());
    let ticks = args.strings(0)?.iter().zip(args.strings(1)?).map(|(text, format)| {
        let (text, format) = (text?, format?);
        if last.0 != format {
            last = (format, pieces(format));
        }
        Some(read(text, &last.1, precision, zone))
    });
    args.cast_to_result(&ticks.map(Option::transpose).collect::<Result<Int64Array>>().map_err(to_datafusion)?)
}

/// Fields as they are read; the last of a repeated one wins.
#[derive(Default)]
struct Fields {
    year: i32,
    month: Option<i64>,
    day: Option<i64>,
    hour: i64,
    afternoon: Option<bool>,
    twelve: bool,
    minute: i64,
    second: i64,
    nanos: i64,
    offset_h: Option<i64>,
}

fn wrong() -> Error {
    Error::of(Code::WrongTimestamp)
}

fn read(text: &str, pieces: &[Piece], precision: Precision, zone: Zone) -> Result<i64> {
    let mut fields = Fields::default();
    let mut rest = text;
    for (index, piece) in pieces.iter().enumerate() {
        rest = rest.trim_start();
        let is_before_fraction = matches!(pieces.get(index + 1), Some(Piece::Code("ms" | "us" | "ns", _)));
        let taken = match piece {
            // The sign of an offset does not start a fraction of a second.
            Piece::Text(literal)
                if is_before_fraction && literal.trim() == "." && rest.starts_with(['+', '-']) =>
            {
                None
            }
            Piece::Text(literal) => Some(literal.chars().filter(|c| !c.is_whitespace()).fold(rest, skip)),
            Piece::Code(code, _) => {
                let is_delimited = !matches!(pieces.get(index + 1), Some(Piece::Code(..)));
                read_code(code, rest, is_delimited, &mut fields)?
            }
        };
        // Where the text stops matching, what is missing keeps its default.
        let Some(after) = taken else { break };
        rest = after;
    }
    assemble(&fields, precision, zone)
}

/// As [`read`], for standard SQL. `None` if the text does not match or the day does not exist.
pub(super) fn read_strictly(text: &str, pieces: &[Piece], precision: Precision, zone: Zone) -> Option<i64> {
    let mut fields = Fields { year: 1, ..Fields::default() };
    let mut rest = text.trim();
    for (index, piece) in pieces.iter().enumerate() {
        let next = pieces.get(index + 1);
        rest = match piece {
            // The sign belongs to the offset.
            Piece::Text(_) if matches!(next, Some(Piece::Code("tzh", _))) && rest.starts_with(['+', '-']) => {
                rest
            }
            Piece::Text(literal) => literal.chars().filter(|c| !c.is_whitespace()).fold(rest, skip),
            Piece::Code(code, _) => {
                read_code(code, rest, !matches!(next, Some(Piece::Code(..))), &mut fields).ok()??
            }
        };
        rest = rest.trim_start();
        if rest.is_empty() {
            break;
        }
    }
    let part = |value: Option<i64>| u32::try_from(value.unwrap_or(1)).ok();
    NaiveDate::from_ymd_opt(fields.year, part(fields.month)?, part(fields.day)?)?;
    assemble(&fields, precision, zone).ok()
}

/// A separator in the format skips any one separator. Other text skips any one character, but not a digit of a field.
fn skip(text: &str, expected: char) -> &str {
    let text = text.trim_start();
    let matches = |found: char| {
        found == expected
            || found.is_ascii_punctuation()
            || !(expected.is_ascii_punctuation() || found.is_ascii_digit())
    };
    text.strip_prefix(matches).unwrap_or(text)
}

fn digits(text: &str, most: usize) -> Option<(i64, usize, &str)> {
    let count = text.bytes().take(most).take_while(u8::is_ascii_digit).count();
    let (number, rest) = text.split_at(count);
    Some((number.parse().ok()?, count, rest))
}

fn read_code<'t>(
    code: &str,
    text: &'t str,
    is_delimited: bool,
    fields: &mut Fields,
) -> Result<Option<&'t str>> {
    // The index of the name whose first `length` letters begin the text, and the text after them.
    let prefix = |names: &[&str], length: usize| {
        names.iter().enumerate().find_map(|(index, name)| {
            let name = &name[..length.min(name.len())];
            let (start, rest) = text.split_at_checked(name.len())?;
            start.eq_ignore_ascii_case(name).then_some((index, rest))
        })
    };
    if code == "ddd" {
        return Err(Error::of(Code::TimestampFormat));
    }
    let most = match code {
        "yyyy" => 4,
        "yyy" | "yy" | "y" if is_delimited => 4,
        "yyy" | "ms" => 3,
        "us" => 6,
        "ns" => 9,
        "y" | "d" => 1,
        _ => 2,
    };
    Ok(match code {
        "month" | "mon" => {
            let length = if code == "mon" { 3 } else { 9 };
            let Some((index, rest)) = prefix(&MONTHS, length) else { return Ok(None) };
            fields.month = i64::try_from(index).ok().map(|i| i + 1);
            Some(rest)
        }
        "day" | "dy" => {
            let length = if code == "dy" { 3 } else { 9 };
            prefix(&DAYS, length).map(|(_, rest)| rest)
        }
        "am" | "pm" | "a.m." | "p.m." => {
            let halves = ["a.m.", "p.m.", "am", "pm"];
            let Some((index, rest)) = prefix(&halves, 4) else { return Ok(None) };
            fields.afternoon = Some(index % 2 == 1);
            Some(rest)
        }
        "tzh" => {
            let (sign, unsigned) = match text.strip_prefix('-') {
                Some(rest) => (-1, rest),
                None => (1, text.strip_prefix('+').unwrap_or(text)),
            };
            let Some((hours, _, rest)) = digits(unsigned, 2) else { return Ok(None) };
            fields.offset_h = Some(sign * hours);
            Some(rest)
        }
        _ => {
            let Some((number, count, rest)) = digits(text, most) else { return Ok(None) };
            set(code, number, count, most, fields)?;
            Some(rest)
        }
    })
}

fn set(code: &str, number: i64, count: usize, most: usize, fields: &mut Fields) -> Result<()> {
    // `.5` as milliseconds is 500: a fraction counts from its left.
    let scaled = |unit: i64| (count..most).fold(number * unit, |nanos, _| nanos * 10);
    let year = |year: i64| i32::try_from(year).ok().invariant("a year has at most four digits");
    match code {
        "yyyy" => fields.year = year(number)?,
        "yyy" | "yy" | "y" => {
            let missing = match (code, number) {
                _ if count == 4 => 0,
                ("y", _) if count == 1 => 2020,
                ("y" | "yy", 70..100) => 1900,
                _ => 2000,
            };
            fields.year = year(number + missing)?;
        }
        "mm" => fields.month = Some(number),
        "dd" => fields.day = Some(number),
        "hh24" => fields.hour = number,
        "hh12" | "hh" => {
            fields.hour = number;
            fields.twelve = true;
        }
        "mi" => fields.minute = number,
        "ss" => fields.second = number,
        "ms" => fields.nanos += scaled(1_000_000),
        "us" => fields.nanos += scaled(1_000),
        "ns" => fields.nanos += scaled(1),
        _ => {}
    }
    Ok(())
}

fn assemble(fields: &Fields, precision: Precision, zone: Zone) -> Result<i64> {
    let (month, day) = (fields.month.unwrap_or(1), fields.day.unwrap_or(1));
    let mut hour = fields.hour;
    if fields.twelve {
        if !(1..=12).contains(&hour) {
            return Err(wrong());
        }
        hour %= 12;
    }
    if fields.afternoon == Some(true) && hour < 12 {
        hour += 12;
    }
    let fits = (1..=12).contains(&month)
        && (1..=31).contains(&day)
        && hour <= 23
        && fields.minute <= 59
        && fields.second <= 59;
    if !fits {
        return Err(wrong());
    }
    let time = || {
        let month = u32::try_from(month).ok()?;
        let first = NaiveDate::from_ymd_opt(fields.year, month, 1)?;
        // The 30th of February is the 1st of March, or the 2nd.
        let date = first.checked_add_days(Days::new(u64::try_from(day - 1).ok()?))?;
        let at = |v: i64| u32::try_from(v).ok();
        let time = NaiveTime::from_hms_opt(at(hour)?, at(fields.minute)?, at(fields.second)?)?;
        Some(NaiveDateTime::new(date, time))
    };
    let time = time().ok_or_else(wrong)?;
    let zone = match fields.offset_h {
        Some(hours) => Zone::Fixed(i32::try_from(hours * 3_600).ok().invariant("an offset has two digits")?),
        None => zone,
    };
    let seconds = zone.to_unix_s(time);
    seconds
        .checked_mul(precision.ticks_per_second())
        .and_then(|t| t.checked_add(fields.nanos / precision.ns_per_tick()))
        .ok_or_else(wrong)
}
