//! Expressions whose names are resolved.

use model::Result;
use model::invariant::Invariant as _;

use super::{Math, Regex, Rules, Value, arithmetic, compare};
use crate::syntax::ast::{Arithmetic, Comparison};

/// No higher than the syntax tree that it comes from.
#[derive(Clone, Debug)]
pub(crate) enum Expr {
    Literal(Value),
    /// An index into `Plan::keys` in a column, and into `Filter::keys` in a condition.
    Key(usize),
    /// An index into `Plan::calls`. Only in a column.
    Call(usize),
    Arithmetic {
        operator: Arithmetic,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    /// Has as many arguments as the function takes.
    Math {
        function: Math,
        arguments: Vec<Expr>,
    },
    /// Only in a condition, like the variants below.
    Comparison {
        operator: Comparison,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    /// Not true for anything but a string, even if `negated`.
    Matches {
        operand: Box<Expr>,
        regex: Regex,
        negated: bool,
    },
    /// Only as an operand, as in `(a AND b) = true`. Otherwise `AND` and `OR` are a `Test`.
    And(Vec<Expr>),
    Or(Vec<Expr>),
}

impl Expr {
    /// The value of a column, from the values of the plan's calls and keys.
    pub fn value(&self, calls: &[Value], keys: &[Value]) -> Result<Value> {
        self.evaluate(calls, keys, Rules::Column)
    }

    pub(super) fn evaluate(&self, calls: &[Value], keys: &[Value], rules: Rules) -> Result<Value> {
        let of = |expr: &Self| expr.evaluate(calls, keys, rules);
        Ok(match self {
            Self::Literal(value) => value.clone(),
            Self::Key(index) => keys.get(*index).invariant("a row has a value for each key")?.clone(),
            Self::Call(index) => calls.get(*index).invariant("a row has a value for each call")?.clone(),
            Self::Arithmetic { operator, left, right } => {
                arithmetic(*operator, &of(left)?, &of(right)?, rules)
            }
            Self::Math { function, arguments } => {
                let first = of(arguments.first().invariant("a function has an argument")?)?;
                function.apply(&first, &arguments.get(1).map_or(Ok(Value::Null), of)?)
            }
            Self::Comparison { operator, left, right } => {
                Value::Boolean(compare(*operator, &of(left)?, &of(right)?, rules))
            }
            Self::Matches { operand, regex, negated } => match of(operand)? {
                Value::String(text) => Value::Boolean(regex.matches(&text)? != *negated),
                _ => Value::Null,
            },
            Self::And(operands) | Self::Or(operands) => {
                let decisive = matches!(self, Self::Or(_));
                for operand in operands {
                    if (of(operand)? == Value::Boolean(true)) == decisive {
                        return Ok(Value::Boolean(decisive));
                    }
                }
                Value::Boolean(!decisive)
            }
        })
    }
}
