//! Arithmetic and comparisons. Integers wrap around, and division by zero gives zero.

use std::cmp::Ordering;

use super::Value;
use crate::syntax::ast::{Arithmetic, Comparison};

/// Where an expression stands. InfluxDB evaluates two things differently in each place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// In the select list, `7 / 2` is 3.5, and a missing value beside a boolean is false.
    Column,
    /// In a condition on stored points, `7 / 2` is 3, and any comparison with a missing value is false.
    PointFilter,
    /// In a condition on a subquery's rows, `7 / 2` is 3, and a missing value beside a boolean is false.
    SubqueryFilter,
}

/// `Null` if the operator does not apply to the operands. An integer beside an unsigned integer is taken as unsigned.
pub(crate) fn arithmetic(operator: Arithmetic, left: &Value, right: &Value, rules: Rules) -> Value {
    if let Some((left, right)) = booleans(left, right, rules) {
        return match operator {
            Arithmetic::BitAnd => Value::Boolean(left & right),
            Arithmetic::BitOr => Value::Boolean(left | right),
            Arithmetic::BitXor => Value::Boolean(left ^ right),
            _ => Value::Null,
        };
    }
    match (left, right) {
        (&Value::Integer(left), &Value::Integer(right)) => match (operator, rules) {
            (Arithmetic::Divide, Rules::Column) => on_floats(operator, left as f64, right as f64),
            _ => Value::Integer(on_integers(operator, left.into(), right.into())),
        },
        (&Value::Integer(left), &Value::Unsigned(right)) => on_unsigned(operator, left as u64, right),
        (&Value::Unsigned(left), &Value::Integer(right)) => on_unsigned(operator, left, right as u64),
        (&Value::Unsigned(left), &Value::Unsigned(right)) => on_unsigned(operator, left, right),
        (Value::Boolean(_), _)
            if matches!(operator, Arithmetic::BitAnd | Arithmetic::BitOr | Arithmetic::BitXor) =>
        {
            Value::Boolean(false)
        }
        _ => match (left.as_f64(), right.as_f64()) {
            (Some(left), Some(right)) => on_floats(operator, left, right),
            _ => Value::Null,
        },
    }
}

/// False, even for `!=`, if the operands cannot be compared. Strings and booleans have no order.
pub(crate) fn compare(operator: Comparison, left: &Value, right: &Value, rules: Rules) -> bool {
    let unordered = |equal: bool| match operator {
        Comparison::Equal => equal,
        Comparison::NotEqual => !equal,
        _ => false,
    };
    if let Some((left, right)) = booleans(left, right, rules) {
        return unordered(left == right);
    }
    let order = match (left, right) {
        (Value::String(left), Value::String(right)) => return unordered(left == right),
        (Value::Integer(left), Value::Integer(right)) => Some(left.cmp(right)),
        (Value::Unsigned(left), Value::Unsigned(right)) => Some(left.cmp(right)),
        (&Value::Integer(left), &Value::Unsigned(right)) => Some(i128::from(left).cmp(&right.into())),
        (&Value::Unsigned(left), &Value::Integer(right)) => Some(i128::from(left).cmp(&right.into())),
        _ => match (left.as_f64(), right.as_f64()) {
            (Some(left), Some(right)) => left.partial_cmp(&right),
            _ => return false,
        },
    };
    match operator {
        Comparison::Equal => order == Some(Ordering::Equal),
        Comparison::NotEqual => order != Some(Ordering::Equal),
        Comparison::Less => order.is_some_and(Ordering::is_lt),
        Comparison::LessOrEqual => order.is_some_and(Ordering::is_le),
        Comparison::Greater => order.is_some_and(Ordering::is_gt),
        Comparison::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
    }
}

fn booleans(left: &Value, right: &Value, rules: Rules) -> Option<(bool, bool)> {
    match (left, right) {
        (&Value::Boolean(left), &Value::Boolean(right)) => Some((left, right)),
        _ if rules == Rules::PointFilter => None,
        (&Value::Boolean(left), Value::Null) => Some((left, false)),
        (Value::Null, &Value::Boolean(right)) => Some((false, right)),
        _ => None,
    }
}

fn on_floats(operator: Arithmetic, left: f64, right: f64) -> Value {
    Value::Float(match operator {
        Arithmetic::Add => left + right,
        Arithmetic::Subtract => left - right,
        Arithmetic::Multiply => left * right,
        Arithmetic::Divide if right == 0.0 => 0.0,
        Arithmetic::Divide => left / right,
        Arithmetic::Remainder => left % right,
        Arithmetic::BitAnd | Arithmetic::BitOr | Arithmetic::BitXor => return Value::Null,
    })
}

fn on_unsigned(operator: Arithmetic, left: u64, right: u64) -> Value {
    Value::Unsigned(on_integers(operator, left.into(), right.into()) as u64)
}

/// The low 64 bits of the result, which serve both signed and unsigned operands.
#[expect(clippy::cast_possible_truncation, reason = "integers wrap around")]
fn on_integers(operator: Arithmetic, left: i128, right: i128) -> i64 {
    let result = match operator {
        Arithmetic::Add => left + right,
        Arithmetic::Subtract => left - right,
        Arithmetic::Multiply => left.wrapping_mul(right),
        Arithmetic::Divide => left.checked_div(right).unwrap_or(0),
        Arithmetic::Remainder => left.checked_rem(right).unwrap_or(0),
        Arithmetic::BitAnd => left & right,
        Arithmetic::BitOr => left | right,
        Arithmetic::BitXor => left ^ right,
    };
    result as i64
}
