//! Negation, ABS, SIGN and the rounding functions of a DECIMAL.

use arrow::datatypes::i256;
use datafusion::logical_expr::Expr;
use model::{DECIMAL_DIGITS_MAX, Error, Result};
use serde::{Deserialize, Serialize};

use super::types::Digits;
use super::wide::{ResultType, divide_rounded, power_of_ten, widen};
use crate::expr::Typed;
use crate::function::kernel::{Args, Kernel, Output};

pub(super) const UNARY: Kernel<Unary> =
    Kernel::new("decimal_unary", |function, args| evaluate(*function, args));

/// A function of one decimal.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Unary {
    /// Unary minus.
    Negate,
    /// ABS
    Abs,
    /// SIGN
    Sign,
    /// CEIL
    Ceil,
    /// FLOOR
    Floor,
    /// ROUND
    Round,
    /// TRUNCATE
    Truncate,
}

impl Unary {
    /// Applies the function to a DECIMAL. ROUND and TRUNCATE take `places`, a BIGINT.
    pub fn bind(self, value: Typed, places: Option<Expr>) -> Result<Typed> {
        let digits =
            Digits::of_decimal(value.ty).ok_or_else(|| Error::internal("operand is not a DECIMAL"))?;
        let result = match self {
            Self::Negate | Self::Abs | Self::Truncate => digits,
            Self::Sign => Digits { whole: 1, scale: 0 },
            Self::Ceil | Self::Floor => Digits { whole: digits.whole + 1, scale: 0 },
            Self::Round => Digits { whole: digits.whole + 1, ..digits },
        };
        UNARY.call(self, result.ty(), [value.expr].into_iter().chain(places).collect()).folded()
    }
}

fn evaluate(function: Unary, args: &Args<'_>) -> Output {
    let ((values, scale), result) = (widen(args.array(0)?)?, ResultType::of(args)?);
    let one = power_of_ten(scale);
    let whole = |direction: i256| {
        result.collect(&values, |value| {
            let step = if value.checked_rem(one)?.signum() == direction { direction } else { i256::ZERO };
            value.checked_div(one)?.checked_add(step)
        })
    };
    let to_places = |divide: fn(i256, i256) -> Option<i256>| {
        let units: Vec<i256> = (0..=DECIMAL_DIGITS_MAX + 1).map(power_of_ten).collect();
        let rows = values.iter().zip(args.integers(1)?).map(|(value, places)| value.zip(places));
        result.collect(rows, |(value, places)| {
            let dropped = usize::try_from(i64::from(scale).saturating_sub(places)).unwrap_or(0);
            let unit = *units.get(dropped).or(units.last())?;
            divide(value, unit)?.checked_mul(unit)
        })
    };
    match function {
        Unary::Negate => result.collect(&values, i256::checked_neg),
        Unary::Abs => result.collect(&values, i256::checked_abs),
        Unary::Sign => result.collect(&values, |value| Some(value.signum())),
        Unary::Ceil => whole(i256::ONE),
        Unary::Floor => whole(i256::MINUS_ONE),
        Unary::Round => to_places(divide_rounded),
        Unary::Truncate => to_places(i256::checked_div),
    }
}
