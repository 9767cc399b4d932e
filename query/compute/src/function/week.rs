//! Days and weeks of the calendar, counted as MySQL counts them.

use std::sync::Arc;

use arrow::array::Int64Array;
use arrow::datatypes::Int64Type;
use chrono::{Datelike, NaiveDate};
use datafusion::common::DataFusionError;
use datafusion::logical_expr::lit;
use model::{DataType, Result};

use super::call::{Call, value_error};
use super::cast::ticks;
use super::coerce::checked_bigint;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::time::instant;
use super::vector::time::Runs;
use crate::calendar::{Calendar, local};
use crate::expr::{Ty, Typed};

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("week", 1..=2, bind_week, weeks);
    registry.scalar("weekofyear", 1..=1, bind, |calendar, args| map_dates(calendar, args, |d| week(d, 3)));
    registry.scalar("weekday", 1..=1, bind, |calendar, args| {
        map_dates(calendar, args, |d| d.weekday().num_days_from_monday().into())
    });
    registry.scalar("dayofweek", 1..=1, bind, |calendar, args| {
        map_dates(calendar, args, |d| d.weekday().number_from_sunday().into())
    });
}

fn bind(call: &Call<'_>, kernel: &Kernel<Calendar>) -> Result<Typed> {
    let value = instant(call, 0, call.precision)?;
    Ok(kernel.call(call.calendar(value.ty.precision), Ty::plain(DataType::BigInt), vec![ticks(value)?.expr]))
}

fn bind_week(call: &Call<'_>, kernel: &Kernel<Calendar>) -> Result<Typed> {
    let value = instant(call, 0, call.precision)?;
    // A missing or NULL mode is 0.
    let mode = match call.args.get(1).filter(|mode| !mode.ty.is_null()) {
        None => lit(0_i64),
        Some(mode) if mode.integer().is_some_and(|m| !(0..=7).contains(&m)) => {
            return Err(value_error(call.name));
        }
        Some(_) => checked_bigint(call.integer(1)?.clone())?.expr,
    };
    let calendar = call.calendar(value.ty.precision);
    Ok(kernel.call(calendar, Ty::plain(DataType::BigInt), vec![ticks(value)?.expr, mode]))
}

fn map_dates(&calendar: &Calendar, args: &Args<'_>, f: impl Fn(NaiveDate) -> i64) -> Output {
    let mut of_day = |ticks| Ok(local(ticks, calendar.precision, calendar.zone).map(|time| f(time.date())));
    Ok(Arc::new(Runs::days(args.integers(0)?, calendar).map::<Int64Type, DataFusionError>(&mut of_day)?))
}

fn weeks(calendar: &Calendar, args: &Args<'_>) -> Output {
    if let Some(mode) = args.constant_integer(1) {
        return map_dates(calendar, args, |date| week(date, mode));
    }
    let Calendar { precision, zone } = *calendar;
    let rows = args.integers(0)?.iter().zip(args.integers(1)?);
    let weeks =
        rows.map(|(ticks, mode)| Some(week(local(ticks?, precision, zone)?.date(), mode.unwrap_or(0))));
    Ok(Arc::new(weeks.collect::<Int64Array>()))
}

/// Week of the year. Bit 0 of `mode`: weeks begin on Monday, else on Sunday; bit 1: the days before week 1 belong to the
/// last week of the year before, else to week 0; bit 2 swaps what bit 0 implies for week 1: that it has at least four
/// days (Monday), or that it begins with the first first-day (Sunday).
fn week(date: NaiveDate, mode: i64) -> i64 {
    let monday = mode & 1 != 0;
    let from_one = mode & 2 != 0;
    let four_days = (mode & 4 != 0) != monday;
    let day_of_week = |d: NaiveDate| {
        i64::from(if monday {
            d.weekday().num_days_from_monday()
        } else {
            d.weekday().num_days_from_sunday()
        })
    };
    // Day of the year on which week 1 begins; may lie in the year before.
    let first_week = |year: i32| {
        let first = NaiveDate::from_ymd_opt(year, 1, 1).map_or(0, day_of_week);
        match (four_days, first) {
            (true, f) if f <= 3 => -f,
            (false, 0) => 0,
            (_, f) => 7 - f,
        }
    };
    let day = i64::from(date.ordinal0());
    let begin = first_week(date.year());
    if day < begin {
        if !from_one {
            return 0;
        }
        let before = NaiveDate::from_ymd_opt(date.year() - 1, 12, 31).map_or(365, |d| i64::from(d.ordinal()));
        return (day + before - first_week(date.year() - 1)).div_euclid(7) + 1;
    }
    let number = (day - begin).div_euclid(7) + 1;
    let days = NaiveDate::from_ymd_opt(date.year(), 12, 31).map_or(365, |d| i64::from(d.ordinal()));
    if from_one && day >= days + first_week(date.year() + 1) {
        return 1;
    }
    number
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weeks_in_every_mode() {
        for (date, weeks) in [
            ((2024, 1, 1), [0, 1, 53, 1, 1, 1, 1, 1]),
            ((2021, 1, 3), [1, 0, 1, 53, 1, 0, 1, 52]),
            ((2020, 12, 31), [52, 53, 52, 53, 53, 52, 53, 52]),
            ((2016, 1, 1), [0, 0, 52, 53, 0, 0, 52, 52]),
        ] {
            let day = NaiveDate::from_ymd_opt(date.0, date.1, date.2).unwrap();
            for (mode, expected) in weeks.into_iter().enumerate() {
                assert_eq!(week(day, i64::try_from(mode).unwrap()), expected, "{day} mode {mode}");
            }
        }
    }
}
