//! Transformations: each result depends on a point and those before it.

use std::collections::VecDeque;

use model::Result;

use super::point::{number, span};
use super::reduce::{accumulate, subtract};
use crate::plan::Transform;
use crate::scalar::Value;

/// One transformation of one series.
pub(super) struct Transformer {
    transform: Transform,
    descending: bool,
    previous_time: Option<i64>,
    /// The previous value, or the cumulative sum.
    value: Value,
    /// The values of a moving average, and their sum.
    recent: VecDeque<f64>,
    recent_sum: f64,
}

impl Transformer {
    pub fn new(transform: Transform, descending: bool) -> Self {
        let recent = VecDeque::new();
        Self { transform, descending, previous_time: None, value: Value::Null, recent, recent_sum: 0.0 }
    }

    /// The result at the time of this point. `Null` is no point, both as the argument and as the result.
    pub fn apply(&mut self, time: i64, value: Value) -> Result<Value> {
        if value.is_null() {
            return Ok(value);
        }
        let previous_time = self.previous_time.replace(time);
        Ok(match (self.transform, previous_time) {
            (Transform::CumulativeSum, _) => {
                accumulate(&mut self.value, &value);
                self.value.clone()
            }
            (Transform::MovingAverage(count), _) => self.average(number(&value)?, count),
            (Transform::Elapsed { unit_ns }, Some(previous)) => {
                time.wrapping_sub(previous).checked_div(unit_ns).map_or(Value::Null, Value::Integer)
            }
            (Transform::Elapsed { .. }, None) => Value::Null,
            // Of several points at one time, only the first counts.
            (_, Some(previous)) if previous == time => Value::Null,
            (Transform::Difference { non_negative }, Some(_)) => self.change(value, non_negative),
            (Transform::Derivative { unit_ns, non_negative }, Some(previous)) => {
                let elapsed = if self.descending { span(time, previous) } else { span(previous, time) };
                let change = self.change(value, non_negative).as_f64();
                change.map_or(Value::Null, |change| Value::Float(change / (elapsed / unit_ns as f64)))
            }
            (_, None) => {
                self.value = value;
                Value::Null
            }
        })
    }

    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.recent.capacity() * size_of::<f64>()
    }

    fn change(&mut self, value: Value, non_negative: bool) -> Value {
        let change = subtract(&value, &self.value);
        self.value = value;
        if non_negative && change.as_f64().is_some_and(|change| change < 0.0) { Value::Null } else { change }
    }

    fn average(&mut self, value: f64, count: usize) -> Value {
        if self.recent.len() == count
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_sum -= oldest;
        }
        self.recent.push_back(value);
        self.recent_sum += value;
        if self.recent.len() == count { Value::Float(self.recent_sum / count as f64) } else { Value::Null }
    }
}
