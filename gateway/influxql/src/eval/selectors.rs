//! Selectors: reducers whose results are points of the window, with their times and keys.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::mem::take;

use model::Result;

use super::point::{Point, Sample, compare, heap_bytes, order};
use super::reduce::{Ordered, Reducer};
use crate::scalar::Value;

/// What makes a point better than another.
#[derive(Clone, Copy)]
pub(super) enum Goal {
    Least,
    Greatest,
    Earliest,
    Latest,
}

impl Goal {
    /// Of equal values the earlier wins. At the same time the greater value wins, except that `first` prefers `false`.
    fn prefers(self, sample: Sample<'_>, best: &Point) -> bool {
        let by_time = sample.time.cmp(&best.time);
        let Some(by_value) = compare(sample.value, &best.value) else {
            return matches!(
                (self, by_time),
                (Self::Earliest, Ordering::Less) | (Self::Latest, Ordering::Greater)
            );
        };
        match self {
            Self::Least => by_value.then(by_time),
            Self::Greatest => by_value.reverse().then(by_time),
            Self::Earliest if matches!(sample.value, Value::Boolean(_)) => by_time.then(by_value),
            Self::Earliest => by_time.then(by_value.reverse()),
            Self::Latest => by_time.then(by_value).reverse(),
        }
        .is_lt()
    }
}

/// `min`, `max`, `first` and `last`.
pub(super) struct Best {
    goal: Goal,
    best: Option<Point>,
}

impl Best {
    pub fn new(goal: Goal) -> Self {
        Self { goal, best: None }
    }
}

impl Reducer for Best {
    fn add(&mut self, sample: Sample<'_>) -> Result<()> {
        if self.best.as_ref().is_none_or(|best| self.goal.prefers(sample, best)) {
            self.best = Some(sample.to_point());
        }
        Ok(())
    }

    fn finish(&mut self, _: i64, emit: &mut dyn FnMut(Point)) {
        self.best.take().into_iter().for_each(emit);
    }

    fn bytes(&self) -> usize {
        self.best.as_ref().map_or(0, Point::heap_bytes)
    }
}

/// The point at the nearest rank. Equal values rank in the order of reading.
#[derive(Default)]
pub(super) struct Percentile {
    percent: f64,
    /// Each value with its time and its position in the window.
    points: Vec<(Value, i64, usize)>,
    /// Those of all points, one after the other.
    keys: Vec<Value>,
    heap_bytes: usize,
}

impl Percentile {
    pub fn new(percent: f64) -> Self {
        Self { percent, ..Self::default() }
    }
}

impl Reducer for Percentile {
    fn add(&mut self, sample: Sample<'_>) -> Result<()> {
        self.points.push((sample.value.clone(), sample.time, self.points.len()));
        self.keys.extend_from_slice(sample.keys);
        self.heap_bytes += sample.keys.iter().map(heap_bytes).sum::<usize>();
        Ok(())
    }

    fn finish(&mut self, _: i64, emit: &mut dyn FnMut(Point)) {
        let count = self.points.len();
        #[expect(clippy::cast_possible_truncation, reason = "rounds down, and saturates")]
        let rank = (count as f64 * self.percent / 100.0 + 0.5) as usize;
        if (1..=count).contains(&rank) {
            let (_, (value, time, position), _) =
                self.points.select_nth_unstable_by(rank - 1, |a, b| order(&a.0, &b.0).then(a.2.cmp(&b.2)));
            let width = self.keys.len() / count;
            let keys = self.keys.iter().skip(*position * width).take(width).cloned().collect();
            emit(Point { time: *time, value: take(value), keys });
        }
        self.points.clear();
        self.keys.clear();
        self.heap_bytes = 0;
    }

    fn bytes(&self) -> usize {
        self.points.capacity() * size_of::<(Value, i64, usize)>()
            + self.keys.capacity() * size_of::<Value>()
            + self.heap_bytes
    }
}

/// `top` and `bottom`. The results are in ascending order of time, also in a descending query.
pub(super) struct Extremes {
    /// `Least` or `Greatest`.
    goal: Goal,
    count: usize,
    /// Without tags: up to twice `count` points.
    candidates: Vec<Point>,
    /// The worst candidate that the last pruning kept.
    threshold: Option<Point>,
    /// With tags: the best point for each combination.
    by_tags: BTreeMap<Vec<Ordered>, Point>,
    bytes: usize,
}

/// A point in a half-empty container, and in the list of results.
const CANDIDATE_BYTES: usize = 3 * size_of::<Point>();

impl Extremes {
    pub fn new(goal: Goal, count: usize) -> Self {
        Self { goal, count, candidates: Vec::new(), threshold: None, by_tags: BTreeMap::new(), bytes: 0 }
    }

    fn add_tagged(&mut self, sample: Sample<'_>) {
        let tags: Vec<Ordered> = sample.tags.iter().cloned().map(Ordered).collect();
        match self.by_tags.get(&tags) {
            Some(best) if !self.goal.prefers(sample, best) => return,
            Some(best) => self.bytes -= best.heap_bytes(),
            None => {
                let tag_bytes = |tag: &Value| size_of::<Value>() + heap_bytes(tag);
                self.bytes += CANDIDATE_BYTES + sample.tags.iter().map(tag_bytes).sum::<usize>();
            }
        }
        let point = sample.to_point();
        self.bytes += point.heap_bytes();
        self.by_tags.insert(tags, point);
    }

    /// Keeps the best `count` candidates, best first.
    fn prune(&mut self) {
        let is_top = matches!(self.goal, Goal::Greatest);
        self.candidates.sort_by(|a, b| {
            let by_value = if is_top { order(&b.value, &a.value) } else { order(&a.value, &b.value) };
            by_value.then(a.time.cmp(&b.time))
        });
        self.candidates.truncate(self.count);
    }
}

impl Reducer for Extremes {
    fn add(&mut self, sample: Sample<'_>) -> Result<()> {
        if !sample.tags.is_empty() {
            self.add_tagged(sample);
        } else if self.threshold.as_ref().is_none_or(|worst| self.goal.prefers(sample, worst)) {
            let point = sample.to_point();
            self.bytes += CANDIDATE_BYTES + point.heap_bytes();
            self.candidates.push(point);
            if self.candidates.len() / 2 >= self.count {
                self.prune();
                self.threshold =
                    self.candidates.last().map(|worst| Point::new(worst.time, worst.value.clone()));
                self.bytes = self.candidates.iter().map(|point| CANDIDATE_BYTES + point.heap_bytes()).sum();
            }
        }
        Ok(())
    }

    fn finish(&mut self, _: i64, emit: &mut dyn FnMut(Point)) {
        self.candidates.extend(take(&mut self.by_tags).into_values());
        self.prune();
        self.candidates.sort_by_key(|point| point.time);
        take(&mut self.candidates).into_iter().for_each(emit);
        self.threshold = None;
        self.bytes = 0;
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}
