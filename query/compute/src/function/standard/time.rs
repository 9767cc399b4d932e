//! Rounds timestamps down to calendar units and to bins.

use arrow::array::{ArrayRef, Int64Array};
use arrow::datatypes::{Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use chrono::{Datelike, Days, NaiveDate, NaiveTime};
use model::{Error, Precision, Result, Zone};

use super::arguments::{Arguments, NS_PER_DAY};
use super::arithmetic::whole;
use super::definition::Param::{Double, Interval, Text, Time};
use super::definition::{Definition, Returns};
use crate::calendar::{Calendar, WallClock, checked_add_months, local, zone_text};
use crate::function::vector::time::{Runs, floor_to_step, map_elapsed};

/// 2000-01-01, from which bins of months count.
pub(super) const YEAR_2000_S: i64 = 946_684_800;

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new("date_trunc", &[Text, Time, Text], Returns::Argument(1), date_trunc).optional(1),
    Definition::new("date_trunc", &[Text, Interval], Returns::Interval, truncate_intervals),
    Definition::new("date_bin", &[Interval, Time, Time], Returns::Argument(1), |args| bin(args, 0))
        .optional(1),
    Definition::new("to_timestamp", &[Double], Returns::Instant, from_epoch),
];

/// `date_trunc` of an interval in a plan.
pub(super) const INTERVAL_TRUNC: &str = "interval_trunc";
/// Replaces the abbreviation of a zone with its offset.
pub(super) const ZONE_ARGUMENT: &str = "zone_argument";

pub(super) const INTERNAL: &[Definition] = &[
    Definition::new(INTERVAL_TRUNC, &[Text, Interval], Returns::Interval, truncate_intervals),
    Definition::new(ZONE_ARGUMENT, &[Text], Returns::Text, zone_argument),
];

/// A unit of `date_trunc` or a field of `date_part`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// A second or a fraction of it, in nanoseconds.
    Fraction(i64),
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
}

impl Unit {
    /// Reads a lowercase name, singular or plural, or its abbreviation.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let singular = name.strip_suffix('s').filter(|singular| singular.len() > 1);
        Some(match singular.unwrap_or(name) {
            "nanosecond" => Self::Fraction(1),
            "microsecond" | "us" => Self::Fraction(1_000),
            "millisecond" | "ms" => Self::Fraction(1_000_000),
            "second" | "sec" | "s" => Self::Fraction(1_000_000_000),
            "minute" | "min" | "m" => Self::Minute,
            "hour" | "hr" | "h" => Self::Hour,
            "day" | "d" => Self::Day,
            "week" | "w" => Self::Week,
            "month" | "mon" => Self::Month,
            "quarter" => Self::Quarter,
            "year" | "yr" | "y" => Self::Year,
            "decade" => Self::Decade,
            "century" => Self::Century,
            "millennium" => Self::Millennium,
            _ => return None,
        })
    }

    /// The length in ticks of a unit below a day.
    fn ticks(self, precision: Precision) -> Option<i64> {
        let ns = match self {
            Self::Fraction(ns) => ns,
            Self::Minute => 60_000_000_000,
            Self::Hour => 3_600_000_000_000,
            _ => return None,
        };
        Some((ns / precision.ns_per_tick()).max(1))
    }

    /// The first day of the unit that contains `date`.
    fn first_day(self, date: NaiveDate) -> Option<NaiveDate> {
        let year = date.year();
        let (year, month0) = match self {
            Self::Fraction(_) | Self::Minute | Self::Hour | Self::Day => return Some(date),
            Self::Week => {
                return date.checked_sub_days(Days::new(date.weekday().num_days_from_monday().into()));
            }
            Self::Month => (year, date.month0()),
            Self::Quarter => (year, date.month0() / 3 * 3),
            Self::Year => (year, 0),
            Self::Decade => (year - year.rem_euclid(10), 0),
            Self::Century => (year - (year - 1).rem_euclid(100), 0),
            Self::Millennium => (year - (year - 1).rem_euclid(1000), 0),
        };
        NaiveDate::from_ymd_opt(year, month0 + 1, 1)
    }
}

/// Parses an argument again only when it differs from the previous row's.
pub(super) struct Memo<'a, T>(pub(super) Option<(&'a str, T)>);

impl<'a, T> Memo<'a, T> {
    #[inline]
    pub(super) fn get(&mut self, text: &'a str, parse: impl FnOnce(&str) -> Result<T>) -> Result<&T> {
        let entry = match self.0.take().filter(|(known, _)| std::ptr::eq(*known, text) || *known == text) {
            Some(entry) => entry,
            None => (text, parse(text)?),
        };
        Ok(&self.0.insert(entry).1)
    }
}

pub(super) fn zone_named(args: &Arguments<'_>, name: &str) -> Result<Zone> {
    let unknown = || args.invalid(format_args!("unknown time zone {name:?}"));
    Zone::parse(name).ok_or_else(|| unknown().hint("use a name such as 'Europe/Berlin'"))
}

fn zone_argument(args: &Arguments<'_>) -> Result<ArrayRef> {
    let names = args.texts(0)?;
    args.map_bytes(|row| {
        let name = names.get(row)?;
        Some(Ok(Zone::abbreviated(name).map_or_else(|| name.to_owned(), zone_text)))
    })
}

fn truncate_intervals(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (units, intervals) = (args.texts(0)?, args.intervals(1)?);
    let mut last_unit = Memo(None);
    let unit = |name: &str| {
        Unit::parse(&name.to_ascii_lowercase()).filter(|unit| *unit != Unit::Week).ok_or_else(|| {
            let hint = "use second, minute, hour, day, month, quarter or year";
            args.invalid(format_args!("an interval has no unit {name:?}")).hint(hint)
        })
    };
    args.map::<IntervalMonthDayNanoType>(|row| {
        let (name, interval) = (units.get(row)?, intervals.get(row)?);
        Some(last_unit.get(name, unit).map(|unit| truncate_interval(interval, *unit)))
    })
}

/// Drops the parts below `unit`. No part carries over into another.
fn truncate_interval(interval: IntervalMonthDayNano, unit: Unit) -> IntervalMonthDayNano {
    let IntervalMonthDayNano { months, days, nanoseconds } = interval;
    let step = match unit {
        Unit::Fraction(_) | Unit::Minute | Unit::Hour | Unit::Day | Unit::Week => {
            let kept = unit.ticks(Precision::Ns).map_or(0, |length| nanoseconds - nanoseconds % length);
            return IntervalMonthDayNano::new(months, days, kept);
        }
        Unit::Month => 1,
        Unit::Quarter => 3,
        Unit::Year => 12,
        Unit::Decade => 120,
        Unit::Century => 1_200,
        Unit::Millennium => 12_000,
    };
    IntervalMonthDayNano::new(months - months % step, 0, 0)
}

fn date_trunc(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (units, (times, calendar)) = (args.texts(0)?, args.times(1)?);
    let zones = args.has(2).then(|| args.texts(2)).transpose()?;
    let (mut last_unit, mut last_zone) = (Memo(None), Memo(None));
    let unit = |name: &str| {
        Unit::parse(&name.to_ascii_lowercase()).ok_or_else(|| {
            let hint =
                "use second, minute, hour, day, week, month, quarter or year, or date_bin for other lengths";
            args.invalid(format_args!("unknown unit {name:?}")).hint(hint)
        })
    };
    let zone = |name: &str| zone_named(args, name);
    let constant_zone = zones.as_ref().map_or(Some(calendar.zone), |zones| Zone::parse(zones.constant()?));
    if let (Some(Ok(unit)), Some(zone), Some(times)) =
        (units.constant().map(unit), constant_zone, times.rows())
        && let Some(starts) = truncate_all(args, times, unit, Calendar { zone, ..calendar })
    {
        return starts;
    }
    args.map_times(|row| {
        let (name, ticks) = (units.get(row)?, times.get(row)?);
        let zone = match &zones {
            Some(zones) => last_zone.get(zones.get(row)?, zone).copied(),
            None => Ok(calendar.zone),
        };
        Some(zone.and_then(|zone| {
            let start = truncate(ticks, *last_unit.get(name, unit)?, Calendar { zone, ..calendar });
            start.ok_or_else(|| args.out_of_range("timestamp"))
        }))
    })
}

/// [`truncate`] for a constant unit and zone. Declines unusual times.
fn truncate_all(
    args: &Arguments<'_>,
    times: &Int64Array,
    unit: Unit,
    calendar: Calendar,
) -> Option<Result<ArrayRef>> {
    let Some(length) = unit.ticks(calendar.precision) else {
        return Some(map_days(args, times, calendar, |ticks| truncate(ticks, unit, calendar)));
    };
    let starts = match WallClock::new(calendar.zone, calendar.precision) {
        WallClock::Fixed(offset) => floor_to_step(times.values(), -offset, length),
        WallClock::Named(..) => {
            map_elapsed(times.values(), calendar, length, |ticks, elapsed| ticks - elapsed)
        }
    };
    Some(args.finish(starts?))
}

/// Maps timestamps with a function that depends only on their local date.
pub(super) fn map_days(
    args: &Arguments<'_>,
    times: &Int64Array,
    calendar: Calendar,
    f: impl Fn(i64) -> Option<i64>,
) -> Result<ArrayRef> {
    let mut of_day = |ticks| f(ticks).map(Some).ok_or_else(|| args.out_of_range("timestamp"));
    args.as_times(&Runs::days(times, calendar).map::<Int64Type, Error>(&mut of_day)?)
}

/// Units below a day keep the offset of `ticks`, so the two hours that a clock repeats stay apart.
fn truncate(ticks: i64, unit: Unit, Calendar { precision, zone }: Calendar) -> Option<i64> {
    let clock = WallClock::new(zone, precision);
    if let Some(length) = unit.ticks(precision) {
        return ticks.checked_sub(i64::try_from(clock.reading(ticks)).ok()?.rem_euclid(length));
    }
    let first = unit.first_day(local(ticks, precision, zone)?.date())?;
    let seconds = first.and_time(NaiveTime::MIN).and_utc().timestamp();
    Some(clock.instant(seconds.checked_mul(precision.ticks_per_second())?.into()))
}

/// The length of a bin.
#[derive(Debug)]
pub(super) enum Stride {
    Ticks(i64),
    Months(i64),
}

pub(super) fn stride(args: &Arguments<'_>, interval: IntervalMonthDayNano, tick_ns: i64) -> Result<Stride> {
    let ns = i128::from(interval.days) * i128::from(NS_PER_DAY) + i128::from(interval.nanoseconds);
    let refused =
        |reason| -> Error { args.invalid(reason).hint("use a stride such as INTERVAL '15 minutes'") };
    match (interval.months, ns) {
        (1.., 0) => Ok(Stride::Months(interval.months.into())),
        (0, 1..) if ns % i128::from(tick_ns) != 0 => {
            Err(refused("the stride must be a multiple of the timestamp's precision"))
        }
        (0, 1..) => i64::try_from(ns / i128::from(tick_ns))
            .map(Stride::Ticks)
            .map_err(|_| args.out_of_range("stride")),
        (1.., _) => Err(refused("a stride cannot mix months with days or time")),
        _ => Err(refused("the stride must be positive")),
    }
}

/// Without an origin, fixed bins count from `origin_s` and months from the start of the local year 2000.
pub(super) fn bin(args: &Arguments<'_>, origin_s: i64) -> Result<ArrayRef> {
    let (intervals, (times, calendar)) = (args.intervals(0)?, args.times(1)?);
    let origins = args.has(2).then(|| args.times(2)).transpose()?;
    let Calendar { precision, zone } = calendar;
    let clock = WallClock::new(zone, precision);
    let year_2000 = clock.instant((YEAR_2000_S * precision.ticks_per_second()).into());
    let is_instant = |index| args.array(index).is_ok_and(|array| has_zone(array.data_type()));
    // An origin without a zone is a local time.
    let is_origin_local = is_instant(1) && !is_instant(2);
    let to_ticks = |origin: i64, of: &Calendar| {
        let ns = i128::from(origin) * i128::from(of.precision.ns_per_tick());
        let origin = ns.div_euclid(precision.ns_per_tick().into());
        if is_origin_local { clock.instant(origin).into() } else { origin }
    };
    let all_at_once = || match stride(args, intervals.constant()?, precision.ns_per_tick()).ok()? {
        Stride::Ticks(length) => {
            let origin = match &origins {
                Some((origins, of)) => i64::try_from(to_ticks(origins.constant()?, of)).ok()?,
                None => origin_s * precision.ticks_per_second(),
            };
            Some(args.finish(floor_to_step(times.rows()?.values(), origin, length)?))
        }
        // These bins begin at local midnight.
        Stride::Months(months) if origins.is_none() => {
            Some(map_days(args, times.rows()?, calendar, |ticks| {
                month_bin(ticks, year_2000, months, calendar)
            }))
        }
        Stride::Months(_) => None,
    };
    if let Some(starts) = all_at_once() {
        return starts;
    }
    let mut last = (IntervalMonthDayNano::ZERO, None);
    args.map_times(|row| {
        let (interval, ticks) = (intervals.get(row)?, times.get(row)?);
        let origin = match &origins {
            Some((origins, of)) => Some(to_ticks(origins.get(row)?, of)),
            None => None,
        };
        if last.0 != interval || last.1.is_none() {
            match stride(args, interval, precision.ns_per_tick()) {
                Ok(stride) => last = (interval, Some(stride)),
                Err(error) => return Some(Err(error)),
            }
        }
        let origin = |default: i64| origin.map_or(Some(default), |origin| i64::try_from(origin).ok());
        let start = match *last.1.as_ref()? {
            Stride::Ticks(length) => origin(origin_s * precision.ticks_per_second())
                .and_then(|origin| ticks.checked_sub(ticks.checked_sub(origin)?.rem_euclid(length))),
            Stride::Months(months) => {
                origin(year_2000).and_then(|origin| month_bin(ticks, origin, months, calendar))
            }
        };
        Some(start.ok_or_else(|| args.out_of_range("timestamp")))
    })
}

fn has_zone(data_type: &arrow_schema::DataType) -> bool {
    matches!(data_type, arrow_schema::DataType::Timestamp(_, Some(_)))
}

pub(super) fn month_bin(
    ticks: i64,
    origin: i64,
    months: i64,
    Calendar { precision, zone }: Calendar,
) -> Option<i64> {
    let month =
        |ticks| local(ticks, precision, zone).map(|t| i64::from(t.year()) * 12 + i64::from(t.month0()));
    let elapsed = (month(ticks)? - month(origin)?).div_euclid(months) * months;
    let start = checked_add_months(origin, elapsed, precision, zone)?;
    if start <= ticks { Some(start) } else { checked_add_months(origin, elapsed - months, precision, zone) }
}

/// A double holds a present-day time to the microsecond.
fn from_epoch(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (seconds, precision) = (args.doubles(0)?, args.calendar.precision);
    args.map_times(|row| {
        let micros = whole((seconds.get(row)? * 1e6).round());
        let ticks = micros.and_then(|micros| micros.checked_mul(1_000 / precision.ns_per_tick()));
        let is_in_calendar = |ticks: &i64| local(*ticks, precision, Zone::UTC).is_some();
        Some(ticks.filter(is_in_calendar).ok_or_else(|| args.out_of_range("timestamp")))
    })
}
