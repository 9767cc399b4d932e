//! Reads intervals in PostgreSQL's input formats.

use arrow::datatypes::IntervalMonthDayNano;
use model::{Code, DecimalText, Error, Result};

use super::time::{DAY_NS, SECOND_NS};

/// Amounts are fixed-point numbers with this many digits after the point.
const DIGITS: u8 = 18;
const ONE: i128 = 10_i128.pow(DIGITS as u32);
const MINUTE_NS: i128 = 60 * SECOND_NS;
const HOUR_NS: i128 = 60 * MINUTE_NS;

#[derive(Clone, Copy)]
enum Unit {
    Months(i128),
    Days(i128),
    Nanos(i128),
}

const UNITS: &[(&str, Unit)] = &[
    ("ns nsec nsecs nsecond nseconds nanosecond nanoseconds", Unit::Nanos(1)),
    ("us usec usecs usecond useconds microsecond microseconds", Unit::Nanos(1_000)),
    ("ms msec msecs msecond mseconds millisecond milliseconds", Unit::Nanos(1_000_000)),
    ("s sec secs second seconds", Unit::Nanos(SECOND_NS)),
    ("m min mins minute minutes", Unit::Nanos(MINUTE_NS)),
    ("h hr hrs hour hours", Unit::Nanos(HOUR_NS)),
    ("d day days", Unit::Days(1)),
    ("w week weeks", Unit::Days(7)),
    ("mon mons month months", Unit::Months(1)),
    ("y yr yrs year years", Unit::Months(12)),
    ("dec decs decade decades", Unit::Months(120)),
    ("c cent century centuries", Unit::Months(1_200)),
    ("mil mils millennium millennia", Unit::Months(12_000)),
];

/// Reads `1 day 02:30:00`, `1h30m`, `2 weeks ago`, `P1DT2H` and the like.
///
/// `field` is the unit after a literal, as in `INTERVAL '90' MINUTE`. A bare number counts it, and smaller units are
/// dropped.
///
/// # Errors
/// [`Code::WrongValueType`] for other text, and for an interval that is too long.
pub fn parse_interval(text: &str, field: Option<&str>) -> Result<IntervalMonthDayNano> {
    read(&text.trim().to_ascii_lowercase(), field.unwrap_or("second")).ok_or_else(|| {
        Error::with(Code::WrongValueType, format_args!("'{text}' is not a valid interval"))
            .hint("write numbers with units, such as '1 day 2 hours', '1h30m' or '02:30:00'")
    })
}

fn read(text: &str, field: &str) -> Option<IntervalMonthDayNano> {
    let field = unit(&field.to_ascii_lowercase())?;
    let (text, sign) = text.strip_suffix("ago").map_or((text, 1), |rest| (rest, -1));
    let mut sum = match text.strip_prefix('p') {
        Some(parts) => iso_8601(parts)?,
        None => words(text.trim_start_matches('@'), field)?,
    };
    match field {
        Unit::Months(months) => sum = Sum { months: sum.months - sum.months % months, ..Sum::default() },
        Unit::Days(1) => sum.nanos = 0,
        Unit::Nanos(nanos @ MINUTE_NS..) => sum.nanos -= sum.nanos % nanos,
        _ => {}
    }
    Some(IntervalMonthDayNano::new(
        (sign * sum.months).try_into().ok()?,
        (sign * sum.days).try_into().ok()?,
        (sign * sum.nanos).try_into().ok()?,
    ))
}

fn unit(word: &str) -> Option<Unit> {
    UNITS.iter().find(|(names, _)| names.split(' ').any(|name| name == word)).map(|(_, unit)| *unit)
}

fn amount(number: &str) -> Option<i128> {
    Some(DecimalText::parse(number)?.truncate(DIGITS)?.unscaled)
}

/// Removes the leading characters that pass `test`, and the separators after them.
fn take<'t>(text: &mut &'t str, test: fn(char) -> bool) -> &'t str {
    let (taken, rest) = text.split_at(text.find(|c| !test(c)).unwrap_or(text.len()));
    *text = rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
    taken
}

fn words(text: &str, field: Unit) -> Option<Sum> {
    let (mut rest, mut sum) = (text.trim(), Sum::default());
    loop {
        let sign = match take(&mut rest, |c| matches!(c, '+' | '-')) {
            "" | "+" => 1,
            "-" => -1,
            _ => return None,
        };
        let number = take(&mut rest, |c| matches!(c, '0'..='9' | '.' | ':' | '-'));
        let word = take(&mut rest, |c| c.is_ascii_alphabetic());
        match (word, number.split_once('-')) {
            ("", Some((years, months))) => {
                let months = months.parse::<u8>().ok().filter(|months| *months < 12)?;
                sum.months += sign * (i128::from(years.parse::<u32>().ok()?) * 12 + i128::from(months));
            }
            ("", None) if number.contains(':') => sum.nanos += sign * clock(number)?,
            ("", None) if rest.is_empty() => sum.add(sign * amount(number)?, field)?,
            ("", None) if rest.split(' ').next()?.contains(':') => {
                sum.add(sign * amount(number)?, Unit::Days(1))?
            }
            _ => sum.add(sign * amount(number)?, unit(word)?)?,
        }
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

/// The nanoseconds of `H:MM`, `H:MM:SS[.F]` or `M:SS.F`.
fn clock(text: &str) -> Option<i128> {
    let (hours, minutes, seconds) = match text.splitn(3, ':').collect::<Vec<_>>()[..] {
        [minutes, seconds] if seconds.contains('.') => ("0", minutes, seconds),
        [hours, minutes] => (hours, minutes, "0"),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
    let seconds = amount(seconds).filter(|seconds| *seconds < 61 * ONE)?;
    let hours = i128::from(hours.parse::<u32>().ok()?);
    Some(hours * HOUR_NS + i128::from(minutes) * MINUTE_NS + rounded(seconds * SECOND_NS))
}

/// What follows the `P`.
fn iso_8601(mut rest: &str) -> Option<Sum> {
    let (mut sum, mut is_time) = (Sum::default(), false);
    loop {
        if let Some(time) = rest.strip_prefix('t') {
            (rest, is_time) = (time, true);
        }
        let number = amount(take(&mut rest, |c| matches!(c, '0'..='9' | '.' | '-')))?;
        let (letter, after) = rest.split_at_checked(1)?;
        sum.add(number, unit(if letter == "m" && !is_time { "mon" } else { letter })?)?;
        if after.is_empty() {
            return Some(sum);
        }
        rest = after;
    }
}

fn rounded(amount: i128) -> i128 {
    (amount + amount.signum() * ONE / 2) / ONE
}

#[derive(Default)]
struct Sum {
    months: i128,
    days: i128,
    nanos: i128,
}

impl Sum {
    /// A fraction of a month becomes days, and that of a day becomes time. A fraction of a year becomes whole months.
    fn add(&mut self, amount: i128, unit: Unit) -> Option<()> {
        let (whole, fraction) = (i128::from(i64::try_from(amount / ONE).ok()?), amount % ONE);
        match unit {
            Unit::Months(1) => {
                self.months += whole;
                self.add(fraction * 30, Unit::Days(1))?;
            }
            Unit::Months(months) => self.months += whole * months + rounded(fraction * months),
            Unit::Days(days) => {
                self.days += whole * days + fraction * days / ONE;
                self.nanos += rounded(fraction * days % ONE * DAY_NS);
            }
            Unit::Nanos(nanos) => self.nanos += whole * nanos + rounded(fraction * nanos),
        }
        i64::try_from(self.nanos).ok().map(|_| ())
    }
}
