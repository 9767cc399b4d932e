//! Instants and wall-clock times as 128-bit nanoseconds, which hold those of every unit.

use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, AsArray as _, Date32Array, Decimal128Array, Int64Array, make_array,
};
use arrow::compute::cast;
use arrow::datatypes::Int64Type;
use arrow_schema::{DataType as Arrow, TimeUnit};
use datafusion::common::{DataFusionError, Result as DfResult};
use model::{Code, Error, Precision, Zone, parse_timestamp};
use sql::binding::expand_compact_time;

use crate::calendar::{WallClock, within_time};
use crate::error::to_datafusion;

pub(super) const SECOND_NS: i128 = 1_000_000_000;
pub(crate) const DAY_NS: i128 = 86_400 * SECOND_NS;

/// Nanoseconds in one tick.
pub const fn unit_ns(unit: TimeUnit) -> i128 {
    match unit {
        TimeUnit::Second => SECOND_NS,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1_000,
        TimeUnit::Nanosecond => 1,
    }
}

pub(super) fn out_of_range() -> DataFusionError {
    let hint = "nanosecond timestamps cover the years 1678 to 2262";
    to_datafusion(
        Error::with(Code::ValueOutOfRange, "the result is not a valid timestamp or interval").hint(hint),
    )
}

fn seconds(nanos: i128) -> i64 {
    within_time(nanos.div_euclid(SECOND_NS))
}

/// The wall-clock time at an instant.
pub(super) fn wall_clock(instant: i128, zone: Zone) -> i128 {
    instant + i128::from(zone.offset_at(seconds(instant))) * SECOND_NS
}

/// The instant of a wall-clock time, by the rule of [`Zone::to_unix_s`].
pub(super) fn instant(wall: i128, zone: Zone) -> i128 {
    let offset = match zone {
        Zone::Fixed(offset) => offset,
        Zone::Named(zone) => zone.offset_at_local(seconds(wall)),
    };
    wall - i128::from(offset) * SECOND_NS
}

/// The first instant at which the clock shows `wall`, a whole millisecond, or later.
pub(super) fn first_instant(wall: i128, zone: Zone) -> i128 {
    let tick_ns = unit_ns(TimeUnit::Millisecond);
    i128::from(WallClock::new(zone, Precision::Ms).instant(wall / tick_ns)) * tick_ns
}

/// Reads a time with an optional offset or zone name. Without one it is in `zone`.
pub fn parse_instant(text: &str, zone: Zone) -> DfResult<i128> {
    let expanded = expand_compact_time(text.trim());
    let trimmed = expanded.as_deref().unwrap_or(text).trim();
    let zoned = trimmed
        .rsplit_once(' ')
        .and_then(|(time, name)| Some((time.trim_end(), Zone::parse_standard(name)?)));
    let (time, zone) = zoned.unwrap_or((trimmed, zone));
    let (time, offset_ns) = split_offset_seconds(time).unwrap_or((time, 0));
    let nanos = [Precision::Ns, Precision::Us].into_iter().find_map(|precision| {
        Some(
            i128::from(parse_timestamp(time, precision, zone)?) * i128::from(precision.ns_per_tick())
                - offset_ns,
        )
    });
    nanos.ok_or_else(|| {
        let hint =
            "write a time as 'YYYY-MM-DD HH:MM:SS', optionally with a fraction and an offset such as +02:00";
        to_datafusion(Error::with(Code::InvalidTimestamp, format_args!("'{text}'")).hint(hint))
    })
}

/// Splits the seconds off a final offset such as `-00:44:30`, and returns them as nanoseconds east of UTC.
fn split_offset_seconds(text: &str) -> Option<(&str, i128)> {
    let [.., sign @ (b'+' | b'-'), _, _, b':', _, _, b':', tens @ b'0'..=b'5', ones @ b'0'..=b'9'] =
        *text.as_bytes()
    else {
        return None;
    };
    let nanos = i128::from((tens - b'0') * 10 + (ones - b'0')) * SECOND_NS;
    Some((text.rsplit_once(':')?.0, if sign == b'-' { -nanos } else { nanos }))
}

/// Whether `text` is a time with an offset or a zone name.
pub fn has_zone(text: &str) -> bool {
    matches!((parse_instant(text, Zone::UTC), parse_instant(text, Zone::Fixed(60))), (Ok(one), Ok(other)) if one == other)
}

/// Reads a wall-clock time. An offset or zone name is ignored.
fn parse_wall_clock(text: &str) -> DfResult<i128> {
    let mut local = text.trim();
    if has_zone(local) {
        // The hyphens of the date are among the first eight characters.
        let mut rest = local.char_indices().skip(8);
        let zone = rest.find(|(_, c)| !matches!(c, '0'..='9' | ':' | '.' | ' ' | 'T' | 't'));
        local = zone.map_or(local, |(index, _)| local.split_at(index).0).trim_end_matches(['T', 't', ' ']);
    }
    parse_instant(local, Zone::UTC)
}

/// Rounds timestamps or times of day to `digits` after the second.
pub(super) fn round(array: &ArrayRef, digits: u8) -> DfResult<ArrayRef> {
    /// PostgreSQL counts from the year 2000, and rounds halves away from it.
    const ORIGIN_NS: i128 = 946_684_800 * SECOND_NS;
    let step = SECOND_NS / 10_i128.pow(digits.min(9).into());
    let origin = if matches!(array.data_type(), Arrow::Timestamp(..)) { ORIGIN_NS } else { 0 };
    let rounded = to_nanos(array)?.unary(|nanos| {
        let since = nanos - origin;
        origin + (since + since.signum() * (step / 2)) / step * step
    });
    from_nanos(&rounded, array.data_type())
}

/// The same 64-bit values under another type.
pub(crate) fn relabel(array: &ArrayRef, to: &Arrow) -> DfResult<ArrayRef> {
    Ok(make_array(array.to_data().into_builder().data_type(to.clone()).build()?))
}

/// The values of timestamps, dates or durations in nanoseconds, without regard to a zone.
pub(super) fn to_nanos(array: &ArrayRef) -> DfResult<Decimal128Array> {
    let tick_ns = match array.data_type() {
        Arrow::Timestamp(unit, _) | Arrow::Duration(unit) | Arrow::Time64(unit) => unit_ns(*unit),
        Arrow::Date64 => unit_ns(TimeUnit::Millisecond),
        _ => DAY_NS,
    };
    Ok(cast(array, &Arrow::Int64)?.as_primitive::<Int64Type>().unary(|ticks| i128::from(ticks) * tick_ns))
}

/// Nanoseconds as timestamps, durations, dates or times of day, rounded down.
pub(super) fn from_nanos(nanos: &Decimal128Array, to: &Arrow) -> DfResult<ArrayRef> {
    let ticks: Int64Array = match to {
        Arrow::Timestamp(unit, _) | Arrow::Duration(unit) => nanos
            .try_unary(|nanos| i64::try_from(nanos.div_euclid(unit_ns(*unit))).map_err(|_| out_of_range()))?,
        Arrow::Time64(_) => nanos.unary(|nanos| within_time(nanos.rem_euclid(DAY_NS))),
        _ => {
            let days: Date32Array = nanos
                .try_unary(|nanos| i32::try_from(nanos.div_euclid(DAY_NS)).map_err(|_| out_of_range()))?;
            return Ok(Arc::new(days));
        }
    };
    relabel(&(Arc::new(ticks) as ArrayRef), to)
}

/// The same instants in another timestamp type.
pub(super) fn rescale(array: &ArrayRef, to: &Arrow) -> DfResult<ArrayRef> {
    match (array.data_type(), to) {
        (Arrow::Timestamp(from, _), Arrow::Timestamp(unit, _)) if from == unit => relabel(array, to),
        _ => from_nanos(&to_nanos(array)?, to),
    }
}

fn parse_all(array: &ArrayRef, parse: impl Fn(&str) -> DfResult<i128>) -> DfResult<Decimal128Array> {
    cast(array, &Arrow::Utf8)?.as_string::<i32>().iter().map(|text| text.map(&parse).transpose()).collect()
}

/// Timestamps, dates or text as instants.
pub(super) fn instants(array: &ArrayRef, zone: Zone) -> DfResult<Decimal128Array> {
    match array.data_type() {
        Arrow::Timestamp(_, Some(_)) => to_nanos(array),
        Arrow::Timestamp(..) | Arrow::Date32 | Arrow::Date64 => {
            Ok(to_nanos(array)?.unary(|wall| instant(wall, zone)))
        }
        _ => parse_all(array, |text| parse_instant(text, zone)),
    }
}

/// Timestamps, dates or text as wall-clock times.
pub(super) fn wall_clocks(array: &ArrayRef, zone: Zone) -> DfResult<Decimal128Array> {
    match array.data_type() {
        Arrow::Timestamp(_, Some(_)) => Ok(to_nanos(array)?.unary(|instant| wall_clock(instant, zone))),
        Arrow::Timestamp(..) | Arrow::Date32 | Arrow::Date64 => to_nanos(array),
        _ => parse_all(array, parse_wall_clock),
    }
}

/// A wall-clock time in the calendar.
pub(super) fn date_time(wall: i128) -> DfResult<chrono::NaiveDateTime> {
    let nanos = u32::try_from(wall.rem_euclid(SECOND_NS)).map_err(|_| out_of_range())?;
    chrono::DateTime::from_timestamp(seconds(wall), nanos)
        .map(|time| time.naive_utc())
        .ok_or_else(out_of_range)
}
