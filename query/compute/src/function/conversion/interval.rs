//! Arithmetic with intervals.

use arrow::array::{Array as _, ArrayRef, AsArray as _, Decimal128Array, IntervalMonthDayNanoArray};
use arrow::compute::cast;
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType};
use arrow_schema::DataType as Arrow;
use chrono::Months;
use datafusion::common::Result as DfResult;
use model::Zone;

use super::INTERVAL;
use super::time::{self, DAY_NS, SECOND_NS, out_of_range};

/// The length of a month wherever no date says more, as in PostgreSQL.
const MONTH_DAYS: i32 = 30;

/// Whether it is an interval, or a duration: the difference of two timestamps.
pub(super) fn is_interval(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Interval(_) | Arrow::Duration(_))
}

/// Intervals or durations as intervals. A duration has one day for each 24 hours.
pub(super) fn intervals(array: &ArrayRef) -> DfResult<IntervalMonthDayNanoArray> {
    if !matches!(array.data_type(), Arrow::Duration(_)) {
        return Ok(cast(array, &INTERVAL)?.as_primitive::<IntervalMonthDayNanoType>().clone());
    }
    time::to_nanos(array)?.try_unary(|nanos| {
        match (i32::try_from(nanos / DAY_NS), i64::try_from(nanos % DAY_NS)) {
            (Ok(days), Ok(rest)) => Ok(IntervalMonthDayNano::new(0, days, rest)),
            _ => Err(out_of_range()),
        }
    })
}

/// The lengths by which intervals compare, in nanoseconds.
pub(super) fn lengths(array: &ArrayRef) -> DfResult<Decimal128Array> {
    Ok(intervals(array)?.unary(|interval| {
        let days = i128::from(interval.months) * i128::from(MONTH_DAYS) + i128::from(interval.days);
        days * DAY_NS + i128::from(interval.nanoseconds)
    }))
}

/// Adds `sign` times the intervals. Months and days move the wall clock, and the rest is elapsed time.
pub(super) fn shift(times: &ArrayRef, steps: &ArrayRef, sign: i8, zone: Zone) -> DfResult<ArrayRef> {
    let zone = if matches!(times.data_type(), Arrow::Timestamp(_, Some(_))) { zone } else { Zone::UTC };
    let shifted = |start: i128, step: IntervalMonthDayNano| -> DfResult<i128> {
        let mut moved = start;
        if step.months != 0 || step.days != 0 {
            let wall = add_months(time::wall_clock(start, zone), i64::from(step.months) * i64::from(sign))?;
            moved = time::instant(wall + i128::from(step.days) * i128::from(sign) * DAY_NS, zone);
        }
        Ok(moved + i128::from(step.nanoseconds) * i128::from(sign))
    };
    let (starts, steps) = (time::to_nanos(times)?, intervals(steps)?);
    let ends = starts
        .iter()
        .zip(&steps)
        .map(|(start, step)| start.zip(step).map(|(start, step)| shifted(start, step)).transpose());
    time::from_nanos(&ends.collect::<DfResult<_>>()?, times.data_type())
}

fn add_months(wall: i128, months: i64) -> DfResult<i128> {
    if months == 0 {
        return Ok(wall);
    }
    let start = time::date_time(wall)?;
    let count = Months::new(u32::try_from(months.unsigned_abs()).map_err(|_| out_of_range())?);
    let end = if months < 0 { start.checked_sub_months(count) } else { start.checked_add_months(count) };
    Ok(i128::from(end.ok_or_else(out_of_range)?.and_utc().timestamp()) * SECOND_NS
        + wall.rem_euclid(SECOND_NS))
}
