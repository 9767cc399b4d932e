//! A search for the nearest point of each series, from given times of several tables.
//!
//! In a series of CONSUMPTION, a change alters the steps up to the 65th different value after it. There the search goes on
//! to that value.

use std::collections::BTreeMap;
use std::sync::Arc;

use query::function::counter::REMEMBERED_VALUES;
use query::source::TimeRange;

use super::ranges::range;

/// The different values whose steps a change can alter. A 0 does not count, because CONSUMPTION skips it.
const VALUES_REACHED: usize = REMEMBERED_VALUES + 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Before,
    After,
}

impl Side {
    /// Converts between a time and a position, which grows in the direction of the search.
    const fn mirror(self, ticks: i64) -> i64 {
        match self {
            Self::Before => !ticks,
            Self::After => ticks,
        }
    }
}

/// What to look for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Goal {
    pub side: Side,
    /// The number of series.
    pub series: usize,
    /// The farthest time that matters.
    pub limit: i64,
    /// The newest timestamp that the stream knows. There are few later rows, so one round reads them all.
    pub max_time: Option<i64>,
}

/// The rows that one round reads.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Round {
    pub time: TimeRange,
    pub tables: Vec<String>,
    pub series: Vec<usize>,
}

/// A point that was found.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Point {
    pub table: Arc<str>,
    pub series: usize,
    pub ticks: i64,
    /// The last point that a change at the start can affect. Without values, it is `ticks`.
    pub reach: i64,
    /// From the time at which its search began.
    pub distance_ticks: i64,
}

/// Its numbers are positions.
#[derive(Debug)]
pub(super) struct Nearest {
    goal: Goal,
    tables: BTreeMap<Arc<str>, Vec<Start>>,
    last_start: i64,
    read_until: i64,
}

#[derive(Debug)]
struct Start {
    position: i64,
    /// For each series.
    found: Vec<Found>,
}

/// The points of one series beyond one start.
#[derive(Clone, Debug, Default)]
struct Found {
    nearest: Option<i64>,
    /// Set only if the points have values.
    farthest: Option<i64>,
    /// The nearest different values, each at its first position, ascending by that.
    values: Vec<(i64, f64)>,
}

impl Found {
    fn note(&mut self, position: i64) {
        self.nearest = Some(self.nearest.map_or(position, |known| known.min(position)));
    }

    /// A value that comes back counts once. That can only lengthen the reach, and lets points come in any order.
    fn note_value(&mut self, position: i64, value: f64) {
        self.note(position);
        self.farthest = self.farthest.max(Some(position));
        let is_beyond = self.values.get(VALUES_REACHED - 1).is_some_and(|(last, _)| *last <= position);
        if is_beyond || value == 0.0 {
            return;
        }
        match self.values.iter().position(|(_, known)| *known == value) {
            Some(index) if self.values.get(index).is_some_and(|(first, _)| *first <= position) => return,
            Some(index) => _ = self.values.remove(index),
            None => {}
        }
        self.values.insert(self.values.partition_point(|(first, _)| *first < position), (position, value));
        self.values.truncate(VALUES_REACHED);
    }

    fn is_complete(&self) -> bool {
        self.nearest.is_some() && (self.farthest.is_none() || self.values.len() == VALUES_REACHED)
    }

    fn reach(&self) -> Option<i64> {
        self.values.get(VALUES_REACHED - 1).map(|(first, _)| *first).or(self.farthest).or(self.nearest)
    }
}

impl Nearest {
    /// A point at the time of a start does not count.
    pub fn new(goal: Goal, starts: impl IntoIterator<Item = (Arc<str>, i64)>) -> Self {
        let mut search = Self { goal, tables: BTreeMap::new(), last_start: i64::MIN, read_until: i64::MAX };
        for (table, ticks) in starts {
            let position = goal.side.mirror(ticks);
            search.last_start = search.last_start.max(position);
            search.read_until = search.read_until.min(position);
            search
                .tables
                .entry(table)
                .or_default()
                .push(Start { position, found: vec![Found::default(); goal.series] });
        }
        search
    }

    /// The next rows to [note](Self::note), up to `distance_ticks` beyond all starts. `None` if the search has ended.
    pub fn next_round(&mut self, distance_ticks: Option<i64>) -> Option<Round> {
        let Goal { side, limit, max_time, .. } = self.goal;
        let lacks = |starts: &[Start], series: usize| {
            starts.iter().any(|start| start.found.get(series).is_some_and(|found| !found.is_complete()))
        };
        let is_open = |series: &usize| self.tables.values().any(|starts| lacks(starts, *series));
        let series = Vec::from_iter((0..self.goal.series).filter(is_open));
        if series.is_empty() || self.read_until >= side.mirror(limit) {
            return None;
        }
        let tables =
            self.tables.iter().filter(|(_, starts)| series.iter().any(|index| lacks(starts, *index)));
        let tables = Vec::from_iter(tables.map(|(table, _)| table.to_string()));
        let end = distance_ticks.map(|ticks| self.last_start.saturating_add(ticks));
        let end = end.filter(|end| side == Side::Before || Some(*end) < max_time);
        let end = end.unwrap_or(i64::MAX).min(side.mirror(limit));
        let (near, far) = (side.mirror(self.read_until + 1), side.mirror(end));
        self.read_until = end;
        Some(Round { time: range(near.min(far), near.max(far)), tables, series })
    }

    /// Notes a point of the current round. They may come in any order.
    pub fn note(&mut self, table: &str, series: usize, ticks: i64) {
        let position = self.goal.side.mirror(ticks);
        self.reached(table, series, position).for_each(|found| found.note(position));
    }

    /// As [`Self::note`], in a series of CONSUMPTION.
    pub fn note_value(&mut self, table: &str, series: usize, ticks: i64, value: f64) {
        let position = self.goal.side.mirror(ticks);
        self.reached(table, series, position).for_each(|found| found.note_value(position, value));
    }

    /// What the starts before `position` have found.
    fn reached(&mut self, table: &str, series: usize, position: i64) -> impl Iterator<Item = &mut Found> {
        let starts = self.tables.get_mut(table).into_iter().flatten();
        starts
            .filter(move |start| position > start.position)
            .filter_map(move |start| start.found.get_mut(series))
    }

    pub fn into_points(self) -> Vec<Point> {
        let mut points = Vec::new();
        for (table, starts) in &self.tables {
            for start in starts {
                points.extend(start.found.iter().enumerate().filter_map(|(series, found)| {
                    let position = found.nearest?;
                    Some(Point {
                        table: Arc::clone(table),
                        series,
                        ticks: self.goal.side.mirror(position),
                        reach: self.goal.side.mirror(found.reach()?),
                        distance_ticks: position.saturating_sub(start.position),
                    })
                }));
            }
        }
        points
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(time: TimeRange, tables: &[&str], series: &[usize]) -> Option<Round> {
        let tables = tables.iter().map(|table| (*table).to_owned()).collect();
        Some(Round { time, tables, series: series.to_vec() })
    }

    fn times(search: Nearest) -> Vec<i64> {
        search.into_points().iter().map(|point| point.ticks).collect()
    }

    #[test]
    fn rows_in_order_take_one_round() {
        let goal = Goal { side: Side::After, series: 2, limit: i64::MAX, max_time: Some(100) };
        let mut search = Nearest::new(goal, [(Arc::from("a"), 98), (Arc::from("b"), 100)]);
        assert_eq!(search.next_round(Some(10)), round(range(99, i64::MAX), &["a", "b"], &[0, 1]));
        search.note("b", 0, 100);
        assert_eq!(search.next_round(Some(160)), None);
        assert!(times(search).is_empty());
    }

    #[test]
    fn later_rounds_read_only_what_is_missing() {
        let goal = Goal { side: Side::After, series: 2, limit: i64::MAX, max_time: Some(9_000) };
        let mut search = Nearest::new(goal, [(Arc::from("a"), 0), (Arc::from("b"), 5)]);
        assert_eq!(search.next_round(Some(10)), round(range(1, 15), &["a", "b"], &[0, 1]));
        for (table, series, ticks) in [("a", 0, 7), ("a", 0, 3), ("a", 1, 9), ("b", 1, 4), ("b", 0, 6)] {
            search.note(table, series, ticks);
        }
        assert_eq!(search.next_round(Some(100)), round(range(16, 105), &["b"], &[1]));
        assert_eq!(search.next_round(None), round(range(106, i64::MAX), &["b"], &[1]));
        search.note("b", 1, 8_000);
        assert_eq!(times(search), [3, 9, 6, 8_000]);
    }

    #[test]
    fn a_search_with_values_goes_on_to_the_65th_different_one() {
        let goal = Goal { side: Side::After, series: 1, limit: i64::MAX, max_time: Some(9_000) };
        let mut search = Nearest::new(goal, [(Arc::from("a"), 0), (Arc::from("b"), 0)]);
        assert_eq!(search.next_round(Some(200)), round(range(1, 200), &["a", "b"], &[0]));
        // A 0, and then each value twice.
        for ticks in (1..200_i32).rev() {
            search.note_value("a", 0, ticks.into(), (ticks / 2).into());
            search.note_value("b", 0, ticks.into(), (ticks / 2).min(64).into());
        }
        assert_eq!(search.next_round(None), round(range(201, i64::MAX), &["b"], &[0]));
        search.note_value("b", 0, 500, 0.0);
        let reached = Vec::from_iter(search.into_points().iter().map(|point| (point.ticks, point.reach)));
        assert_eq!(reached, [(1, 130), (1, 500)]);
    }

    #[test]
    fn a_backward_search_ends_at_its_limit() {
        let goal = Goal { side: Side::Before, series: 1, limit: -20, max_time: None };
        let mut search = Nearest::new(goal, [(Arc::from("a"), 5), (Arc::from("b"), 5)]);
        assert_eq!(search.next_round(Some(10)), round(range(-5, 4), &["a", "b"], &[0]));
        search.note("a", 0, -1);
        search.note("a", 0, -4);
        assert_eq!(search.next_round(Some(100)), round(range(-20, -6), &["b"], &[0]));
        assert_eq!(search.next_round(None), None);
        assert_eq!(times(search), [-1]);

        let unbounded = Goal { limit: i64::MIN, ..goal };
        assert_eq!(Nearest::new(unbounded, [(Arc::from("a"), i64::MIN)]).next_round(None), None);
    }
}
