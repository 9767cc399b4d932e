//! `fill`: gives a column a point in each window that has none.

use model::{Code, Error, Result};

use super::point::{Point, Queue, interpolate};
use super::window::{Walk, Windows};
use crate::plan::{Aggregate, Call, Plan, TimeRange};
use crate::scalar::{Type, Value};
use crate::syntax::ast::Fill;

/// How many empty windows a statement may fill, in all of its series.
pub(crate) const FILLED_WINDOWS_MAX: u64 = 10_000_000;

/// Fills one column of one series. A column without any point stays empty.
pub(super) struct Filler {
    rule: Rule,
    windows: Windows,
    descending: bool,
    /// The starts of the first and last window in the order of the query. A missing bound is replaced by the outermost point.
    first: Option<i64>,
    last: Option<i64>,
    walk: Option<Walk>,
    previous: Option<(i64, Value)>,
    is_in_gap: bool,
    filled: u64,
    filled_max: u64,
}

enum Rule {
    Constant(Value),
    Previous,
    Linear,
}

impl Filler {
    /// `None` if the call is not filled. `time` is the range that it reads.
    pub fn new(plan: &Plan, call: &Call, time: TimeRange, filled_max: u64) -> Option<Self> {
        let (windows, rule) = (Windows::of_plan(plan)?, Rule::new(plan.fill, call)?);
        let earliest = (time.first > TimeRange::ALL.first).then(|| windows.of(time.first).start);
        let latest = (time.last < TimeRange::ALL.last).then(|| windows.of(time.last).start);
        let (first, last) = if plan.descending { (latest, earliest) } else { (earliest, latest) };
        Some(Self {
            rule,
            windows,
            descending: plan.descending,
            first,
            last,
            walk: None,
            previous: None,
            is_in_gap: false,
            filled: 0,
            filled_max,
        })
    }

    /// The point of the next window. An empty queue means that no point will follow. The caller takes at most `wanted` more.
    pub fn next_point(&mut self, queue: &mut Queue, wanted: u64) -> Result<Option<Point>> {
        let upcoming = queue.front();
        if let (None, Some(point)) = (&self.walk, upcoming) {
            self.walk = Some(self.windows.walk(self.first.unwrap_or(point.time), self.descending));
        }
        let Some(walk) = &mut self.walk else { return Ok(None) };
        let start = walk.start();
        walk.advance();
        let Some((start, gap)) = start.and_then(|start| Some((start, self.gap(start, upcoming)?))) else {
            let point = queue.pop();
            self.previous = point.as_ref().map(|point| (point.time, point.value.clone()));
            self.is_in_gap = false;
            if point.is_none() {
                self.walk = None;
            }
            return Ok(point);
        };
        if !std::mem::replace(&mut self.is_in_gap, true) {
            self.count(gap.min(wanted))?;
        }
        Ok(Some(Point::new(start, self.value(start, upcoming))))
    }

    /// The windows that were filled, including the rest of the current gap.
    pub fn filled(&self) -> u64 {
        self.filled
    }

    /// If the window at `start` is to be filled: how many are, until the next point or the end.
    fn gap(&self, start: i64, upcoming: Option<&Point>) -> Option<u64> {
        let (end, is_inclusive) = match upcoming {
            Some(point) => (point.time, false),
            None => (self.last?, true),
        };
        let is_before = if self.descending { start > end } else { start < end };
        (is_before || (is_inclusive && start == end)).then(|| {
            (start.abs_diff(end) / self.windows.length().unsigned_abs()).saturating_add(is_inclusive.into())
        })
    }

    /// A whole gap is counted where it begins, so that a statement with far too many windows fails at once.
    fn count(&mut self, gap: u64) -> Result<()> {
        self.filled = self.filled.saturating_add(gap);
        if self.filled <= self.filled_max {
            return Ok(());
        }
        let text = format!(
            "max-select-buckets limit exceeded: more than {FILLED_WINDOWS_MAX} empty windows to fill"
        );
        Err(Error::text(Code::RequestTooLarge, text)
            .hint("use a longer interval in GROUP BY time, a shorter time range, or fill(none)"))
    }

    fn value(&self, start: i64, upcoming: Option<&Point>) -> Value {
        match (&self.rule, &self.previous) {
            (Rule::Constant(value), _) | (Rule::Previous, Some((_, value))) => value.clone(),
            (Rule::Linear, Some((time, value))) => {
                upcoming.and_then(|next| self.between(start, (*time, value), next)).unwrap_or(Value::Null)
            }
            (_, None) => Value::Null,
        }
    }

    /// Interpolates by the number of windows, not by time.
    fn between(&self, start: i64, (time, value): (i64, &Value), next: &Point) -> Option<Value> {
        let length = self.windows.length();
        let (from, to) = ((time / length, value.as_f64()?), (next.time / length, next.value.as_f64()?));
        Some(Value::Float(interpolate(start / length, from, to)).cast(value.data_type()?))
    }
}

impl Rule {
    fn new(fill: Fill, call: &Call) -> Option<Self> {
        let is_count = match call.aggregate.as_ref()? {
            Aggregate::Distinct
            | Aggregate::Integral { .. }
            | Aggregate::Top { .. }
            | Aggregate::Bottom { .. } => {
                return None;
            }
            aggregate => matches!(aggregate, Aggregate::Count | Aggregate::CountDistinct),
        };
        Some(match fill {
            Fill::None => return None,
            Fill::Null if is_count => Self::Constant(Value::Integer(0)),
            // A transformation would skip the nulls.
            Fill::Null if !call.transforms.is_empty() => return None,
            Fill::Null => Self::Constant(Value::Null),
            Fill::Previous => Self::Previous,
            Fill::Linear => Self::Linear,
            Fill::Integer(_) | Fill::Float(_) => Self::Constant(match call.aggregate_type() {
                Some(Type::String) => Value::String("".into()),
                Some(Type::Boolean) => Value::Boolean(false),
                numeric => fill_number(fill, numeric),
            }),
        })
    }
}

/// The number of `fill(number)`, cast to the type if that is numeric. `Null` for any other `fill`.
pub(super) fn fill_number(fill: Fill, data_type: Option<Type>) -> Value {
    let number = match fill {
        Fill::Integer(number) => Value::Integer(number),
        Fill::Float(number) => Value::Float(number),
        Fill::Null | Fill::None | Fill::Previous | Fill::Linear => Value::Null,
    };
    match data_type {
        Some(data_type) if data_type.is_numeric() => number.cast(data_type),
        _ => number,
    }
}
