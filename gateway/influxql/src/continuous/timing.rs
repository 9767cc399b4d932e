//! When a continuous query is due, and which times a run computes. Both follow the windows of its SELECT.

use std::ops::Range;

use change_tasks::Ticks;
use model::invariant::Invariant as _;
use model::{Code, Error, Result, Zone};

use crate::eval::window::Windows;
use crate::plan::Checked;
use crate::syntax::ast::{ContinuousQuery, Dimension, ExprKind, Literal};

const SECOND_NS: i64 = 1_000_000_000;

/// All durations are positive, and in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    windows: Windows,
    /// A run is due at the start of each. Their length is `RESAMPLE EVERY`.
    runs: Windows,
    /// `RESAMPLE FOR`.
    span: i64,
    zone: Zone,
}

impl Timing {
    /// Fails if the text of the query shows that it can never run.
    pub fn of(query: &ContinuousQuery) -> Result<Self> {
        let select = &query.into.select;
        Checked::new(&query.into.between(0, 1).select, 0, None)?;
        let invalid = |text: &str, hint: &str| Error::text(Code::InvalidOperation, text).hint(hint);
        let interval = select.interval_ns().ok_or_else(|| {
            invalid(
                "continuous queries must be aggregate queries",
                "select an aggregate, and add GROUP BY time(..)",
            )
        })?;
        let written_offset = select.dimensions.iter().find_map(|dimension| match dimension {
            Dimension::Time { arguments, .. } => arguments.get(1),
            _ => None,
        });
        let offset = match written_offset.map(|offset| &offset.kind) {
            None => 0,
            Some(ExprKind::Literal(Literal::Duration(offset))) => offset % interval,
            Some(_) => {
                return Err(invalid("invalid time dimension offset", "write a duration, as in time(1d, 6h)"));
            }
        };
        let zone = match &select.zone {
            Some(name) => Zone::parse(name).invariant("the parser has checked the zone")?,
            None => Zone::UTC,
        };
        let every = query.every_ns.unwrap_or(interval);
        let windows = |length| Windows::new(length, offset, zone).invariant("the durations are positive");
        let span = query.for_ns.unwrap_or(interval.max(every));
        Ok(Self { windows: windows(interval)?, runs: windows(every)?, span, zone })
    }

    /// The times that a run at `now_ns` computes, if it has been due since `due_ns`. The range can be empty.
    pub fn range(&self, due_ns: i64, now_ns: i64) -> Range<i64> {
        let interval = self.windows.length();
        let start = self.interval_start(due_ns.saturating_add(interval - self.span - 1));
        start..self.interval_start(now_ns.saturating_add(interval - self.runs.length().min(interval)))
    }

    /// The times that the last run before `since_ns` and all runs until `now_ns` compute, without the intervals that begin
    /// before `first_ns`.
    pub fn runs_since(&self, since_ns: i64, first_ns: Option<i64>, now_ns: i64) -> Range<i64> {
        let all = self.range(self.at(since_ns), now_ns);
        let first =
            first_ns.map(|first_ns| self.interval_start(first_ns.saturating_add(self.windows.length() - 1)));
        first.map_or(all.start, |first| first.max(all.start))..all.end
    }

    /// The start of the interval that has `time_ns`.
    pub fn interval_start(&self, time_ns: i64) -> i64 {
        self.windows.of(time_ns).start
    }

    /// By how much the zone's clock at `from_ns` is ahead of that at `to_ns`, if that is less than `length`.
    fn change(&self, from_ns: i64, to_ns: i64, length: i64) -> i64 {
        let change = self.shift(from_ns) - self.shift(to_ns);
        if change.abs() < length { change } else { 0 }
    }

    fn shift(&self, time_ns: i64) -> i64 {
        i64::from(self.zone.offset_at(time_ns.div_euclid(SECOND_NS))) * SECOND_NS
    }
}

impl Ticks for Timing {
    fn at(&self, time_ns: i64) -> i64 {
        self.runs.of(time_ns).start
    }

    fn after(&self, tick_ns: i64) -> i64 {
        if self.runs.follows_wall_clock() {
            return self.runs.of(tick_ns).end;
        }
        let every = self.runs.length();
        let next_ns = tick_ns.saturating_add(every);
        next_ns.saturating_add(self.change(tick_ns.saturating_sub(1), next_ns.saturating_sub(1), every))
    }
}
