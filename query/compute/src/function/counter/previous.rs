//! What a counter carries from one reading to the next.

use arrow::compute::kernels::cast_utils::parse_decimal;
use arrow::datatypes::{Decimal128Type, DecimalType as _};
use model::horizon::StoredReading;
use model::{DECIMAL_DIGITS_MAX, Error, Result};

/// How a counter's steps are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// From the last reading, as INCREASE and RATE do.
    Increase,
    /// From the last two readings that count, as CONSUMPTION does.
    Consumption,
}

/// A row whose value is a finite number. Its counter uses either `float` or `exact`, and the other one is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Reading {
    /// The row's timestamp.
    pub ticks: i64,
    /// The value of a FLOAT or DOUBLE counter.
    pub float: f64,
    /// The unscaled value of an integer or DECIMAL counter.
    pub exact: i128,
}

impl Reading {
    /// `scale` is that of an exact counter, and `None` for floats.
    pub(crate) fn of_stored(stored: &StoredReading, scale: Option<u8>) -> Result<Self> {
        let (ticks, text) = (stored.ticks, stored.value.as_str());
        let reading = match scale {
            Some(scale) => parse_decimal::<Decimal128Type>(text, DECIMAL_DIGITS_MAX, scale.cast_signed())
                .ok()
                .map(|exact| Self { ticks, float: 0.0, exact }),
            None => text.parse().ok().map(|float| Self { ticks, float, exact: 0 }),
        };
        reading.ok_or_else(|| Error::internal("the stored reading of a counter does not fit its type"))
    }

    pub(crate) fn to_stored(self, scale: Option<u8>) -> StoredReading {
        let exact =
            |scale: u8| Decimal128Type::format_decimal(self.exact, DECIMAL_DIGITS_MAX, scale.cast_signed());
        StoredReading { ticks: self.ticks, value: scale.map_or_else(|| self.float.to_string(), exact) }
    }

    pub(crate) fn is_zero(self) -> bool {
        self.has_value_of(Self::default())
    }

    pub(crate) fn has_value_of(self, other: Self) -> bool {
        self.float == other.float && self.exact == other.exact
    }
}

/// All that the next step needs to know of a table's earlier readings. It does not depend on the maximum or the limit.
/// The default precedes the first reading.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Previous {
    /// The reading that counted before `b`. [`Rule::Increase`] has none.
    pub a: Option<Reading>,
    /// The last reading that counted.
    pub b: Option<Reading>,
}

impl Previous {
    /// The state after the reading `x`.
    #[must_use]
    pub fn advance(self, rule: Rule, x: Reading) -> Self {
        match rule {
            _ if !self.counts(rule, x) => self,
            Rule::Increase => Self { a: None, b: Some(x) },
            Rule::Consumption => Self { a: self.b, b: Some(x) },
        }
    }

    /// Whether later steps depend on `x`. For CONSUMPTION, a repeated value keeps the time of its first reading, and 0
    /// counts only as a table's first reading.
    pub(crate) fn counts(self, rule: Rule, x: Reading) -> bool {
        rule == Rule::Increase || self.b.is_none_or(|b| !x.is_zero() && !x.has_value_of(b))
    }
}
