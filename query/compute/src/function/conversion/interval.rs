//! Arithmetic with intervals.

use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, AsArray as _, Decimal128Array, Decimal256Array, IntervalMonthDayNanoArray,
};
use arrow::compute::cast;
use arrow::datatypes::{Decimal256Type, IntervalMonthDayNano, IntervalMonthDayNanoType, i256};
use arrow_schema::DataType as Arrow;
use chrono::Months;
use datafusion::common::Result as DfResult;
use model::Zone;

use super::interval_text::parse_interval;
use super::time::{self, DAY_NS, SECOND_NS, out_of_range};
use super::{INTERVAL, SORTABLE};
use crate::error::to_datafusion;

/// The length of a month wherever no date says more, as in PostgreSQL.
const MONTH_DAYS: i32 = 30;

/// Whether it is an interval, or a duration: the difference of two timestamps.
pub(super) fn is_interval(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Interval(_) | Arrow::Duration(_))
}

/// Intervals, durations, times of day or text as intervals. A duration has one day for each 24 hours.
pub(super) fn intervals(array: &ArrayRef) -> DfResult<IntervalMonthDayNanoArray> {
    match array.data_type() {
        Arrow::Duration(_) | Arrow::Time64(_) => {}
        Arrow::Interval(_) | Arrow::Null => {
            return Ok(cast(array, &INTERVAL)?.as_primitive::<IntervalMonthDayNanoType>().clone());
        }
        _ => {
            let parse = |text: &str| parse_interval(text, None).map_err(to_datafusion);
            let texts = cast(array, &Arrow::Utf8)?;
            return texts.as_string::<i32>().iter().map(|text| text.map(parse).transpose()).collect();
        }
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
    Ok(intervals(array)?.unary(length))
}

/// The length by which an interval compares, in nanoseconds.
pub fn length(interval: IntervalMonthDayNano) -> i128 {
    let days = i128::from(interval.months) * i128::from(MONTH_DAYS) + i128::from(interval.days);
    days * DAY_NS + i128::from(interval.nanoseconds)
}

/// Numbers with the length of each interval in the upper half, and its months and days in the lower.
pub(super) fn sortable(array: &ArrayRef) -> DfResult<ArrayRef> {
    let numbers: Decimal256Array = intervals(array)?.unary(|interval| {
        let (months, days) = (interval.months.cast_unsigned(), interval.days.cast_unsigned());
        i256::from_parts((u128::from(months) << 32) | u128::from(days), length(interval))
    });
    Ok(Arc::new(numbers.with_data_type(SORTABLE)))
}

/// The inverse of [`sortable`].
#[expect(clippy::cast_possible_truncation, reason = "each part came from its type")]
pub(super) fn from_sortable(array: &ArrayRef) -> DfResult<ArrayRef> {
    let numbers = cast(array, &SORTABLE)?;
    let intervals: IntervalMonthDayNanoArray = numbers.as_primitive::<Decimal256Type>().unary(|number| {
        let (calendar, total) = number.to_parts();
        let days = IntervalMonthDayNano::new((calendar >> 32) as i32, calendar as i32, 0);
        IntervalMonthDayNano { nanoseconds: total.wrapping_sub(length(days)) as i64, ..days }
    });
    Ok(Arc::new(intervals))
}

/// The intervals, or NULL where those of `others` have the same length.
pub(super) fn null_if(array: &ArrayRef, others: &ArrayRef) -> DfResult<ArrayRef> {
    let are_equal = arrow::compute::kernels::cmp::eq(&lengths(array)?, &lengths(others)?)?;
    Ok(arrow::compute::nullif(array, &are_equal)?)
}

/// Adds `sign` times `step` to an instant. Months and days move the wall clock, and the rest is elapsed time.
pub fn shifted(start: i128, step: IntervalMonthDayNano, sign: i8, zone: Zone) -> DfResult<i128> {
    let mut moved = start;
    if sign != 0 && (step.months != 0 || step.days != 0) {
        let wall = add_months(time::wall_clock(start, zone), i64::from(step.months) * i64::from(sign))?;
        moved = time::instant(wall + i128::from(step.days) * i128::from(sign) * DAY_NS, zone);
    }
    Ok(moved + i128::from(step.nanoseconds) * i128::from(sign))
}

/// Applies [`shifted`] to each row.
pub(super) fn shift(times: &ArrayRef, steps: &ArrayRef, sign: i8, zone: Zone) -> DfResult<ArrayRef> {
    let zone = if matches!(times.data_type(), Arrow::Timestamp(_, Some(_))) { zone } else { Zone::UTC };
    let (starts, steps) = (time::to_nanos(times)?, intervals(steps)?);
    let ends = starts.iter().zip(&steps).map(|(start, step)| {
        start.zip(step).map(|(start, step)| shifted(start, step, sign, zone)).transpose()
    });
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
