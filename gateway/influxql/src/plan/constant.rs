//! Folds constants. Durations, times and date strings can be computed only here.

use model::Zone;

use super::time::parse_date;
use crate::scalar::{self, Math, Rules, Value};
use crate::syntax::ast::{Arithmetic, Comparison, Expr, ExprKind, Literal, Place};

#[derive(Clone, Copy, Default)]
pub(super) struct Folder {
    /// `None` where `now()` is no constant.
    pub now_ns: Option<i64>,
    /// The zone of date strings.
    pub zone: Zone,
}

pub(super) enum Folded {
    Literal(Literal),
    /// Nanoseconds since the epoch, perhaps outside the range of points.
    Time(i128),
    Other(ExprKind),
}

impl Folded {
    fn at(self, place: Place) -> Expr {
        let kind = match self {
            Self::Literal(literal) => ExprKind::Literal(literal),
            // Beside a tag or field, a time is like a duration: it has no value.
            Self::Time(time) => ExprKind::Literal(Literal::Duration(saturated(time))),
            Self::Other(kind) => kind,
        };
        Expr { kind, place }
    }

    /// The nanoseconds of something that can be added to a time.
    fn span(&self) -> Option<i128> {
        match *self {
            Self::Literal(Literal::Duration(span) | Literal::Integer(span)) => Some(span.into()),
            _ => None,
        }
    }

    fn value(&self) -> Option<Value> {
        match self {
            Self::Literal(literal) => Some(value_of(literal)),
            Self::Time(_) => Some(Value::Null),
            Self::Other(_) => None,
        }
    }

    fn of_value(value: Value) -> Option<Self> {
        Some(Self::Literal(match value {
            Value::Float(value) => Literal::Float(value),
            Value::Integer(value) => Literal::Integer(value),
            Value::Unsigned(value) => Literal::Unsigned(value),
            Value::Boolean(value) => Literal::Boolean(value),
            Value::Null | Value::String(_) => return None,
        }))
    }
}

impl Folder {
    /// The expression with a literal in place of each constant part.
    pub fn simplify(self, expr: &Expr) -> Expr {
        self.fold(expr).at(expr.place)
    }

    pub fn fold(self, expr: &Expr) -> Folded {
        let boxed = |folded: Folded, original: &Expr| Box::new(folded.at(original.place));
        let all = |exprs: &[Expr]| -> Vec<Expr> { exprs.iter().map(|expr| self.simplify(expr)).collect() };
        Folded::Other(match &expr.kind {
            ExprKind::Literal(literal) => return Folded::Literal(literal.clone()),
            ExprKind::Name { .. } | ExprKind::Wildcard(_) | ExprKind::Regex(_) => expr.kind.clone(),
            ExprKind::Call { name, arguments } => {
                let arguments = all(arguments);
                if let Some(folded) = self.call(name, &arguments) {
                    return folded;
                }
                ExprKind::Call { name: name.clone(), arguments }
            }
            ExprKind::Arithmetic { operator, left, right } => {
                let (a, b) = (self.fold(left), self.fold(right));
                if let Some(folded) = self.arithmetic(*operator, &a, &b) {
                    return folded;
                }
                ExprKind::Arithmetic { operator: *operator, left: boxed(a, left), right: boxed(b, right) }
            }
            ExprKind::Comparison { operator, left, right } => {
                let (a, b) = (self.fold(left), self.fold(right));
                if let Some(holds) = self.compare(*operator, &a, &b) {
                    return Folded::Literal(Literal::Boolean(holds));
                }
                ExprKind::Comparison { operator: *operator, left: boxed(a, left), right: boxed(b, right) }
            }
            ExprKind::Matches { operand, regex, negated } => ExprKind::Matches {
                operand: Box::new(self.simplify(operand)),
                regex: regex.clone(),
                negated: *negated,
            },
            ExprKind::And(operands) => ExprKind::And(all(operands)),
            ExprKind::Or(operands) => ExprKind::Or(all(operands)),
        })
    }

    /// A time, or a date string as a time.
    pub fn time(self, folded: &Folded) -> Option<i128> {
        match folded {
            Folded::Time(time) => Some(*time),
            Folded::Literal(Literal::String(text)) => parse_date(text, self.zone),
            _ => None,
        }
    }

    fn call(self, name: &str, arguments: &[Expr]) -> Option<Folded> {
        if name == "now" && arguments.is_empty() {
            return self.now_ns.map(|now| Folded::Time(now.into()));
        }
        let function = Math::named(name).filter(|function| function.arity() == arguments.len())?;
        let value = |argument: &Expr| match &argument.kind {
            ExprKind::Literal(literal) => Some(value_of(literal)),
            _ => None,
        };
        Folded::of_value(function.apply(&value(arguments.first()?)?, &value(arguments.last()?)?))
    }

    fn arithmetic(self, operator: Arithmetic, left: &Folded, right: &Folded) -> Option<Folded> {
        if let (Folded::Literal(left), Folded::Literal(right)) = (left, right)
            && let Some(folded) = on_literals(operator, left, right)
        {
            return Some(folded);
        }
        match (operator, self.time(left), self.time(right)) {
            (Arithmetic::Add, Some(time), None) => Some(Folded::Time(time + right.span()?)),
            (Arithmetic::Add, None, Some(time)) => Some(Folded::Time(time + left.span()?)),
            (Arithmetic::Subtract, Some(time), None) => Some(Folded::Time(time - right.span()?)),
            (Arithmetic::Subtract, Some(left), Some(right)) => {
                Some(Folded::Literal(Literal::Duration(saturated(left - right))))
            }
            _ => None,
        }
    }

    fn compare(self, operator: Comparison, left: &Folded, right: &Folded) -> Option<bool> {
        let order = match (left, right) {
            (Folded::Literal(Literal::Duration(left)), Folded::Literal(Literal::Duration(right))) => {
                Some(left.cmp(right))
            }
            _ => self.time(left).zip(self.time(right)).map(|(left, right)| left.cmp(&right)),
        };
        let (left, right) = match order {
            Some(order) => (Value::Integer(order as i64), Value::Integer(0)),
            None => (left.value()?, right.value()?),
        };
        Some(scalar::compare(operator, &left, &right, Rules::PointFilter))
    }
}

/// A duration has no value.
pub(super) fn value_of(literal: &Literal) -> Value {
    match literal {
        Literal::Integer(value) => Value::Integer(*value),
        Literal::Unsigned(value) => Value::Unsigned(*value),
        Literal::Float(value) => Value::Float(*value),
        Literal::String(value) => Value::String(value.as_str().into()),
        Literal::Boolean(value) => Value::Boolean(*value),
        Literal::Duration(_) => Value::Null,
    }
}

#[expect(clippy::cast_possible_truncation, reason = "InfluxDB drops the fraction of a factor or a time")]
pub(super) fn whole_number(literal: &Literal) -> Option<i64> {
    match *literal {
        Literal::Integer(value) => Some(value),
        Literal::Float(value) => Some(value as i64),
        _ => None,
    }
}

pub(super) fn saturated(nanoseconds: i128) -> i64 {
    nanoseconds.try_into().unwrap_or(if nanoseconds < 0 { i64::MIN } else { i64::MAX })
}

fn on_literals(operator: Arithmetic, left: &Literal, right: &Literal) -> Option<Folded> {
    use Arithmetic::{Add, Divide, Multiply, Subtract};
    use Literal::{Duration, Integer};
    let duration = |nanoseconds: i128| Some(Folded::Literal(Duration(saturated(nanoseconds))));
    match (left, operator, right) {
        (Literal::String(left), Add, Literal::String(right)) => {
            Some(Folded::Literal(Literal::String(format!("{left}{right}"))))
        }
        (&Duration(left), Add, &Duration(right)) => duration(i128::from(left) + i128::from(right)),
        (&Duration(left), Subtract, &Duration(right)) => duration(i128::from(left) - i128::from(right)),
        (&Duration(left), Multiply, _) => duration(i128::from(left) * i128::from(whole_number(right)?)),
        (&Duration(left), Divide, _) => {
            duration(i128::from(left).checked_div(whole_number(right)?.into()).unwrap_or(0))
        }
        (&Integer(left), Add, &Duration(right)) => Some(Folded::Time(i128::from(left) + i128::from(right))),
        (&Integer(left), Subtract, &Duration(right)) => {
            Some(Folded::Time(i128::from(left) - i128::from(right)))
        }
        _ => Folded::of_value(scalar::arithmetic(operator, &value_of(left), &value_of(right), Rules::Column)),
    }
}
