//! `time_bucket` with TimescaleDB's arguments. With an origin or nothing else, it is `date_bin` with another default.
//!
//! Its days are those of UTC, as in the plans of earlier releases. The planner replaces it with `local_time_bucket`, whose
//! days follow the session's zone.

use arrow::array::ArrayRef;
use arrow::datatypes::{Int64Type, IntervalMonthDayNano};
use arrow_schema::DataType as Arrow;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable as _};
use model::{Precision, Result, Zone};

use super::arguments::{Arguments, NS_PER_DAY};
use super::definition::Param::{Instant, Integer, Interval, Local, Text, Time};
use super::definition::{Definition, Returns};
use super::time::{Memo, Stride, YEAR_2000_S, bin, map_days, month_bin, stride, zone_named};
use super::udf::StandardUdf;
use crate::calendar::{Calendar, WallClock, checked_add_months};

const NAME: &str = "time_bucket";
const LOCAL: &str = "local_time_bucket";
/// Monday 2000-01-03, so that weekly buckets start on Mondays.
const ORIGIN_S: i64 = 946_857_600;

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new(NAME, &[Integer, Integer, Integer], Returns::Integer, of_integers).optional(1),
    Definition::new(NAME, &[Interval, Instant, Text, Instant, Interval], Returns::Argument(1), in_zone)
        .optional(2),
    Definition::new(NAME, &[Interval, Local, Time], Returns::Argument(1), |args| bin(args, ORIGIN_S))
        .optional(1),
    Definition::new(NAME, &[Interval, Local, Interval], Returns::Argument(1), |args| {
        with_offset(args, false)
    }),
];

pub(super) const INTERNAL: &[Definition] = &[
    Definition::new(LOCAL, &[Interval, Local, Time], Returns::Argument(1), in_session_zone).optional(1),
    Definition::new(LOCAL, &[Interval, Local, Interval], Returns::Argument(1), |args| {
        with_offset(args, true)
    }),
];

/// Gives `expr` the days of the session's zone, if it is a call of `time_bucket` for an instant that names no zone. Runs
/// after type coercion.
#[must_use]
pub fn with_local_days(expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::ScalarFunction(call) = &expr else { return expr };
    let own = call.func.inner().downcast_ref::<StandardUdf>().filter(|_| call.name() == NAME);
    let Some(calendar) = own.map(|udf| udf.calendar).filter(|calendar| calendar.zone != Zone::UTC) else {
        return expr;
    };
    let types = Vec::from_iter(call.args.iter().map(|arg| arg.get_type(schema).unwrap_or(Arrow::Null)));
    match types.as_slice() {
        [_, Arrow::Timestamp(_, Some(_))]
        | [_, Arrow::Timestamp(_, Some(_)), Arrow::Timestamp(..) | Arrow::Interval(_) | Arrow::Duration(_)] => {
            StandardUdf::build(LOCAL, calendar).call(call.args.clone())
        }
        _ => expr,
    }
}

/// Whether buckets of `width` follow the session's zone. `'1 day'` does, and `'24 hours'` does not.
pub(super) const fn is_local(width: IntervalMonthDayNano, has_local_days: bool) -> bool {
    width.months != 0 || (has_local_days && width.nanoseconds == 0)
}

fn of_integers(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (widths, values, offsets) = (args.integers(0)?, args.integers(1)?, args.integers_or(2, 0)?);
    args.map::<Int64Type>(|row| {
        let (width, value, offset) = (widths.get(row)?, values.get(row)?, offsets.get(row)?);
        if width < 1 {
            return Some(Err(args.invalid("the width must be positive")));
        }
        Some(floor(value, offset, width).ok_or_else(|| args.out_of_range("bucket")))
    })
}

/// The greatest `origin` plus a multiple of `step` that is not above `value`.
pub(super) fn floor(value: i64, origin: i64, step: i64) -> Option<i64> {
    value.checked_sub((value.rem_euclid(step) - origin.rem_euclid(step)).rem_euclid(step))
}

fn in_session_zone(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (widths, (times, calendar)) = (args.intervals(0)?, args.times(1)?);
    let origins = args.has(2).then(|| args.times(2)).transpose()?;
    if let Some(width) = widths.constant() {
        if width.months != 0 || width.nanoseconds != 0 {
            return bin(args, ORIGIN_S);
        }
        if let (None, Some(times), Ok(stride)) =
            (&origins, times.rows(), stride(args, width, calendar.precision.ns_per_tick()))
        {
            let buckets = Buckets::new(calendar, width);
            return map_days(args, times, calendar, |ticks| buckets.checked_start(&stride, ticks));
        }
    }
    args.map_times(|row| {
        let (width, ticks) = (widths.get(row)?, times.get(row)?);
        let origin = match &origins {
            Some((origins, of)) => Some(converted(origins.get(row)?, of.precision, calendar.precision)),
            None => None,
        };
        let zone = if is_local(width, true) { calendar.zone } else { Zone::UTC };
        Some(Buckets { origin, ..Buckets::new(Calendar { zone, ..calendar }, width) }.start(args, ticks))
    })
}

fn converted(ticks: i64, from: Precision, to: Precision) -> i128 {
    (i128::from(ticks) * i128::from(from.ns_per_tick())).div_euclid(to.ns_per_tick().into())
}

fn with_offset(args: &Arguments<'_>, has_local_days: bool) -> Result<ArrayRef> {
    let (strides, (times, calendar), offsets) = (args.intervals(0)?, args.times(1)?, args.intervals(2)?);
    args.map_times(|row| {
        let (width, ticks, offset) = (strides.get(row)?, times.get(row)?, offsets.get(row)?);
        let zone = if is_local(width, has_local_days) { calendar.zone } else { Zone::UTC };
        Some(
            Buckets { calendar: Calendar { zone, ..calendar }, width, origin: None, offset }
                .start(args, ticks),
        )
    })
}

/// An origin or offset that is NULL counts as missing.
fn in_zone(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (strides, (times, calendar), zones) = (args.intervals(0)?, args.times(1)?, args.texts(2)?);
    let origins = args.has(3).then(|| args.times(3)).transpose()?;
    let offsets = args.has(4).then(|| args.intervals(4)).transpose()?;
    let mut last_zone = Memo(None);
    args.map_times(|row| {
        let (width, ticks) = (strides.get(row)?, times.get(row)?);
        let origin = origins
            .as_ref()
            .and_then(|(origins, of)| Some(converted(origins.get(row)?, of.precision, calendar.precision)));
        let offset = offsets.as_ref().and_then(|offsets| offsets.get(row)).unwrap_or_default();
        let zone = last_zone.get(zones.get(row)?, |name| zone_named(args, name));
        Some(zone.and_then(|zone| {
            Buckets { calendar: Calendar { zone: *zone, ..calendar }, width, origin, offset }
                .start(args, ticks)
        }))
    })
}

/// Buckets of equal length on the wall clock of a zone.
#[derive(Debug)]
pub(super) struct Buckets {
    calendar: Calendar,
    width: IntervalMonthDayNano,
    /// An instant in ticks.
    origin: Option<i128>,
    offset: IntervalMonthDayNano,
}

impl Buckets {
    /// With the default origin and no offset.
    pub(super) fn new(calendar: Calendar, width: IntervalMonthDayNano) -> Self {
        Self { calendar, width, origin: None, offset: IntervalMonthDayNano::ZERO }
    }

    fn start(&self, args: &Arguments<'_>, ticks: i64) -> Result<i64> {
        let stride = stride(args, self.width, self.calendar.precision.ns_per_tick())?;
        self.checked_start(&stride, ticks).ok_or_else(|| args.out_of_range("timestamp"))
    }

    pub(super) fn checked_start(&self, stride: &Stride, ticks: i64) -> Option<i64> {
        let Calendar { precision, zone } = self.calendar;
        let clock = WallClock::new(zone, precision);
        let reading = |ticks: i64| i64::try_from(clock.reading(ticks)).ok();
        let origin = |default_s: i64| match self.origin {
            Some(origin) => reading(origin.try_into().ok()?),
            None => Some(default_s * precision.ticks_per_second()),
        };
        let wall = reading(ticks)?;
        let shifted = shift(wall, self.offset, -1, precision)?;
        let start = match *stride {
            Stride::Ticks(length) => floor(shifted, origin(ORIGIN_S)?, length)?,
            Stride::Months(months) => {
                month_bin(shifted, origin(YEAR_2000_S)?, months, Calendar { precision, zone: Zone::UTC })?
            }
        };
        let start = shift(start, self.offset, 1, precision)?;
        // Buckets below a day keep the offset of `ticks`, so the two hours that a clock repeats stay apart.
        let same_offset = ticks.checked_sub(wall.checked_sub(start)?)?;
        let is_short =
            matches!(stride, Stride::Ticks(length) if *length < NS_PER_DAY / precision.ns_per_tick());
        Some(if is_short && reading(same_offset)? == start {
            same_offset
        } else {
            clock.instant(start.into())
        })
    }
}

/// Moves a wall-clock time by `sign` times `step`.
fn shift(wall: i64, step: IntervalMonthDayNano, sign: i64, precision: Precision) -> Option<i64> {
    let tick_ns = precision.ns_per_tick();
    let ticks =
        i64::from(step.days).checked_mul(NS_PER_DAY / tick_ns)?.checked_add(step.nanoseconds / tick_ns)?;
    let months = |wall: i64| match step.months {
        0 => Some(wall),
        months => checked_add_months(wall, sign * i64::from(months), precision, Zone::UTC),
    };
    // The reverse order going back, so that a bucket does not start after its rows.
    if sign > 0 { months(wall)?.checked_add(ticks) } else { months(wall.checked_sub(ticks)?) }
}
