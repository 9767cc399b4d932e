//! INCREASE and RATE, for both SQL modes.
//!
//! An operator above the scan gives each reading its step. INCREASE is the sum of the steps, and RATE has a UDAF.

mod rate;

use arrow_schema::DataType as Arrow;
use datafusion::functions_aggregate::expr_fn as df;
use datafusion::logical_expr::{Expr, cast};
use model::{DECIMAL_DIGITS_MAX, DataType, DecimalText, Error, Result, SqlDialect};
use serde::{Deserialize, Serialize};

use super::call::{Aggregation, type_error, value_error};
use super::decimal::{arithmetic, types::Digits};
use super::registry::{Category, Registry};
use super::standard::narrowed;
use super::statistics::reduction::{Reduction as _, ReductionUdaf};
use super::sum::NARROW_SUM;
use crate::error::from_datafusion;
use crate::expr::{Ty, Typed};
use rate::Rate;

/// The SQL name of the sum of the steps.
pub const INCREASE: &str = "increase";
/// The SQL name of the steps per second.
pub const RATE: &str = "rate";

/// The digits of the difference of two 64-bit integers.
const INTEGER_STEP_DIGITS: u8 = 20;

pub(super) fn register(registry: &mut Registry) {
    registry.planned(INCREASE, 1..=2, Category::Aggregate);
    registry.planned(RATE, 1..=2, Category::Aggregate);
    registry.udaf::<ReductionUdaf<Rate>>(Rate::NAME);
}

/// Whether the function `name` is one of the two.
pub fn is_counter(name: &str) -> bool {
    name == INCREASE || name == RATE
}

/// The error for a call with OVER.
pub fn refused_over(name: &str) -> Error {
    Error::not_supported(format_args!("function {name} with OVER"))
        .hint(format!("compute {name} for each window or group, and apply SUM(..) OVER (..) to the results"))
}

/// The arithmetic of a counter. It travels in plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Counter {
    /// Readings and steps are DOUBLE.
    Float {
        /// The bits of the maximum.
        maximum_bits: Option<u64>,
    },
    /// Readings are 64-bit integers or decimals, and steps are decimals.
    Exact {
        /// The precision of a step.
        precision: u8,
        /// The scale of readings, steps and the maximum.
        scale: u8,
        /// Unscaled.
        maximum: Option<i128>,
        /// Whether the way from the maximum to 0 counts as 1.
        is_integer: bool,
    },
}

impl Counter {
    /// The type of a step.
    pub fn step_type(self) -> Ty {
        Ty::plain(match self {
            Self::Float { .. } => DataType::Double,
            Self::Exact { precision, scale, .. } => DataType::Decimal { precision, scale },
        })
    }
}

/// A checked call of INCREASE or RATE.
#[derive(Clone, Debug)]
pub struct CounterCall {
    /// The reading of each row, in the type that `counter` reads.
    pub value: Expr,
    /// How steps are computed.
    pub counter: Counter,
    /// Whether it is RATE.
    pub is_rate: bool,
    /// The type of INCREASE.
    total: DataType,
}

impl CounterCall {
    /// The call `name(value, maximum)`, where `value` has `data_type`. `maximum` is the text of a constant, or empty if
    /// the argument is no constant.
    pub fn new(name: &str, value: Expr, data_type: &Arrow, maximum: Option<&str>) -> Result<Self> {
        let total = total_type(data_type).ok_or_else(|| type_error(name))?;
        let invalid = || {
            value_error(name)
                .hint("the maximum must be a positive constant that the counter's type can express")
        };
        let exact = |precision: u8, scale: u8, is_integer: bool| -> Result<Counter> {
            let maximum = maximum.map(|text| exact_maximum(text, scale, is_integer).ok_or_else(invalid));
            Ok(Counter::Exact { precision, scale, maximum: maximum.transpose()?, is_integer })
        };
        let (counter, read_as) = match (total, data_type) {
            (DataType::Decimal { scale, .. }, Arrow::Decimal128(digits, _)) => {
                let precision = digits.saturating_add(1).min(DECIMAL_DIGITS_MAX);
                (exact(precision, scale, false)?, data_type.clone())
            }
            (DataType::Double, _) => {
                let bits = maximum.map(|text| positive(text).map(f64::to_bits).ok_or_else(invalid));
                (Counter::Float { maximum_bits: bits.transpose()? }, Arrow::Float64)
            }
            _ => (exact(INTEGER_STEP_DIGITS, 0, true)?, Ty::plain(total).arrow()),
        };
        let value = if read_as == *data_type { value } else { cast(value, read_as) };
        Ok(Self { value, counter, is_rate: name == RATE, total })
    }

    /// The types of the columns that [`Self::result`] reads: the step, and for RATE the nanoseconds that it spans and
    /// the name of its table.
    pub fn column_types(&self) -> Vec<Ty> {
        let mut types = vec![self.counter.step_type()];
        if self.is_rate {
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

/// The type of INCREASE over readings of `data_type`. `None` if they are no numbers.
pub(super) fn total_type(data_type: &Arrow) -> Option<DataType> {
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

fn exact_maximum(text: &str, scale: u8, is_integer: bool) -> Option<i128> {
    positive(text).filter(|number| !is_integer || number.fract() == 0.0)?;
    let maximum = DecimalText::parse(text)?.round(DECIMAL_DIGITS_MAX, scale)?.unscaled;
    (maximum > 0).then_some(maximum)
}
