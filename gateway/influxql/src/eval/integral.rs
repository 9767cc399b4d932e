//! `integral`: the area under the line through the points. Unlike other aggregates, it looks across the edges of windows.

use model::Result;

use super::point::{Point, Sample, interpolate, number, span};
use super::window::{Window, Windows};
use crate::plan::{Plan, TimeRange};
use crate::scalar::Value;

/// Follows InfluxDB also where it is irregular: in descending order the areas are negative and have the times of the windows' ends,
/// a gap counts towards the window after it, and integers are treated differently from floats.
pub(super) struct Integral {
    unit_ns: f64,
    windows: Option<Windows>,
    time: TimeRange,
    descending: bool,
    previous: Option<(i64, f64)>,
    /// Where the current window was entered, which is the time of its result.
    entry: i64,
    /// Where it is left.
    exit: Option<i64>,
    area: f64,
}

impl Integral {
    pub fn new(plan: &Plan, time: TimeRange, unit_ns: i64) -> Self {
        Self {
            unit_ns: unit_ns as f64,
            windows: Windows::of_plan(plan),
            time,
            descending: plan.descending,
            previous: None,
            entry: 0,
            exit: None,
            area: 0.0,
        }
    }

    /// Returns the result of a window that this point leaves.
    pub fn add(&mut self, sample: Sample<'_>) -> Result<Option<Point>> {
        let is_float = matches!(sample.value, Value::Float(_));
        let mut to = (sample.time, number(sample.value)?);
        let Some(mut from) = self.previous.replace(to) else {
            self.enter(sample.time, is_float);
            return Ok(None);
        };
        if from.0 == to.0 {
            return Ok(None);
        }
        let mut result = None;
        if let Some(exit) =
            self.exit.filter(|&exit| if self.descending { to.0 <= exit } else { to.0 >= exit })
        {
            if from.0 != exit {
                let at_exit = interpolate(exit, from, to);
                self.add_area(from, (exit, at_exit));
                from.0 = exit;
                if is_float { from.1 = at_exit } else { to.1 = at_exit }
            }
            result = Some(self.take_result());
            self.enter(sample.time, is_float);
        }
        self.add_area(from, to);
        Ok(result)
    }

    /// The result of the last window, unless the line ends where that begins.
    pub fn finish(&mut self) -> Option<Point> {
        let (last, _) = self.previous.take()?;
        (last != self.entry).then(|| self.take_result())
    }

    fn enter(&mut self, time: i64, is_float: bool) {
        let Window { start, end } = match self.windows {
            Some(windows) => windows.of(time),
            None if is_float => return,
            None => Window { start: self.time.first, end: self.time.last.saturating_add(1) },
        };
        let (entry, exit) = if self.descending { (end, start) } else { (start, end) };
        self.entry = if entry == TimeRange::ALL.first { 0 } else { entry };
        self.exit = Some(exit);
    }

    fn add_area(&mut self, from: (i64, f64), to: (i64, f64)) {
        self.area += 0.5 * (from.1 + to.1) * (span(from.0, to.0) / self.unit_ns);
    }

    fn take_result(&mut self) -> Point {
        Point::new(self.entry, Value::Float(std::mem::take(&mut self.area)))
    }
}
