//! The points that flow through a column.

use std::cmp::Ordering;
use std::collections::VecDeque;

use model::Result;
use model::invariant::Invariant as _;

use crate::scalar::Value;

/// A point of the input, borrowed from its row. Its value is not `Null`.
#[derive(Clone, Copy)]
pub(super) struct Sample<'a> {
    pub time: i64,
    pub value: &'a Value,
    /// The values of the plan's keys.
    pub keys: &'a [Value],
    /// The tags that `top` or `bottom` names.
    pub tags: &'a [Value],
}

impl Sample<'_> {
    pub fn to_point(self) -> Point {
        Point { time: self.time, value: self.value.clone(), keys: self.keys.to_vec() }
    }
}

pub(super) struct Point {
    pub time: i64,
    pub value: Value,
    /// The values of the plan's keys, or nothing if the point was computed.
    pub keys: Vec<Value>,
}

impl Point {
    pub fn new(time: i64, value: Value) -> Self {
        Self { time, value, keys: Vec::new() }
    }

    pub fn heap_bytes(&self) -> usize {
        heap_bytes(&self.value)
            + self.keys.iter().map(|key| size_of::<Value>() + heap_bytes(key)).sum::<usize>()
    }
}

/// Points that wait for the other columns of their row.
#[derive(Default)]
pub(super) struct Queue {
    points: VecDeque<Point>,
    heap_bytes: usize,
}

impl Queue {
    pub fn push(&mut self, point: Point) {
        self.heap_bytes += point.heap_bytes();
        self.points.push_back(point);
    }

    pub fn pop(&mut self) -> Option<Point> {
        let point = self.points.pop_front()?;
        self.heap_bytes -= point.heap_bytes();
        Some(point)
    }

    pub fn front(&self) -> Option<&Point> {
        self.points.front()
    }

    pub fn bytes(&self) -> usize {
        self.points.capacity() * size_of::<Point>() + self.heap_bytes
    }
}

/// The memory that a value keeps alive besides its own.
pub(crate) fn heap_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => 2 * size_of::<usize>() + text.len(),
        _ => 0,
    }
}

/// Compares two values of one type. NaN has no order.
pub(super) fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Float(left), Value::Float(right)) => left.partial_cmp(right),
        (Value::Integer(left), Value::Integer(right)) => Some(left.cmp(right)),
        (Value::Unsigned(left), Value::Unsigned(right)) => Some(left.cmp(right)),
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        (Value::Boolean(left), Value::Boolean(right)) => Some(left.cmp(right)),
        _ => None,
    }
}

/// A total order, for sorting. NaN is the least float.
pub(crate) fn order(left: &Value, right: &Value) -> Ordering {
    let rank = |value: &Value| (value.data_type(), !is_nan(value));
    compare(left, right).unwrap_or_else(|| rank(left).cmp(&rank(right)))
}

pub(super) fn is_nan(value: &Value) -> bool {
    matches!(value, Value::Float(float) if float.is_nan())
}

/// The value of a numeric function's argument. The plan admits only numbers there.
pub(super) fn number(value: &Value) -> Result<f64> {
    value.as_f64().invariant("a numeric function gets numbers")
}

/// The value at `at` on the line through two points. Only differences of the positions matter.
pub(super) fn interpolate(at: i64, from: (i64, f64), to: (i64, f64)) -> f64 {
    (to.1 - from.1) / span(from.0, to.0) * span(from.0, at) + from.1
}

/// `to - from`, which may exceed an `i64`.
pub(super) fn span(from: i64, to: i64) -> f64 {
    let distance = to.abs_diff(from) as f64;
    if to < from { -distance } else { distance }
}
