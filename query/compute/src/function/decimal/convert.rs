//! Conversions to and from DECIMAL.

use std::sync::Arc;

use arrow::array::{Array, Float64Array};
use arrow::datatypes::{Float32Type, i256};
use arrow_schema::DataType as Arrow;
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::{Expr, lit};
use model::{DataType, DecimalText, Result};

use super::wide::{ResultType, power_of_ten, rescaler, widen};
use crate::expr::{Ty, Typed};
use crate::function::kernel::{Args, Kernel, Output};
use crate::function::number_text::number_prefix;

/// The parameter repeats the result type, so that casts to different types have different names.
pub(super) const TO_DECIMAL: Kernel<DataType> = Kernel::new("to_decimal", |_, args| decimals(args));

pub(super) const TO_DOUBLE: Kernel =
    Kernel::new("decimal_to_double", |(), args| Ok(Arc::new(doubles(args.array(0)?)?)));

/// Casts a number, BOOL, TIMESTAMP or text to the DECIMAL type `to`.
pub(crate) fn to_decimal(value: Typed, to: Ty) -> Result<Typed> {
    let source = match &value.digits {
        Some(digits) => lit(digits.as_ref()),
        None if value.ty.data == to.data => return Ok(value),
        None if value.ty.is_bool() || value.ty.is_timestamp() => value.arrow_cast(DataType::BigInt)?.expr,
        None => value.expr,
    };
    checked_cast(source, to).folded()
}

/// Casts `value`, which may be a decimal of any Arrow width, to the DECIMAL type `to`.
pub(crate) fn checked_cast(value: Expr, to: Ty) -> Typed {
    TO_DECIMAL.call(to.declared(), to, vec![value])
}

/// The DOUBLE nearest to a decimal of any Arrow width.
pub(crate) fn to_double(value: Expr) -> Typed {
    TO_DOUBLE.call((), Ty::plain(DataType::Double), vec![value])
}

/// A float counts as its shortest decimal notation, so that 1.005 rounds to 1.01.
fn decimals(args: &Args<'_>) -> Output {
    let (array, result) = (args.array(0)?, ResultType::of(args)?);
    let parse = |text: &str| {
        Some(i256::from_i128(DecimalText::parse(text)?.round(result.precision, result.scale)?.unscaled))
    };
    match array.data_type() {
        Arrow::Utf8 => result.collect(args.strings(0)?.iter().map(|text| number_prefix(text?)), parse),
        Arrow::Float32 => result.collect(args.primitive::<Float32Type>(0)?, |v| parse(&format!("{v:e}"))),
        Arrow::Float64 => result.collect(args.doubles(0)?, |v| parse(&format!("{v:e}"))),
        _ => {
            let (values, scale) = widen(array)?;
            result.collect(&values, rescaler(scale, result.scale))
        }
    }
}

/// The nearest DOUBLE of each decimal.
#[expect(clippy::cast_precision_loss, reason = "only values that a DOUBLE holds exactly are cast")]
pub(crate) fn doubles(array: &dyn Array) -> DfResult<Float64Array> {
    let (values, scale) = widen(array)?;
    let exact = |value: i256| {
        value.to_i128().filter(|v| v.unsigned_abs() < 1 << f64::MANTISSA_DIGITS).map(|v| v as f64)
    };
    let unit = exact(power_of_ten(scale));
    Ok(values.unary_opt(|value| match exact(value).zip(unit) {
        // One division of exact operands rounds correctly.
        Some((value, unit)) => Some(value / unit),
        None => format!("{value}e-{scale}").parse().ok(),
    }))
}
