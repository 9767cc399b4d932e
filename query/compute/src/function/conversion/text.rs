//! Values as text, in PostgreSQL's formats.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{Float32Type, Float64Type, IntervalMonthDayNano, Time64NanosecondType};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use arrow_schema::{DataType as Arrow, TimeUnit};
use datafusion::common::Result as DfResult;
use model::{Code, Error, VARCHAR_BYTES_MAX, Zone};
use sql::binding::float_text;

use super::interval::{intervals, is_interval};
use super::time::{self, SECOND_NS};
use crate::error::to_datafusion;

/// Prints each value. Instants are shown in `zone`.
pub(super) fn print(array: &ArrayRef, zone: Zone) -> DfResult<ArrayRef> {
    let texts: StringArray = match array.data_type() {
        Arrow::Timestamp(_, label) => {
            let zone = label.as_ref().map(|_| zone);
            let times = time::to_nanos(array)?;
            times
                .iter()
                .map(|nanos| nanos.map(|nanos| timestamp(nanos, zone)).transpose())
                .collect::<DfResult<_>>()?
        }
        data_type if is_interval(data_type) => {
            intervals(array)?.iter().map(|value| value.map(interval)).collect()
        }
        Arrow::Float32 => {
            array.as_primitive::<Float32Type>().iter().map(|value| Some(float_text(value?, 6))).collect()
        }
        Arrow::Float64 => {
            array.as_primitive::<Float64Type>().iter().map(|value| Some(float_text(value?, 15))).collect()
        }
        Arrow::Time32(_) | Arrow::Time64(_) => {
            let times = cast(array, &Arrow::Time64(TimeUnit::Nanosecond))?;
            times.as_primitive::<Time64NanosecondType>().iter().map(|nanos| nanos.map(clock)).collect()
        }
        Arrow::List(_) => {
            let lists = array.as_list::<i32>().iter();
            lists.map(|items| items.map(|items| list(&items, zone)).transpose()).collect::<DfResult<_>>()?
        }
        data_type if data_type.is_nested() => {
            let formatter = ArrayFormatter::try_new(array, &FormatOptions::new().with_null("NULL"))?;
            let text = |row| array.is_valid(row).then(|| formatter.value(row).try_to_string()).transpose();
            (0..array.len()).map(text).collect::<Result<_, _>>()?
        }
        _ => return Ok(cast(array, &Arrow::Utf8)?),
    };
    Ok(Arc::new(texts))
}

/// Fails if a text does not fit the longest VARCHAR.
pub(super) fn within_limit(texts: ArrayRef) -> DfResult<ArrayRef> {
    let mut lengths = texts.as_string::<i32>().iter().flatten().map(str::len);
    if let Some(bytes) = lengths.find(|bytes| *bytes > usize::from(VARCHAR_BYTES_MAX)) {
        let error = Error::with(Code::ValueTooLong, format_args!("bytes={bytes} limit={VARCHAR_BYTES_MAX}"));
        return Err(to_datafusion(
            error.hint("shorten the text of the result, for example with left(text, n)"),
        ));
    }
    Ok(texts)
}

fn timestamp(nanos: i128, zone: Option<Zone>) -> DfResult<String> {
    let wall = zone.map_or(nanos, |zone| time::wall_clock(nanos, zone));
    let (sign, seconds) = (if wall < nanos { '-' } else { '+' }, (wall - nanos).abs() / SECOND_NS);
    let offset = match (zone, seconds / 3_600, seconds / 60 % 60, seconds % 60) {
        (None, ..) => String::new(),
        (_, hours, 0, 0) => format!("{sign}{hours:02}"),
        (_, hours, minutes, 0) => format!("{sign}{hours:02}:{minutes:02}"),
        (_, hours, minutes, seconds) => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    };
    Ok(format!("{}{}{offset}", time::date_time(wall)?.format("%Y-%m-%d %H:%M:%S"), fraction(wall)))
}

/// The point and the digits after it, without trailing zeros.
fn fraction(nanos: i128) -> String {
    format!(".{:09}", nanos.rem_euclid(SECOND_NS)).trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// `HH:MM:SS` and the fraction, without a sign.
fn clock(nanos: i64) -> String {
    let nanos = i128::from(nanos).abs();
    let seconds = nanos / SECOND_NS;
    format!("{:02}:{:02}:{:02}{}", seconds / 3600, seconds / 60 % 60, seconds % 60, fraction(nanos))
}

/// A positive part gets a sign if the part before it is negative.
fn interval(value: IntervalMonthDayNano) -> String {
    let counts = [(value.months / 12, "year"), (value.months % 12, "mon"), (value.days, "day")];
    let (mut parts, mut plus) = (Vec::new(), "");
    for (count, unit) in counts.into_iter().filter(|(count, _)| *count != 0) {
        let (sign, plural) = (if count < 0 { "" } else { plus }, if count == 1 { "" } else { "s" });
        parts.push(format!("{sign}{count} {unit}{plural}"));
        plus = if count < 0 { "+" } else { "" };
    }
    if value.nanoseconds != 0 || parts.is_empty() {
        parts.push(format!("{}{}", if value.nanoseconds < 0 { "-" } else { plus }, clock(value.nanoseconds)));
    }
    parts.join(" ")
}

fn list(items: &ArrayRef, zone: Zone) -> DfResult<String> {
    let is_special = |c: char| c.is_whitespace() || matches!(c, '{' | '}' | ',' | '"' | '\\');
    let element = |text: Option<&str>| match text {
        None => "NULL".to_owned(),
        Some(text) if items.data_type().is_nested() => text.to_owned(),
        Some(text) if text.is_empty() || text.eq_ignore_ascii_case("null") || text.contains(is_special) => {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
        }
        Some(text) => text.to_owned(),
    };
    let elements: Vec<String> = print(items, zone)?.as_string::<i32>().iter().map(element).collect();
    Ok(format!("{{{}}}", elements.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_time_names_its_instant() {
        let zone = |name: &str| Zone::parse(name).unwrap();
        assert_eq!(timestamp(0, Some(zone("Africa/Monrovia"))).unwrap(), "1969-12-31 23:15:30-00:44:30");
        for name in ["Africa/Monrovia", "Europe/Berlin", "America/New_York", "Asia/Kolkata"] {
            for step in -40..20_i128 {
                let nanos = step * 100_000_007 * SECOND_NS + 5;
                let text = timestamp(nanos, Some(zone(name))).unwrap();
                assert_eq!(time::parse_instant(&text, Zone::UTC).unwrap(), nanos, "{text}");
            }
        }
    }
}
