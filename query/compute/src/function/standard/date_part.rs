//! `date_part` and EXTRACT. Unlike DataFusion's, seconds keep their fraction.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use arrow::datatypes::{Float64Type, IntervalMonthDayNano};
use chrono::{Datelike, Timelike};
use model::{Error, Result};

use super::arguments::Arguments;
use super::definition::Param::{Interval, Local, Text, TimeOfDay};
use super::definition::{Definition, Returns};
use super::time::{Memo, Unit};
use crate::calendar::{Calendar, local};
use crate::function::vector::integers::Divisor;
use crate::function::vector::time::{DAY_S, Runs, map_elapsed};

pub(super) const NAME: &str = "date_part";

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new(NAME, &[Text, Local], Returns::Double, of_times),
    Definition::new(NAME, &[Text, Interval], Returns::Double, of_intervals),
    Definition::new(NAME, &[Text, TimeOfDay], Returns::Double, of_times_of_day),
];

const NS_PER_MINUTE: i64 = 60_000_000_000;

#[derive(Clone, Copy)]
enum Field {
    Unit(Unit),
    Epoch,
    Weekday,
    IsoWeekday,
    DayOfYear,
    IsoYear,
    OffsetSeconds,
    OffsetHour,
    OffsetMinute,
}

fn field(args: &Arguments<'_>, name: &str) -> Result<Field> {
    // EXTRACT('hour' FROM ..) arrives with its quotes.
    Ok(match name.trim_matches(['\'', '"']).to_ascii_lowercase().as_str() {
        "epoch" => Field::Epoch,
        "dow" => Field::Weekday,
        "isodow" => Field::IsoWeekday,
        "doy" => Field::DayOfYear,
        "isoyear" => Field::IsoYear,
        "timezone" => Field::OffsetSeconds,
        "timezone_hour" => Field::OffsetHour,
        "timezone_minute" => Field::OffsetMinute,
        other => Field::Unit(Unit::parse(other).ok_or_else(|| {
            let hint = "use epoch, year, quarter, month, week, day, doy, dow, isodow, hour, minute or second";
            args.invalid(format_args!("unknown field {name:?}")).hint(hint)
        })?),
    })
}

fn of_times(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (names, (times, calendar)) = (args.texts(0)?, args.times(1)?);
    if let (Some(Ok(field)), Some(times)) = (names.constant().map(|name| field(args, name)), times.rows())
        && let Some(parts) = of_all_times(args, field, times, calendar)
    {
        return parts;
    }
    let mut last = Memo(None);
    args.map::<Float64Type>(|row| {
        let ticks = times.get(row)?;
        let field = last.get(names.get(row)?, |name| field(args, name));
        Some(
            field.and_then(|field| {
                of_time(*field, ticks, calendar).ok_or_else(|| args.out_of_range("timestamp"))
            }),
        )
    })
}

/// [`of_time`] for a constant field. Declines unusual times.
fn of_all_times(
    args: &Arguments<'_>,
    field: Field,
    times: &Int64Array,
    calendar: Calendar,
) -> Option<Result<ArrayRef>> {
    let (values, per_second) = (times.values(), calendar.precision.ticks_per_second());
    let count = |unit_s: i64, period_s: i64| {
        let unit = Divisor::new(unit_s * per_second)?;
        let units = move |_, elapsed: i64| unit.div_rem(elapsed.cast_unsigned()).0.cast_signed() as f64;
        map_elapsed(values, calendar, period_s * per_second, units)
    };
    let parts = match field {
        Field::Epoch => {
            let second = Divisor::new(per_second)?;
            map_elapsed(values, calendar, per_second, |ticks, fraction| {
                second.div_rem(ticks.cast_unsigned()).0.cast_signed() as f64
                    + fraction as f64 / per_second as f64
            })
        }
        Field::Unit(Unit::Fraction(ns)) => {
            let tick_ns = calendar.precision.ns_per_tick();
            map_elapsed(values, calendar, 60 * per_second, |_, elapsed| {
                (elapsed * tick_ns) as f64 / ns as f64
            })
        }
        Field::Unit(Unit::Minute) => count(60, 3_600),
        Field::Unit(Unit::Hour) => count(3_600, DAY_S),
        _ => {
            let mut of_day = |ticks| {
                of_time(field, ticks, calendar).map(Some).ok_or_else(|| args.out_of_range("timestamp"))
            };
            let parts = Runs::days(times, calendar).map::<Float64Type, Error>(&mut of_day);
            return Some(parts.map(|parts| Arc::new(parts) as ArrayRef));
        }
    };
    Some(args.finish(parts?))
}

fn of_time(field: Field, ticks: i64, Calendar { precision, zone }: Calendar) -> Option<f64> {
    let per_second = precision.ticks_per_second();
    let seconds = ticks.div_euclid(per_second);
    let time = || local(ticks, precision, zone);
    Some(match field {
        Field::Epoch => seconds as f64 + ticks.rem_euclid(per_second) as f64 / per_second as f64,
        Field::Weekday => time()?.weekday().num_days_from_sunday().into(),
        Field::IsoWeekday => time()?.weekday().number_from_monday().into(),
        Field::DayOfYear => time()?.ordinal().into(),
        Field::IsoYear => time()?.iso_week().year().into(),
        Field::OffsetSeconds => zone.offset_at(seconds).into(),
        Field::OffsetHour => (zone.offset_at(seconds) / 3_600).into(),
        Field::OffsetMinute => (zone.offset_at(seconds) / 60 % 60).into(),
        Field::Unit(unit) => {
            let time = time()?;
            match unit {
                Unit::Fraction(ns) => {
                    (f64::from(time.second()) * 1e9 + f64::from(time.nanosecond())) / ns as f64
                }
                Unit::Minute => time.minute().into(),
                Unit::Hour => time.hour().into(),
                Unit::Day => time.day().into(),
                Unit::Week => time.iso_week().week().into(),
                Unit::Month => time.month().into(),
                Unit::Quarter => (time.month0() / 3 + 1).into(),
                Unit::Year => time.year().into(),
                Unit::Decade => time.year().div_euclid(10).into(),
                Unit::Century => (time.year() + 99).div_euclid(100).into(),
                Unit::Millennium => (time.year() + 999).div_euclid(1000).into(),
            }
        }
    })
}

fn of_intervals(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (names, intervals) = (args.texts(0)?, args.intervals(1)?);
    let mut last = Memo(None);
    args.map::<Float64Type>(|row| {
        let (name, interval) = (names.get(row)?, intervals.get(row)?);
        let missing = || args.invalid(format_args!("an interval has no field {name:?}"));
        let field = last.get(name, |name| field(args, name));
        Some(field.and_then(|field| of_interval(*field, interval).ok_or_else(missing)))
    })
}

fn of_times_of_day(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (names, times) = (args.texts(0)?, args.integers(1)?);
    let mut last = Memo(None);
    args.map::<Float64Type>(|row| {
        let (name, since_midnight) = (names.get(row)?, IntervalMonthDayNano::new(0, 0, times.get(row)?));
        let missing = || {
            args.invalid(format_args!("a time has no field {name:?}"))
                .hint("use hour, minute, second or epoch")
        };
        Some(last.get(name, |name| field(args, name)).and_then(|field| {
            let is_of_clock =
                matches!(field, Field::Epoch | Field::Unit(Unit::Fraction(_) | Unit::Minute | Unit::Hour));
            of_interval(*field, since_midnight).filter(|_| is_of_clock).ok_or_else(missing)
        }))
    })
}

/// In the epoch, a year has 365.25 days and a month 30.
fn of_interval(field: Field, interval: IntervalMonthDayNano) -> Option<f64> {
    let IntervalMonthDayNano { months, days, nanoseconds } = interval;
    let unit = match field {
        Field::Unit(unit) => unit,
        Field::Epoch => {
            let days = f64::from(months / 12) * 365.25 + f64::from(months % 12) * 30.0 + f64::from(days);
            // Whole microseconds are exact, so the result is rounded only once.
            return Some((days * 86_400e6 + nanoseconds as f64 / 1e3) / 1e6);
        }
        _ => return None,
    };
    Some(match unit {
        Unit::Fraction(ns) => (nanoseconds % NS_PER_MINUTE) as f64 / ns as f64,
        Unit::Minute => (nanoseconds / NS_PER_MINUTE % 60) as f64,
        Unit::Hour => (nanoseconds / NS_PER_MINUTE / 60) as f64,
        Unit::Day => days.into(),
        Unit::Week => (days / 7).into(),
        Unit::Month => (months % 12).into(),
        Unit::Quarter => (months % 12 / 3 + 1).into(),
        Unit::Year => (months / 12).into(),
        Unit::Decade => (months / 120).into(),
        Unit::Century => (months / 1_200).into(),
        Unit::Millennium => (months / 12_000).into(),
    })
}
