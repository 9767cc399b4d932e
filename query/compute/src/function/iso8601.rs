//! TO_ISO8601.

use std::sync::Arc;

use arrow::array::{Array as _, StringBuilder};
use chrono::Timelike as _;
use model::{Code, DataType, Error, Precision, Result, Zone};
use sql::literal::iso_zone;

use super::call::{Call, type_error};
use super::cast::{self, ticks};
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::vector::text::push_digits;
use super::vector::time::Runs;
use crate::calendar::{Calendar, local};
use crate::expr::{Ty, Typed};

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("to_iso8601", 1..=2, bind_iso8601, iso8601);
}

/// The parameters are the calendar and the offset as the user wrote it, if given.
fn bind_iso8601(call: &Call<'_>, kernel: &Kernel<(Calendar, Option<String>)>) -> Result<Typed> {
    let zone = call.zone();
    let value = call.arg(0)?.clone();
    if !value.ty.is_timestamp() && !value.ty.is_integer() {
        return Err(type_error(call.name));
    }
    let value = if value.ty.is_timestamp() {
        value
    } else {
        cast::cast(value, Ty::of(DataType::Timestamp, Precision::Ms), zone)?
    };
    let (zone, suffix) = match call.args.get(1) {
        None => (zone, None),
        Some(given) => {
            let text = given.text().ok_or_else(|| type_error(call.name))?;
            let is_offset = text.starts_with(['+', '-']) || matches!(text, "Z" | "z");
            let given = iso_zone(text).ok_or_else(|| {
                Error::text(Code::FunctionFailed, "Invalid timzone format")
                    .hint("write an offset such as '+08:00', or a name such as 'Asia/Shanghai'")
            })?;
            (given, is_offset.then(|| text.to_owned()))
        }
    };
    let precision = value.ty.precision;
    let params = (Calendar { precision, zone }, suffix);
    Ok(kernel.call(params, Ty::plain(DataType::Varchar(64)), vec![ticks(value)?.expr]))
}

/// Formats the date and the offset once for each day.
fn iso8601((calendar, suffix): &(Calendar, Option<String>), args: &Args<'_>) -> Output {
    let (Calendar { precision, zone }, times) = (*calendar, args.integers(0)?);
    let per_second = precision.ticks_per_second();
    let (mut texts, mut text) = (StringBuilder::with_capacity(times.len(), 32 * times.len()), String::new());
    for (first, rows) in Runs::days(times, *calendar) {
        let Some((first, time)) = first.and_then(|first| Some((first, local(first, precision, zone)?)))
        else {
            rows.for_each(|_| texts.append_option(first.map(|ticks| ticks.to_string())));
            continue;
        };
        let offset_s = zone.offset_at(first.div_euclid(per_second));
        let offset = suffix.clone().unwrap_or_else(|| offset_text(offset_s));
        if offset_s % 60 != 0 {
            for row in rows {
                let clock = times.is_valid(row).then(|| mean_time(times.value(row), precision, offset_s));
                texts.append_option(clock.flatten().map(|clock| clock + offset.as_str()));
            }
            continue;
        }
        let date = time.format("%Y-%m-%dT").to_string();
        let first_in_day =
            i64::from(time.num_seconds_from_midnight()) * per_second + first.rem_euclid(per_second);
        for row in rows {
            let in_day = (times.value(row) - first + first_in_day).cast_unsigned();
            let (seconds, fraction) =
                (in_day / per_second.cast_unsigned(), in_day % per_second.cast_unsigned());
            text.clone_from(&date);
            for (number, separator) in [(seconds / 3_600, ':'), (seconds / 60 % 60, ':'), (seconds % 60, '.')]
            {
                push_digits(&mut text, number, 2);
                text.push(separator);
            }
            push_digits(&mut text, fraction, precision.digits());
            text.push_str(&offset);
            texts.append_option(times.is_valid(row).then_some(&text));
        }
    }
    Ok(Arc::new(texts.finish()))
}

/// ISO 8601 has no seconds in an offset, so local mean time is shown at the whole minutes of its offset.
fn mean_time(ticks: i64, precision: Precision, offset_s: i32) -> Option<String> {
    let time = local(ticks, precision, Zone::Fixed(offset_s / 60 * 60))?;
    let mut text = time.format("%Y-%m-%dT%H:%M:%S.").to_string();
    push_digits(
        &mut text,
        ticks.rem_euclid(precision.ticks_per_second()).cast_unsigned(),
        precision.digits(),
    );
    Some(text)
}

fn offset_text(seconds: i32) -> String {
    let (sign, minutes) = (if seconds < 0 { '-' } else { '+' }, seconds.abs() / 60);
    format!("{sign}{:02}{:02}", minutes / 60, minutes % 60)
}
