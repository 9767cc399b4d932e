//! INCREASE, RATE, CONSUMPTION and COUNTER_EVENT, for both SQL modes.
//!
//! An operator above the scan gives each reading its step or its event. INCREASE and CONSUMPTION are the sum of the steps,
//! and RATE has a UDAF.

mod previous;
mod rate;

use arrow_schema::DataType as Arrow;
use datafusion::functions_aggregate::expr_fn as df;
use datafusion::logical_expr::{Expr, cast};
use model::{DECIMAL_DIGITS_MAX, DataType, DecimalText, Error, Result, SqlDialect};
use serde::{Deserialize, Serialize};

use super::call::{Aggregation, count_error, type_error, value_error};
use super::decimal::{arithmetic, types::Digits};
use super::registry::{Category, Registry};
use super::standard::narrowed;
use super::statistics::reduction::{Reduction as _, ReductionUdaf};
use super::sum::NARROW_SUM;
use crate::error::from_datafusion;
use crate::expr::{Ty, Typed};
use rate::Rate;

pub(crate) use previous::{Previous, Remembered};
pub use previous::{REMEMBERED_VALUES, Reading, Rule};

/// The SQL name of the sum of the steps.
pub const INCREASE: &str = "increase";
/// The SQL name of the steps per second.
pub const RATE: &str = "rate";
/// The SQL name of the sum of the steps that a meter can have made.
pub const CONSUMPTION: &str = "consumption";
/// The SQL name of the row function that says what is unusual about a step.
pub const COUNTER_EVENT: &str = "counter_event";

/// The digits of the difference of two 64-bit integers.
const INTEGER_STEP_DIGITS: u8 = 20;
/// It holds the name of each [`CounterEvent`].
const EVENT_TYPE: DataType = DataType::Varchar(8);

pub(super) fn register(registry: &mut Registry) {
    registry.planned(INCREASE, 1..=2, Category::Aggregate);
    registry.planned(RATE, 1..=2, Category::Aggregate);
    registry.planned(CONSUMPTION, 2..=2, Category::Aggregate);
    registry.planned(COUNTER_EVENT, 1..=2, Category::Scalar);
    registry.udaf::<ReductionUdaf<Rate>>(Rate::NAME);
}

/// Whether the function `name` is an aggregate of steps.
pub fn is_counter(name: &str) -> bool {
    matches!(name, INCREASE | RATE | CONSUMPTION)
}

/// Whether a SELECT with the function `name` reads each row one tick earlier, because a step belongs to the instant before
/// its reading.
pub fn shifts_times(name: &str) -> bool {
    matches!(name, INCREASE | CONSUMPTION)
}

/// The error for a call with OVER.
pub fn refused_over(name: &str) -> Error {
    Error::not_supported(format_args!("function {name} with OVER"))
        .hint(format!("compute {name} for each window or group, and apply SUM(..) OVER (..) to the results"))
}

/// The functions that read counters. It travels in plans, and release 0.4.0 reads the first two as a `bool`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CounterFunction {
    /// [`INCREASE`]
    Increase,
    /// [`RATE`]
    Rate,
    /// [`CONSUMPTION`]
    Consumption,
    /// [`COUNTER_EVENT`]
    Event,
}

impl CounterFunction {
    /// The function that SQL calls `name`.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Increase, Self::Rate, Self::Consumption, Self::Event]
            .into_iter()
            .find(|own| own.name() == name)
    }

    /// Its SQL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Increase => INCREASE,
            Self::Rate => RATE,
            Self::Consumption => CONSUMPTION,
            Self::Event => COUNTER_EVENT,
        }
    }

    /// The rule of a call with or without a second argument.
    pub const fn rule(self, has_bound: bool) -> Rule {
        match (self, has_bound) {
            (Self::Consumption, _) | (Self::Event, true) => Rule::Consumption,
            (Self::Increase | Self::Rate, _) | (Self::Event, false) => Rule::Increase,
        }
    }

    /// Fails unless it takes this number of arguments.
    pub fn check_arity(self, arguments: usize) -> Result<()> {
        if arguments == 2 || (arguments == 1 && self != Self::Consumption) {
            return Ok(());
        }
        let list = match self {
            Self::Increase | Self::Rate => "(value [, maximum])",
            Self::Consumption => "(value, limit), where limit is the most that a meter can use in an hour",
            Self::Event => "(value [, limit])",
        };
        Err(count_error(self.name()).hint(format!("write {}{list}", self.name())))
    }

    /// The type of the column that the operator appends for it.
    pub(crate) fn column_type(self, counter: Counter) -> Ty {
        if self == Self::Event { Ty::plain(EVENT_TYPE) } else { counter.step_type() }
    }
}

/// The results of COUNTER_EVENT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CounterEvent {
    Zero,
    Return,
    Dip,
    Reset,
    Fast,
    Jump,
}

impl CounterEvent {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Zero => "zero",
            Self::Return => "return",
            Self::Dip => "dip",
            Self::Reset => "reset",
            Self::Fast => "fast",
            Self::Jump => "jump",
        }
    }
}

/// The arithmetic of a counter. Its bound is the second argument of the call: a maximum or a limit. It travels in plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Counter {
    /// Readings and steps are DOUBLE.
    Float {
        /// The bits of the bound.
        bound_bits: Option<u64>,
    },
    /// Readings are 64-bit integers or decimals, and steps are decimals.
    Exact {
        /// The precision of a step.
        precision: u8,
        /// The scale of readings, steps and the bound.
        scale: u8,
        /// Unscaled.
        bound: Option<i128>,
        /// Whether the way from the maximum to 0 counts as 1.
        is_integer: bool,
    },
}

impl Counter {
    pub(crate) const fn has_bound(self) -> bool {
        matches!(self, Self::Float { bound_bits: Some(_) } | Self::Exact { bound: Some(_), .. })
    }

    /// That of its exact readings. `None` for floats.
    pub(crate) const fn scale(self) -> Option<u8> {
        if let Self::Exact { scale, .. } = self { Some(scale) } else { None }
    }

    /// The type of a step.
    fn step_type(self) -> Ty {
        Ty::plain(match self {
            Self::Float { .. } => DataType::Double,
            Self::Exact { precision, scale, .. } => DataType::Decimal { precision, scale },
        })
    }
}

/// A checked call of a [`CounterFunction`].
#[derive(Clone, Debug)]
pub struct CounterCall {
    /// The reading of each row, in the type that `counter` reads.
    pub value: Expr,
    /// The arithmetic of its steps.
    pub counter: Counter,
    /// What it calls.
    pub function: CounterFunction,
    /// The type of the sum of the steps.
    total: DataType,
}

impl CounterCall {
    /// The call `function(value, bound)`, where `value` has `data_type`. `bound` is the text of a constant, or empty if
    /// the argument is no constant.
    pub fn new(
        function: CounterFunction,
        value: Expr,
        data_type: &Arrow,
        bound: Option<&str>,
    ) -> Result<Self> {
        let types = sum_type(data_type).zip(total_type(data_type));
        let (widened, total) = types.ok_or_else(|| type_error(function.name()))?;
        let invalid = || {
            let bound = if function.rule(true) == Rule::Consumption { "limit" } else { "maximum" };
            value_error(function.name())
                .hint(format!("the {bound} must be a positive constant that the counter's type can express"))
        };
        let exact = |precision: u8, scale: u8, is_integer: bool| -> Result<Counter> {
            let bound = bound.map(|text| exact_bound(text, scale, is_integer).ok_or_else(invalid));
            Ok(Counter::Exact { precision, scale, bound: bound.transpose()?, is_integer })
        };
        let (counter, read_as) = match (widened, data_type) {
            (DataType::Decimal { scale, .. }, Arrow::Decimal128(digits, _)) => {
                let precision = digits.saturating_add(1).min(DECIMAL_DIGITS_MAX);
                (exact(precision, scale, false)?, data_type.clone())
            }
            (DataType::Double, _) => {
                let bits = bound.map(|text| positive(text).map(f64::to_bits).ok_or_else(invalid));
                (Counter::Float { bound_bits: bits.transpose()? }, Arrow::Float64)
            }
            _ => (exact(INTEGER_STEP_DIGITS, 0, true)?, Ty::plain(widened).arrow()),
        };
        let value = if read_as == *data_type { value } else { cast(value, read_as) };
        Ok(Self { value, counter, function, total })
    }

    /// The types of its columns: the event, or what [`Self::result`] reads. That is the step, and for RATE the nanoseconds
    /// that it spans and the name of its table.
    pub fn column_types(&self) -> Vec<Ty> {
        let mut types = vec![self.function.column_type(self.counter)];
        if self.function == CounterFunction::Rate {
            types.extend([DataType::Double, model::limits::NAME_TYPE].map(Ty::plain));
        }
        types
    }

    /// Adds the aggregate of `columns`, and returns the result of the call. An overflow is that of SUM in `dialect`.
    pub fn result(
        &self,
        columns: &[Expr],
        dialect: SqlDialect,
        aggregation: &mut Aggregation<'_>,
    ) -> Result<Typed> {
        let step = match columns {
            [step] => step,
            [step, span, table] => {
                let arguments = vec![cast(step.clone(), Arrow::Float64), span.clone(), table.clone()];
                return Ok(Typed::double(aggregation.add(Rate.call(arguments))));
            }
            _ => return Err(Error::internal("a counter lacks the columns of its steps")),
        };
        Ok(match (self.total, Digits::of_decimal(self.counter.step_type())) {
            (DataType::Decimal { .. }, Some(digits)) => arithmetic::sum(step, digits, aggregation),
            (DataType::Double, _) => Typed::double(aggregation.add(df::sum(step.clone()))),
            _ => {
                let (sum, ty) = (aggregation.add(df::sum(step.clone())), Ty::plain(self.total));
                match dialect {
                    SqlDialect::Tdengine => NARROW_SUM.call((), ty, vec![sum]),
                    SqlDialect::Standard => {
                        Typed::new(narrowed(sum, &ty.arrow()).map_err(from_datafusion)?, ty)
                    }
                }
            }
        })
    }
}

/// The type of the sum of the steps, which can be negative. `None` if the readings are no numbers.
pub(super) fn total_type(data_type: &Arrow) -> Option<DataType> {
    if data_type.is_unsigned_integer() { Some(DataType::BigInt) } else { sum_type(data_type) }
}

/// The type of SUM over readings of `data_type`. `None` if they are no numbers.
fn sum_type(data_type: &Arrow) -> Option<DataType> {
    match data_type {
        Arrow::Decimal128(_, scale) => DataType::decimal(DECIMAL_DIGITS_MAX, *scale),
        Arrow::Float32 | Arrow::Float64 => Some(DataType::Double),
        other if other.is_unsigned_integer() => Some(DataType::UBigInt),
        other => (other.is_signed_integer() || other.is_null()).then_some(DataType::BigInt),
    }
}

fn positive(text: &str) -> Option<f64> {
    text.parse::<f64>().ok().filter(|number| number.is_finite() && *number > 0.0)
}

fn exact_bound(text: &str, scale: u8, is_integer: bool) -> Option<i128> {
    positive(text).filter(|number| !is_integer || number.fract() == 0.0)?;
    let bound = DecimalText::parse(text)?.round(DECIMAL_DIGITS_MAX, scale)?.unscaled;
    (bound > 0).then_some(bound)
}
