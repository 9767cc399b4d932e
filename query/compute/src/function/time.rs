//! Time functions and timestamp arithmetic.

use std::fmt::Write as _;
use std::num::NonZeroU64;
use std::sync::Arc;

use arrow::array::{Array, Int64Array};
use arrow::datatypes::Int64Type;
use datafusion::logical_expr::{Operator, ScalarUDF, lit};
use model::{Code, DataType, DurationLiteral, Error, Precision, Result, TimeUnit, Value, Zone};
use sql::ast::Expr;
use sql::literal::posix_zone;

use super::call::{Call, type_error, unit_ticks, value_error};
use super::cast::{self, rescaled, ticks};
use super::coerce::{checked_bigint, finer, to_double};
use super::kernel::{Args, Kernel, Output, base_name};
use super::registry::Registry;
use super::vector::integers;
use super::vector::time::{Runs, all_within, floor_to_step};
use crate::calendar::{Calendar, WallClock, checked_add_months, local, months_around};
use crate::error::to_datafusion;
use crate::expr::{Ty, Typed, binary, scalar_ticks};

const PARSE_TIME: Kernel<Calendar> = Kernel::new("parse_time", |&Calendar { precision, zone }, args| {
    let ticks = args.map_strings::<Int64Array, _>(|text| cast::parse_time(text, precision, zone))?;
    args.cast_to_result(&ticks)
});

const ADD_MONTHS: Kernel<(DurationLiteral, Calendar)> = Kernel::new("add_months", |&(by, calendar), args| {
    let sums: Int64Array =
        args.integers(0)?.try_unary(|t| add_months(t, by, calendar)).map_err(to_datafusion)?;
    args.cast_to_result(&sums)
});

/// TIMETRUNCATE to periods of this many months.
const TRUNCATE_MONTHS: Kernel<(u32, Calendar)> =
    Kernel::new("truncate_months", |&(months, calendar), args| {
        let values = args.integers(0)?;
        let mut current = 0..0;
        let starts = values.values().iter().map(|&t| {
            if !current.contains(&t) {
                current = months_around(t, months, calendar).unwrap_or(t..t);
            }
            current.start
        });
        args.cast_to_result(&Int64Array::new(starts.collect(), values.nulls().cloned()))
    });

const ADD_TICKS: Kernel = Kernel::new("add_ticks", |(), args| shift_rows(args, Operator::Plus));
const SUBTRACT_TICKS: Kernel = Kernel::new("subtract_ticks", |(), args| shift_rows(args, Operator::Minus));

pub(super) fn register(registry: &mut Registry) {
    registry.rewrite("now", 0..=0, |call| Ok(Typed::timestamp(Some(now(call)), call.precision)));
    registry.rewrite("today", 0..=0, |call| Ok(Typed::timestamp(Some(today(call)), call.precision)));
    registry.rewrite("to_unixtimestamp", 1..=2, to_unixtimestamp);
    registry.rewrite("timediff", 2..=3, time_difference).unit_at(2);
    registry.scalar("timetruncate", 2..=3, bind_truncate, truncate).unit_at(1);
    registry.scalar("date", 1..=1, bind_date, dates);
    super::iso8601::register(registry);
    registry.kernel(PARSE_TIME);
    registry.kernel(ADD_MONTHS);
    registry.kernel(TRUNCATE_MONTHS);
    registry.kernel(ADD_TICKS);
    registry.kernel(SUBTRACT_TICKS);
}

fn now(call: &Call<'_>) -> i64 {
    call.precision.ticks_from_ns(call.cx.now_ns())
}

fn today(call: &Call<'_>) -> i64 {
    let now = now(call);
    local(now, call.precision, call.zone()).map_or(now, |time| {
        let midnight = time.date().and_time(chrono::NaiveTime::MIN);
        call.zone().to_unix_s(midnight) * call.precision.ticks_per_second()
    })
}

fn bind_date(call: &Call<'_>, kernel: &Kernel<Calendar>) -> Result<Typed> {
    let value = instant(call, 0, call.precision)?;
    let calendar = call.calendar(value.ty.precision);
    Ok(kernel.call(calendar, Ty::plain(DataType::Varchar(10)), vec![ticks(value)?.expr]))
}

fn dates(&calendar: &Calendar, args: &Args<'_>) -> Output {
    Ok(Arc::new(Runs::days(args.integers(0)?, calendar).map_text(&mut |ticks, text| {
        write!(text, "{}", local(ticks, calendar.precision, calendar.zone)?.format("%Y-%m-%d")).ok()
    })))
}

/// Converts an argument to TIMESTAMP. Integers are ticks, and invalid text gives NULL.
pub(super) fn instant(call: &Call<'_>, index: usize, precision: Precision) -> Result<Typed> {
    let zone = call.zone();
    let value = call.arg(index)?.clone();
    let ty = Ty::of(DataType::Timestamp, precision);
    if value.ty.is_timestamp() {
        Ok(value)
    } else if value.ty.is_null() {
        Ok(Typed::timestamp(None, precision))
    } else if value.ty.is_string() {
        parsed(value, ty, zone)
    } else if value.ty.is_integer() {
        cast::cast(value, ty, zone)
    } else {
        Err(type_error(call.name))
    }
}

/// Parses text as a TIMESTAMP. Invalid text gives NULL.
fn parsed(value: Typed, ty: Ty, zone: Zone) -> Result<Typed> {
    PARSE_TIME.call(Calendar { precision: ty.precision, zone }, ty, vec![value.expr]).folded()
}

/// Whether `udf` adds to or subtracts from a timestamp.
pub fn is_shift(udf: &ScalarUDF) -> bool {
    [ADD_MONTHS.name, ADD_TICKS.name, SUBTRACT_TICKS.name].contains(&base_name(udf.name()))
}

/// TIMESTAMP plus a duration. Months keep the local time of day. Overflow is an error.
pub fn shift(value: Typed, by: DurationLiteral, zone: Zone) -> Result<Typed> {
    let precision = value.ty.precision;
    if by.months().is_none() {
        let count = by.ticks(precision).ok_or_else(|| shift_overflow(by))?;
        return plus_ticks(value, Operator::Plus, Typed::bigint(lit(count)));
    }
    let calendar = Calendar { precision, zone };
    if let Some(constant) = value.constant() {
        let ticks = scalar_ticks(constant).map(|t| add_months(t, by, calendar)).transpose()?;
        return Ok(Typed::timestamp(ticks, precision));
    }
    Ok(ADD_MONTHS.call((by, calendar), value.ty, vec![ticks(value)?.expr]))
}

fn add_months(ticks: i64, by: DurationLiteral, Calendar { precision, zone }: Calendar) -> Result<i64> {
    let sum = by.months().and_then(|months| checked_add_months(ticks, months, precision, zone));
    sum.ok_or_else(|| shift_overflow(by))
}

fn shift_overflow(by: DurationLiteral) -> Error {
    Error::with(Code::OutOfRange, format_args!("timestamp overflows when shifted by {by}"))
}

fn plus_ticks(value: Typed, op: Operator, by: Typed) -> Result<Typed> {
    if let (Some(constant), Some(by)) = (value.constant(), by.integer()) {
        let ticks = scalar_ticks(constant).map(|t| checked_shift(t, op, by)).transpose()?;
        return Ok(Typed::timestamp(ticks, value.ty.precision));
    }
    let kernel = if op == Operator::Minus { SUBTRACT_TICKS } else { ADD_TICKS };
    Ok(kernel.call((), value.ty, vec![ticks(value)?.expr, checked_bigint(by)?.expr]))
}

fn shift_rows(args: &Args<'_>, op: Operator) -> Output {
    let shift = if op == Operator::Minus { integers::differences } else { integers::sums };
    if let Some(ticks) = shift(args.values::<Int64Type>(0)?, args.values::<Int64Type>(1)?) {
        return args.cast_to_result(&Int64Array::new(ticks.into(), args.nulls()));
    }
    let pairs = args.integers(0)?.iter().zip(args.integers(1)?);
    let sums = pairs.map(|(t, by)| t.zip(by).map(|(t, by)| checked_shift(t, op, by)).transpose());
    args.cast_to_result(&sums.collect::<Result<Int64Array>>().map_err(to_datafusion)?)
}

fn checked_shift(t: i64, op: Operator, by: i64) -> Result<i64> {
    let shifted = if op == Operator::Minus { t.checked_sub(by) } else { t.checked_add(by) };
    shifted.ok_or_else(|| Error::with(Code::OutOfRange, format_args!("timestamp overflows in {t} {op} {by}")))
}

/// `+` and `-` where a side is a TIMESTAMP: with an integer a TIMESTAMP, of two their distance in ticks.
pub fn shift_by_value(left: Typed, op: Operator, right: Typed) -> Result<Typed> {
    let counts = |t: &Typed| t.ty.is_integer() || t.ty.is_bool();
    if left.ty.is_timestamp() && right.ty.is_timestamp() && op == Operator::Minus {
        return distance(left, right, 1);
    }
    if left.ty.is_timestamp() && counts(&right) {
        return plus_ticks(left, op, right);
    }
    if right.ty.is_timestamp() && counts(&left) && op == Operator::Plus {
        return plus_ticks(right, op, left);
    }
    if left.ty.is_timestamp() && right.ty.is_timestamp() {
        return Err(Error::of(Code::InvalidOperation)
            .hint("two timestamps can only be subtracted; for other arithmetic, cast them to BIGINT"));
    }
    Ok(Typed::double(binary(to_double(left)?.expr, op, to_double(right)?.expr)))
}

/// `a - b` in units of `per` ticks of `a`'s precision. The precisions differ where a query joins two databases.
fn distance(a: Typed, b: Typed, per: i64) -> Result<Typed> {
    let precision = finer(a.ty.precision, b.ty.precision);
    let per = a.ty.precision.convert(per, precision);
    let (a, b) = (ticks(rescaled(a, precision)?)?, ticks(rescaled(b, precision)?)?);
    let difference = binary(a.expr, Operator::Minus, b.expr);
    Ok(Typed::bigint(if per == 1 { difference } else { binary(difference, Operator::Divide, lit(per)) }))
}

fn to_unixtimestamp(call: &Call<'_>) -> Result<Typed> {
    let value = call.string(0)?.clone();
    if value.ty.is_null() {
        return Err(type_error(call.name));
    }
    let as_time = call.flag(1, false)?;
    let time = parsed(value, Ty::of(DataType::Timestamp, call.precision), call.zone())?;
    if as_time { Ok(time) } else { ticks(time) }
}

fn time_difference(call: &Call<'_>) -> Result<Typed> {
    let precision = call.args.iter().find(|a| a.ty.is_timestamp()).map_or(call.precision, |a| a.ty.precision);
    let is_null = matches!(call.source.get(2), Some(Expr::Literal(Value::Null)));
    let per = match if is_null { None } else { call.unit(2)? } {
        None => 1,
        Some(unit) => unit_ticks(call.name, unit, precision)?,
    };
    let (a, b) = (instant(call, 0, precision)?, instant(call, 1, precision)?);
    distance(a, b, per)
}

/// The parameters are the unit in ticks and the calendar.
fn bind_truncate(call: &Call<'_>, kernel: &Kernel<(NonZeroU64, Calendar)>) -> Result<Typed> {
    if call.arg(0)?.ty.is_null() {
        return Err(type_error(call.name));
    }
    let zone = match call.args.get(2).and_then(Typed::text) {
        Some(name) => {
            posix_zone(name).ok_or_else(|| Error::with(Code::InvalidZone, format_args!("'{name}'")))?
        }
        None if call.flag(2, true)? => call.zone(),
        None => Zone::UTC,
    };
    let value = instant(call, 0, call.precision)?;
    let precision = value.ty.precision;
    let unit = call.unit(1)?.ok_or_else(|| type_error(call.name))?;
    if let Some(months @ (1 | 3 | 12)) = unit.months().and_then(|months| u32::try_from(months).ok()) {
        return Ok(TRUNCATE_MONTHS.call(
            (months, Calendar { precision, zone }),
            value.ty,
            vec![ticks(value)?.expr],
        ));
    }
    let step = unit_ticks(call.name, unit, precision)?;
    let step = NonZeroU64::new(step.unsigned_abs()).ok_or_else(|| value_error(call.name))?;
    let is_local = matches!(unit.unit, TimeUnit::Day | TimeUnit::Week);
    let calendar = Calendar { precision, zone: if is_local { zone } else { Zone::UTC } };
    Ok(kernel.call((step, calendar), value.ty, vec![ticks(value)?.expr]))
}

fn truncate(&(step, Calendar { precision, zone }): &(NonZeroU64, Calendar), args: &Args<'_>) -> Output {
    let step = i64::try_from(step.get()).unwrap_or(i64::MAX);
    args.cast_to_result(&truncated(args.integers(0)?, step, WallClock::new(zone, precision)))
}

/// Rounds to a multiple of `step` on the wall clock. The dialect rounds times before 1970 toward 1970.
fn truncated(values: &Int64Array, step: i64, clock: WallClock) -> Int64Array {
    if let WallClock::Fixed(shift) = clock {
        let is_after_epoch = shift >= 0 || all_within(values.values(), -shift..i64::MAX);
        return match is_after_epoch.then(|| floor_to_step(values.values(), -shift, step)).flatten() {
            Some(starts) => Int64Array::new(starts.into(), values.nulls().cloned()),
            None => {
                values.unary(|t| (t.saturating_add(shift) / step).saturating_mul(step).saturating_sub(shift))
            }
        };
    }
    let step = i128::from(step);
    // Consecutive rows mostly fall on the same day, which saves the zone lookups.
    let mut current = 0..0;
    let starts = values.values().iter().map(|&t| {
        if !current.contains(&t) {
            let wall = clock.reached(t) / step * step;
            let start = clock.instant(wall);
            current = start..if wall < 0 { start } else { clock.instant(wall + step) };
        }
        current.start
    });
    Int64Array::new(starts.collect(), values.nulls().cloned())
}
