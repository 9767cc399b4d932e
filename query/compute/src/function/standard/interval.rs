//! Functions that make intervals, and the operators that scale them or add them to a time of day.

use std::cmp::Ordering;

use arrow::array::{Array as _, ArrayRef};
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType, Time64NanosecondType};
use arrow_schema::DataType as Arrow;
use chrono::{Datelike, NaiveDateTime};
use model::{Precision, Result};

use super::arguments::{Arguments, NS_PER_DAY};
use super::arithmetic::{check_divisor, whole};
use super::definition::Param::{Double, Integer, Interval, Local, TimeOfDay};
use super::definition::{Definition, Returns};
use crate::calendar::local;

pub(super) const MULTIPLY: &str = "interval_multiply";
pub(super) const DIVIDE: &str = "interval_divide";
pub(super) const TIME_PLUS: &str = "time_plus_interval";
pub(super) const TIME_MINUS: &str = "time_minus_interval";
pub(super) const TIME_DIFFERENCE: &str = "time_minus_time";

pub(super) const OPERATORS: &[Definition] = &[
    Definition::new(MULTIPLY, &[Interval, Double], Returns::Interval, |args| {
        scale(args, |part, factor| part * factor)
    }),
    Definition::new(DIVIDE, &[Interval, Double], Returns::Interval, |args| {
        check_divisor(args)?;
        scale(args, |part, divisor| part / divisor)
    }),
    Definition::new(TIME_PLUS, &[TimeOfDay, Interval], Returns::Argument(0), |args| shift_time(args, 1)),
    Definition::new(TIME_MINUS, &[TimeOfDay, Interval], Returns::Argument(0), |args| shift_time(args, -1)),
    Definition::new(TIME_DIFFERENCE, &[TimeOfDay, TimeOfDay], Returns::Interval, |args| {
        let (ends, starts) = (args.integers(0)?, args.integers(1)?);
        args.map::<IntervalMonthDayNanoType>(|row| {
            Some(Ok(IntervalMonthDayNano::new(0, 0, ends.get(row)?.saturating_sub(starts.get(row)?))))
        })
    }),
];

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new("age", &[Local, Local], Returns::Interval, age),
    Definition::new(
        "make_interval",
        &[Integer, Integer, Integer, Integer, Integer, Integer, Double],
        Returns::Interval,
        make,
    )
    .optional(7),
];

/// Rounds nanoseconds to microseconds, unless the database has finer timestamps.
fn rounded(args: &Arguments<'_>, ticks_in: impl FnOnce(f64) -> f64) -> Option<i64> {
    let tick_ns = if args.calendar.precision == Precision::Ns { 1 } else { 1_000 };
    whole(ticks_in(tick_ns as f64).round_ties_even())?.checked_mul(tick_ns)
}

/// Months and days are scaled apart. The fraction of a month becomes days, of which 30 make a month, and the fraction of
/// a day becomes time.
fn scale(args: &Arguments<'_>, by: fn(f64, f64) -> f64) -> Result<ArrayRef> {
    let (intervals, factors) = (args.intervals(0)?, args.doubles(1)?);
    // Keeps a third of 30 days from becoming 9.999.. days.
    let snap = |value: f64| (value * 1e6).round_ties_even() / 1e6;
    args.map::<IntervalMonthDayNanoType>(|row| {
        let (interval, factor) = (intervals.get(row)?, factors.get(row)?);
        let (months, days) = (by(interval.months.into(), factor), by(interval.days.into(), factor));
        let more_days = snap(months.fract() * 30.0);
        let seconds = snap((days.fract() + more_days.fract()) * 86_400.0);
        let days = days.trunc() + more_days.trunc() + (seconds / 86_400.0).trunc();
        let nanos = rounded(args, |tick_ns| {
            by(interval.nanoseconds as f64 / tick_ns, factor) + seconds % 86_400.0 * (1e9 / tick_ns)
        });
        let small = |value: f64| i32::try_from(whole(value.trunc())?).ok();
        let scaled = || Some(IntervalMonthDayNano::new(small(months)?, small(days)?, nanos?));
        Some(scaled().ok_or_else(|| args.out_of_range("interval")))
    })
}

/// The time of day wraps at midnight.
fn shift_time(args: &Arguments<'_>, sign: i64) -> Result<ArrayRef> {
    let (times, intervals) = (args.integers(0)?, args.intervals(1)?);
    args.map::<Time64NanosecondType>(|row| {
        let step = sign * (intervals.get(row)?.nanoseconds % NS_PER_DAY);
        Some(Ok(times.get(row)?.saturating_add(step).rem_euclid(NS_PER_DAY)))
    })
}

fn make(args: &Arguments<'_>) -> Result<ArrayRef> {
    let counts = (0..6).map(|index| args.integers_or(index, 0)).collect::<Result<Vec<_>>>()?;
    let seconds = args.has(6).then(|| args.doubles(6)).transpose()?;
    args.map::<IntervalMonthDayNanoType>(|row| {
        let count = |index: usize| counts.get(index)?.get(row).map(i128::from);
        let (months, days) = (count(0)? * 12 + count(1)?, count(2)? * 7 + count(3)?);
        let minutes = count(4)? * 60 + count(5)?;
        let seconds = seconds.as_ref().map_or(Some(0.0), |seconds| seconds.get(row))?;
        let made = || {
            let nanos =
                minutes * 60_000_000_000 + i128::from(rounded(args, |tick_ns| seconds * (1e9 / tick_ns))?);
            Some(IntervalMonthDayNano::new(
                months.try_into().ok()?,
                days.try_into().ok()?,
                nanos.try_into().ok()?,
            ))
        };
        Some(made().ok_or_else(|| args.out_of_range("interval")))
    })
}

/// The difference of two local times in months, days and time. It ignores clock changes between them.
fn age(args: &Arguments<'_>) -> Result<ArrayRef> {
    let ((ends, of_ends), (starts, of_starts)) = (args.times(0)?, args.times(1)?);
    let is_instant = |index| {
        args.array(index).is_ok_and(|array| matches!(array.data_type(), Arrow::Timestamp(_, Some(_))))
    };
    let are_instants = is_instant(0) && is_instant(1);
    let nanos = |ticks: i64, precision: Precision| i128::from(ticks) * i128::from(precision.ns_per_tick());
    args.map::<IntervalMonthDayNanoType>(|row| {
        let (end, start) = (ends.get(row)?, starts.get(row)?);
        let elapsed = nanos(end, of_ends.precision).cmp(&nanos(start, of_starts.precision));
        let between = || {
            let end = local(end, of_ends.precision, of_ends.zone)?;
            let start = local(start, of_starts.precision, of_starts.zone)?;
            match if are_instants { elapsed } else { end.cmp(&start) } {
                Ordering::Less => calendar_difference(start, end).map(IntervalMonthDayNano::wrapping_neg),
                _ => calendar_difference(end, start),
            }
        };
        Some(between().ok_or_else(|| args.out_of_range("timestamp")))
    })
}

/// Subtracts field by field. A borrowed month has the days of the month of `start`.
fn calendar_difference(end: NaiveDateTime, start: NaiveDateTime) -> Option<IntervalMonthDayNano> {
    let month = |time: NaiveDateTime| time.year() * 12 + time.month0().cast_signed();
    let nanos = (end.time() - start.time()).num_nanoseconds()?;
    let days = end.day().cast_signed() - start.day().cast_signed() - i32::from(nanos < 0);
    let borrowed = i32::from(days < 0);
    Some(IntervalMonthDayNano::new(
        month(end) - month(start) - borrowed,
        days + borrowed * i32::from(start.num_days_in_month()),
        nanos.rem_euclid(NS_PER_DAY),
    ))
}
