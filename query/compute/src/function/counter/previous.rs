//! What a counter carries from one reading to the next.

use std::collections::VecDeque;

use arrow::compute::kernels::cast_utils::parse_decimal;
use arrow::datatypes::{Decimal128Type, DecimalType as _};
use model::horizon::StoredReading;
use model::{DECIMAL_DIGITS_MAX, Error, Result};

/// The number of different values on which a step of CONSUMPTION depends.
pub const REMEMBERED_VALUES: usize = 64;

/// How a counter's steps are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// From the last reading, as INCREASE and RATE do.
    Increase,
    /// From the last [`REMEMBERED_VALUES`] different values, as CONSUMPTION does.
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

/// Successive readings with one value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Remembered {
    pub(crate) first: Reading,
    /// The timestamp of the last one.
    pub(crate) last_ticks: i64,
}

impl Remembered {
    pub(crate) const fn of(reading: Reading) -> Self {
        Self { first: reading, last_ticks: reading.ticks }
    }
}

/// All that the next step needs to know of a table's earlier readings. It does not depend on the maximum or the limit.
/// The default precedes the first reading.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Previous {
    /// In time order. [`Rule::Increase`] has at most one.
    values: VecDeque<Remembered>,
}

impl Previous {
    pub(crate) const fn values(&self) -> &VecDeque<Remembered> {
        &self.values
    }

    /// The first reading with the last value.
    pub(crate) fn last(&self) -> Option<Reading> {
        self.values.back().map(|value| value.first)
    }

    /// The fewest readings that give this state.
    pub(crate) fn readings(&self) -> impl Iterator<Item = Reading> {
        self.values.iter().flat_map(|&Remembered { first, last_ticks }| {
            let last = (last_ticks != first.ticks).then_some(Reading { ticks: last_ticks, ..first });
            [first].into_iter().chain(last)
        })
    }

    /// Makes it the state after the reading `x`.
    pub(crate) fn advance(&mut self, rule: Rule, x: Reading) {
        self.advance_within(rule, x, REMEMBERED_VALUES);
    }

    /// The same with room for `values_max` values. For CONSUMPTION, 0 counts only as a table's first reading.
    pub(crate) fn advance_within(&mut self, rule: Rule, x: Reading, values_max: usize) {
        match self.values.back_mut() {
            Some(last) if rule == Rule::Increase => *last = Remembered::of(x),
            Some(last) if x.has_value_of(last.first) => last.last_ticks = x.ticks,
            Some(_) if x.is_zero() => {}
            _ => {
                if self.values.len() == values_max {
                    self.values.pop_front();
                }
                self.values.push_back(Remembered::of(x));
            }
        }
    }
}
