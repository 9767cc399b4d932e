//! Conditions whose names are resolved.

use std::collections::BTreeSet;

use model::Result;
use model::invariant::Invariant as _;

use super::{Expr, Regex, Rules, Type, Value};

/// A tag or field to read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub name: String,
    pub kind: Kind,
}

/// What a name refers to. If sources disagree, the greatest kind wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// No source has it, so it is `Null`.
    Unknown,
    /// A string. `Null` in a series without the tag.
    Tag,
    /// Read with [`Value::cast`]. A measurement lacks the field if it has only a tag of that name, or a field whose type does
    /// not convert.
    Field(Type),
}

impl Kind {
    /// The type of the values.
    pub fn data_type(self) -> Option<Type> {
        match self {
            Self::Unknown => None,
            Self::Tag => Some(Type::String),
            Self::Field(data_type) => Some(data_type),
        }
    }
}

/// A WHERE clause without its conditions on time.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    /// What `test` reads, without duplicates.
    pub keys: Vec<Key>,
    /// `Constant(true)` without a condition.
    pub test: Test,
    pub rules: Rules,
}

/// True or false, never unknown. There is no negation above the leaves.
#[derive(Clone, Debug)]
pub(crate) enum Test {
    Constant(bool),
    /// Two or more tests, none of them constant. The list may be very long.
    And(Vec<Test>),
    Or(Vec<Test>),
    /// On the tag at this index of `Filter::keys`. A series without the tag has the value `''`, as has every series of a
    /// measurement without it.
    Tag(usize, Match),
    /// On `_name`.
    Measurement(Match),
    /// Holds if the value is `Boolean(true)`. Here a missing tag is `Null`, like a missing field.
    Row(Expr),
}

/// A test of a tag's value or a measurement's name.
#[derive(Clone, Debug)]
pub(crate) enum Match {
    /// From `=` and `!=`, their chains, and regular expressions such as `/^(a|b)$/`. Not empty.
    OneOf {
        values: BTreeSet<String>,
        negated: bool,
    },
    Regex {
        regex: Regex,
        negated: bool,
    },
}

impl Filter {
    /// Whether a row passes. `values` are those of `keys`.
    pub fn holds(&self, measurement: &str, values: &[Value]) -> Result<bool> {
        self.test.holds(measurement, values, self.rules)
    }
}

impl Test {
    fn holds(&self, measurement: &str, values: &[Value], rules: Rules) -> Result<bool> {
        match self {
            Self::Constant(holds) => Ok(*holds),
            Self::And(tests) | Self::Or(tests) => {
                let decisive = matches!(self, Self::Or(_));
                for test in tests {
                    if test.holds(measurement, values, rules)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Self::Tag(index, test) => match values.get(*index).invariant("a row has a value for each key")? {
                Value::String(value) => test.holds(value),
                _ => test.holds(""),
            },
            Self::Measurement(test) => test.holds(measurement),
            Self::Row(expr) => Ok(expr.evaluate(&[], values, rules)? == Value::Boolean(true)),
        }
    }
}

impl Match {
    pub fn holds(&self, value: &str) -> Result<bool> {
        match self {
            Self::OneOf { values, negated } => Ok(values.contains(value) != *negated),
            Self::Regex { regex, negated } => Ok(regex.matches(value)? != *negated),
        }
    }
}
