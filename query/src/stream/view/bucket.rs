//! The INTERVAL that has the same windows as a call of `time_bucket`.
//!
//! The two count from different origins, so the INTERVAL may need an offset.

use compute::function::conversion::parse_interval;
use model::{DurationLiteral, Result, TimeUnit, Value, Zone};
use sql::ast::{Expr, ViewTerm, Window, WindowDuration};

use super::refused;
use crate::stream::source::Source;
use crate::stream::syntax::pseudo;

pub(super) const TIME_BUCKET: &str = "time_bucket";
pub(super) const USAGE: &str = "write time_bucket('1 hour', ts) or time_bucket('1 day', ts, 'Europe/Berlin'); \
    for an offset, use a clause such as INTERVAL(1d, 6h), and for shifts see `tidemark manual recipes`";

const DAY_NS: i64 = 86_400_000_000_000;
/// From INTERVAL's 1970-01-01 to `time_bucket`'s Monday 2000-01-03.
const ORIGIN_NS: i64 = 10_959 * DAY_NS;
/// From INTERVAL's January 1900 to `time_bucket`'s January 2000.
const ORIGIN_MONTHS: i64 = 1_200;

/// The windows of a call.
#[derive(Debug, PartialEq)]
pub(super) struct Bucket {
    pub window: Window,
    /// The zone that the window needs, unless the session's will do.
    pub zone: Option<Zone>,
}

impl Bucket {
    /// `None` unless `term` is a call of `time_bucket`.
    pub(super) fn of(term: &ViewTerm, source: &Source<'_>) -> Result<Option<Self>> {
        match &term.expr {
            Expr::Function { name, args, .. } if name == TIME_BUCKET => {
                Self::of_arguments(args, source).map(Some).map_err(|error| error.with_place(term.at.0))
            }
            _ => Ok(None),
        }
    }

    fn of_arguments(args: &[Expr], source: &Source<'_>) -> Result<Self> {
        let (width, time, zone) = match args {
            [Expr::Literal(Value::Text(width)), time] => (width, time, None),
            [Expr::Literal(Value::Text(width)), time, Expr::Literal(Value::Text(name))] => {
                let unknown =
                    || refused(format_args!("the zone, origin or offset '{name}' of time_bucket"), USAGE);
                (width, time, Some(Zone::parse_standard(name).ok_or_else(unknown)?))
            }
            _ => return Err(refused("time_bucket with these arguments", USAGE)),
        };
        let tick_ns = source.bind(time)?.ty.precision.ns_per_tick();
        if !source.is_same(time, &pseudo("_rowts")) {
            return Err(refused("time_bucket of another value than the primary timestamp", USAGE));
        }
        let parsed = parse_interval(width, None)?;
        let ns = i64::from(parsed.days).checked_mul(DAY_NS).and_then(|ns| ns.checked_add(parsed.nanoseconds));
        let (length, offset, zone) = match (i64::from(parsed.months), ns) {
            (count @ 1.., Some(0)) => {
                let months = |count| DurationLiteral { count, unit: TimeUnit::Month };
                (months(count), months(ORIGIN_MONTHS % count), zone)
            }
            (0, Some(ns @ 1..)) if ns % DAY_NS == 0 => {
                // Unlike '1 day', '24 hours' does not follow the session's zone.
                let utc = (parsed.nanoseconds != 0).then_some(Zone::UTC);
                (literal(ns), literal(ORIGIN_NS % ns), zone.or(utc))
            }
            (0, Some(1..)) if zone.is_some_and(|zone| zone != Zone::UTC) => {
                let hint =
                    "leave out the zone; if it is not a whole number of hours from UTC, use '15 minutes'";
                return Err(refused("a time zone for a time_bucket that is not whole days", hint));
            }
            (0, Some(ns @ 1..)) if ns % tick_ns == 0 => (literal(ns), literal(ORIGIN_NS % ns), None),
            _ => {
                let hint = "use a positive number of months, or of the source's ticks";
                return Err(refused(format_args!("the width '{width}' of time_bucket"), hint));
            }
        };
        let offset = (offset.count > 0).then_some(WindowDuration::Literal(offset));
        let interval = WindowDuration::Literal(length);
        Ok(Self { window: Window::Interval { interval, offset, sliding: None, closes_right: false }, zone })
    }
}

/// `ns` in the longest unit that divides it.
fn literal(ns: i64) -> DurationLiteral {
    use TimeUnit::{Day, Hour, Microsecond, Millisecond, Minute, Nanosecond, Second};
    let found = [Day, Hour, Minute, Second, Millisecond, Microsecond].into_iter().find_map(|unit| {
        let unit_ns = unit.fixed_ns().filter(|unit_ns| ns % unit_ns == 0)?;
        Some(DurationLiteral { count: ns / unit_ns, unit })
    });
    found.unwrap_or(DurationLiteral { count: ns, unit: Nanosecond })
}
