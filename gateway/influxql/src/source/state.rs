//! An aggregate as columns of the dialect, and how the results of several tables combine.

use std::cmp::Ordering;

use model::{ColumnDef, DataType};
use query::ast::Expr;

use super::measurement::field_type;
use super::tree;
use crate::eval::order;
use crate::plan::{Aggregate, Call};
use crate::scalar::{Kind, Rules, Type, Value, arithmetic};
use crate::syntax::ast::Arithmetic;

/// An aggregate that the dialect can compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Count,
    CountDistinct,
    Sum,
    Mean,
    Stddev,
    Spread,
    Min,
    Max,
    First,
    Last,
}

/// The result of a function for one window.
#[derive(Debug)]
pub(super) struct State {
    pub value: Value,
    /// The time of a selector, the count of `mean` and `stddev`, or the minimum of `spread`.
    pub detail: Value,
}

impl Function {
    /// `None` unless the dialect computes the call on this column as InfluxDB does.
    pub fn of(call: &Call, column: &ColumnDef) -> Option<Self> {
        let function = match call.aggregate.as_ref()? {
            Aggregate::Count => return Some(Self::Count),
            Aggregate::CountDistinct => Self::CountDistinct,
            Aggregate::Sum => Self::Sum,
            Aggregate::Mean => Self::Mean,
            Aggregate::Stddev => Self::Stddev,
            Aggregate::Spread => Self::Spread,
            Aggregate::Min => Self::Min,
            Aggregate::Max => Self::Max,
            Aggregate::First => Self::First,
            Aggregate::Last => Self::Last,
            _ => return None,
        };
        let stored = column.data_type;
        // A cast to an integer applies to each point.
        let keeps_values = [field_type(stored), Type::Float].map(Kind::Field).contains(&call.key.kind);
        let takes_type = match function {
            Self::First | Self::Last => true,
            // A sum of integers can overflow where that of their floats does not.
            Self::Sum if stored.is_integer() => call.key.kind != Kind::Field(Type::Float),
            Self::CountDistinct => stored.is_numeric() || stored.is_string(),
            _ => stored.is_numeric(),
        };
        (keeps_values && takes_type).then_some(function)
    }

    pub fn is_selector(self) -> bool {
        matches!(self, Self::Min | Self::Max | Self::First | Self::Last)
    }

    /// Whether [`Self::merge`] supports it.
    pub fn is_mergeable(self) -> bool {
        !matches!(self, Self::CountDistinct | Self::Stddev)
    }

    /// The column of a state's value.
    pub fn value(self, column: &ColumnDef) -> Expr {
        let mut argument = tree::column(column);
        // The dialect rounds the mean of decimals.
        if column.data_type.is_decimal() && matches!(self, Self::Sum | Self::Mean | Self::Stddev) {
            argument = Expr::Cast { expr: Box::new(argument), data_type: DataType::Double };
        }
        let name = match self {
            Self::Count => "count",
            Self::CountDistinct => return tree::call("count", vec![Expr::Distinct(Box::new(argument))]),
            Self::Sum => "sum",
            Self::Mean => "avg",
            Self::Stddev => "stddev_samp",
            Self::Min => "min",
            Self::Max | Self::Spread => "max",
            Self::First => "first",
            Self::Last => "last",
        };
        tree::call(name, vec![argument])
    }

    /// The column of a state's detail, if it is needed. `is_complete` asks for what merging or a selected point needs.
    pub fn detail(self, column: &ColumnDef, time: &Expr, is_complete: bool) -> Option<Expr> {
        match self {
            Self::Spread => Some(Self::Min.value(column)),
            Self::Stddev => Some(Self::Count.value(column)),
            Self::Mean if is_complete => Some(Self::Count.value(column)),
            _ if is_complete && self.is_selector() => {
                Some(tree::of_selected(&self.value(column), time.clone()))
            }
            _ => None,
        }
    }

    /// Adds the state of other points. True if `other` replaces the state, as the better point of a selector does.
    pub fn merge(self, state: &mut State, other: State) -> bool {
        if other.value.is_null() {
            return false;
        }
        if state.value.is_null() || self.prefers(&other, state) {
            *state = other;
            return true;
        }
        let add = |left: &Value, right: &Value| arithmetic(Arithmetic::Add, left, right, Rules::Column);
        match self {
            Self::Count | Self::Sum => state.value = add(&state.value, &other.value),
            Self::Mean => {
                let total = |state: &State| {
                    arithmetic(Arithmetic::Multiply, &state.value, &state.detail, Rules::Column)
                };
                let (sum, count) = (add(&total(state), &total(&other)), add(&state.detail, &other.detail));
                *state = State {
                    value: arithmetic(Arithmetic::Divide, &sum, &count, Rules::Column),
                    detail: count,
                };
            }
            Self::Spread => {
                if order(&other.value, &state.value).is_gt() {
                    state.value = other.value;
                }
                if order(&other.detail, &state.detail).is_lt() {
                    state.detail = other.detail;
                }
            }
            _ => {}
        }
        false
    }

    /// `Null` if there was no point.
    pub fn finish(self, state: State) -> Value {
        match (self, state) {
            (Self::Count | Self::CountDistinct, State { value: Value::Integer(0), .. }) => Value::Null,
            (Self::Stddev, State { detail: Value::Integer(1), .. }) => Value::Float(f64::NAN),
            (Self::Spread, State { value, detail }) => {
                arithmetic(Arithmetic::Subtract, &value, &detail, Rules::Column)
            }
            (_, state) => state.value,
        }
    }

    /// Of equal values the earlier point wins, and of equal times the greater value. But `first` prefers false.
    fn prefers(self, new: &State, old: &State) -> bool {
        let (value, time) = (order(&new.value, &old.value), order(&new.detail, &old.detail));
        let preference = match self {
            Self::Min => value.reverse().then(time.reverse()),
            Self::Max => value.then(time.reverse()),
            Self::First if matches!(new.value, Value::Boolean(_)) => time.then(value).reverse(),
            Self::First => time.reverse().then(value),
            Self::Last => time.then(value),
            _ => Ordering::Equal,
        };
        preference.is_gt()
    }
}
