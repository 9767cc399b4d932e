//! Exact comparison of a DECIMAL with constants, integers and other DECIMAL types.

use arrow::datatypes::{DECIMAL256_MAX_PRECISION, i256};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::cast;
use model::{DECIMAL_DIGITS_MAX, DataType, DecimalText, Result};

use super::types::Digits;
use super::wide::{power_of_ten, wide_type};
use crate::expr::{Ty, Typed};
use crate::function::number_text::number_prefix;

/// Both operands in one exact type. `None` if neither is a DECIMAL, or if they compare as DOUBLE.
pub(crate) fn unify(left: &Typed, right: &Typed) -> Result<Option<(Typed, Typed)>> {
    if !left.ty.is_decimal() && !right.ty.is_decimal() {
        return Ok(None);
    }
    if left.ty.data == right.ty.data {
        return Ok(Some((left.clone(), right.clone())));
    }
    if let Some(pair) = with_constant(left, right).or_else(|| with_constant(right, left).map(|(r, l)| (l, r)))
    {
        return Ok(Some(pair));
    }
    let Some((l, r)) = Digits::of(left.ty).zip(Digits::of(right.ty)) else { return Ok(None) };
    let convert = |value: Typed| -> Result<Typed> {
        let number = if value.ty.is_bool() { value.arrow_cast(DataType::BigInt)? } else { value };
        widened(&number, l.union(r).scale).folded()
    };
    Ok(Some((convert(left.clone())?, convert(right.clone())?)))
}

fn with_constant(decimal: &Typed, constant: &Typed) -> Option<(Typed, Typed)> {
    let Some(DataType::Decimal { precision, scale }) = decimal.ty.data else { return None };
    let text = constant.number_text();
    let number = DecimalText::parse(text.as_deref().or_else(|| constant.text().and_then(number_prefix))?)?;
    let magnitude = match number.truncate(scale).filter(|value| value.fits(precision)) {
        Some(value) if number.is_exact_at(scale) => {
            let value = ScalarValue::Decimal128(Some(value.unscaled), precision, scale.cast_signed());
            return Some((decimal.clone(), Typed::literal(value, decimal.ty)));
        }
        Some(value) => i256::from_i128(value.unscaled.abs()),
        None => power_of_ten(DECIMAL_DIGITS_MAX),
    };
    // The constant lies between two values of the type, or beyond all of them. One more digit keeps that order.
    let between = magnitude * i256::from_i128(10) + i256::from_i128(5);
    let between = if number.is_negative() { -between } else { between };
    let between = ScalarValue::Decimal256(Some(between), DECIMAL256_MAX_PRECISION, (scale + 1).cast_signed());
    Some((widened(decimal, scale + 1), Typed::literal(between, Ty::NULL)))
}

/// The result has no SQL type.
fn widened(value: &Typed, scale: u8) -> Typed {
    Typed::new(cast(value.expr.clone(), wide_type(scale)), Ty::NULL)
}
