//! Aggregates over the points of one window.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::mem::take;

use model::Result;

use super::point::{Point, Sample, compare, heap_bytes, is_nan, number, order};
use crate::scalar::{Rules, Value, arithmetic};
use crate::syntax::ast::Arithmetic;

/// Reduces the points of a window. All of them have the same type.
pub(super) trait Reducer: Send {
    fn add(&mut self, sample: Sample<'_>) -> Result<()>;

    /// Ends a window that got at least one point, and begins the next. A computed result has the time `start`, but the mode
    /// of one point and the median of one float keep its time. This shows where windows overlap.
    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point));

    /// The memory that grows with the points, including what `finish` needs.
    fn bytes(&self) -> usize {
        0
    }
}

#[derive(Default)]
pub(super) struct Count(i64);

impl Reducer for Count {
    fn add(&mut self, _: Sample<'_>) -> Result<()> {
        self.0 += 1;
        Ok(())
    }

    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point)) {
        emit(Point::new(start, Value::Integer(take(&mut self.0))));
    }
}

#[derive(Default)]
pub(super) struct Sum(Value);

impl Reducer for Sum {
    fn add(&mut self, sample: Sample<'_>) -> Result<()> {
        accumulate(&mut self.0, sample.value);
        Ok(())
    }

    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point)) {
        emit(Point::new(start, take(&mut self.0)));
    }
}

/// Adds to a sum that begins as `Null`. Integers wrap around.
pub(super) fn accumulate(sum: &mut Value, value: &Value) {
    *sum = if sum.is_null() { value.clone() } else { arithmetic(Arithmetic::Add, sum, value, Rules::Column) };
}

pub(super) fn subtract(left: &Value, right: &Value) -> Value {
    arithmetic(Arithmetic::Subtract, left, right, Rules::Column)
}

#[derive(Default)]
pub(super) struct Mean {
    count: f64,
    sum: f64,
}

impl Reducer for Mean {
    fn add(&mut self, sample: Sample<'_>) -> Result<()> {
        self.count += 1.0;
        self.sum += number(sample.value)?;
        Ok(())
    }

    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point)) {
        let Self { count, sum } = take(self);
        emit(Point::new(start, Value::Float(sum / count)));
    }
}

/// The standard deviation of a sample, by Welford's method. It is NaN for a single point.
#[derive(Default)]
pub(super) struct Stddev {
    points: usize,
    /// The points that are not NaN. InfluxDB gives -0 if there is none among several.
    count: f64,
    mean: f64,
    squares: f64,
}

impl Reducer for Stddev {
    fn add(&mut self, sample: Sample<'_>) -> Result<()> {
        let value = number(sample.value)?;
        self.points += 1;
        if !value.is_nan() {
            let deviation = value - self.mean;
            self.count += 1.0;
            self.mean += deviation / self.count;
            self.squares += deviation * (value - self.mean);
        }
        Ok(())
    }

    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point)) {
        let Self { points, count, squares, .. } = take(self);
        let deviation = if points < 2 { f64::NAN } else { (squares / (count - 1.0)).sqrt() };
        emit(Point::new(start, Value::Float(deviation)));
    }
}

#[derive(Default)]
pub(super) struct Spread {
    least: Value,
    greatest: Value,
}

impl Reducer for Spread {
    fn add(&mut self, Sample { value, .. }: Sample<'_>) -> Result<()> {
        for (bound, beyond) in [(&mut self.least, Ordering::Less), (&mut self.greatest, Ordering::Greater)] {
            if bound.is_null() || is_nan(value) || compare(value, bound) == Some(beyond) {
                *bound = value.clone();
            }
        }
        Ok(())
    }

    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point)) {
        let Self { least, greatest } = take(self);
        emit(Point::new(start, subtract(&greatest, &least)));
    }
}

#[derive(Default)]
pub(super) struct Median {
    values: Vec<f64>,
    /// The time of the last point, if it is a float.
    time: Option<i64>,
}

impl Reducer for Median {
    fn add(&mut self, sample: Sample<'_>) -> Result<()> {
        self.values.push(number(sample.value)?);
        self.time = matches!(sample.value, Value::Float(_)).then_some(sample.time);
        Ok(())
    }

    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point)) {
        let count = self.values.len();
        if count > 0 {
            let (below, &mut upper, _) = self.values.select_nth_unstable_by(count / 2, f64::total_cmp);
            let median = match below.iter().copied().max_by(f64::total_cmp) {
                Some(lower) if count.is_multiple_of(2) => lower + (upper - lower) / 2.0,
                _ => upper,
            };
            emit(Point::new(self.time.filter(|_| count == 1).unwrap_or(start), Value::Float(median)));
        }
        self.values.clear();
    }

    fn bytes(&self) -> usize {
        self.values.capacity() * size_of::<f64>()
    }
}

/// What is computed from the different values of a window.
#[derive(Clone, Copy)]
pub(super) enum Tallied {
    Count,
    Values,
    Mode,
}

/// Counts how often each value occurs.
pub(super) struct Tally {
    result: Tallied,
    values: BTreeMap<Ordered, Occurrences>,
    bytes: usize,
}

/// An entry in half-full nodes of the map, and the point that is made from it.
const TALLY_ENTRY_BYTES: usize = 2 * size_of::<(Ordered, Occurrences)>() + size_of::<Point>();

/// The times are those of the first and last occurrence in the order of reading.
struct Occurrences {
    count: u64,
    first: i64,
    last: i64,
}

impl Tally {
    pub fn new(result: Tallied) -> Self {
        Self { result, values: BTreeMap::new(), bytes: 0 }
    }
}

impl Reducer for Tally {
    fn add(&mut self, Sample { time, value, .. }: Sample<'_>) -> Result<()> {
        let unseen = Occurrences { count: 0, first: time, last: time };
        let seen = self.values.entry(Ordered(value.clone())).or_insert(unseen);
        if seen.count == 0 {
            self.bytes += TALLY_ENTRY_BYTES + heap_bytes(value);
        }
        seen.count += 1;
        seen.last = time;
        Ok(())
    }

    fn finish(&mut self, start: i64, emit: &mut dyn FnMut(Point)) {
        let values = take(&mut self.values);
        self.bytes = 0;
        match self.result {
            Tallied::Count => emit(Point::new(start, Value::Integer(values.len() as i64))),
            Tallied::Values => {
                let mut points: Vec<Point> =
                    values.into_iter().map(|(value, seen)| Point::new(seen.first, value.0)).collect();
                points.sort_by_key(|point| point.time);
                points.into_iter().for_each(emit);
            }
            Tallied::Mode => {
                let is_alone = values.len() == 1;
                let mode =
                    values.into_iter().reduce(|best, next| if wins(&next, &best.1) { next } else { best });
                if let Some((value, seen)) = mode {
                    emit(Point::new(if is_alone && seen.count == 1 { seen.first } else { start }, value.0));
                }
            }
        }
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Whether a greater value replaces the mode so far. In a tie, InfluxDB takes `true`, or a repeated value that began before the
/// other one ended.
fn wins((value, seen): &(Ordered, Occurrences), best: &Occurrences) -> bool {
    let wins_tie = value.0 == Value::Boolean(true) || (seen.count > 1 && seen.first <= best.last);
    seen.count > best.count || (seen.count == best.count && wins_tie)
}

/// A value as the key of a map.
#[derive(Clone)]
pub(super) struct Ordered(pub Value);

impl Ord for Ordered {
    fn cmp(&self, other: &Self) -> Ordering {
        order(&self.0, &other.0)
    }
}

impl PartialOrd for Ordered {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ordered {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ordered {}
