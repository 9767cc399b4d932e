//! Compares text with integers that a DOUBLE cannot hold exactly, such as 19-digit device ids.

use std::sync::Arc;

use arrow::array::Decimal128Array;
use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::cast;
use model::{Code, DataType, Error, Result};

use super::kernel::Kernel;
use super::number_text::prefix_double;
use super::registry::Registry;
use crate::expr::{Ty, Typed};

/// Holds every 64-bit integer, and a point between any two of them.
const TENTHS: Arrow = Arrow::Decimal128(38, 1);
/// A DOUBLE tells all integers below this apart.
const EXACT_BELOW: f64 = 9_007_199_254_740_992.0;
/// Beyond every 64-bit integer.
const OUT_OF_RANGE: f64 = 1e30;

const TEXT_TO_TENTHS: Kernel = Kernel::new("text_to_tenths", |(), args| {
    let values: Decimal128Array = args.strings(0)?.iter().map(|text| tenths(text?)).collect();
    Ok(Arc::new(values.with_data_type(TENTHS)))
})
.returning(|_| TENTHS);

pub(super) fn register(registry: &mut Registry) {
    registry.kernel(TEXT_TO_TENTHS);
}

/// Both operands in a type that keeps every digit. `None` if they are other types, or DOUBLE is exact enough.
pub(super) fn unify(text: &Typed, integer: &Typed) -> Option<(Typed, Typed)> {
    let is_small =
        text.text().is_some_and(|text| prefix_double(text).is_none_or(|number| number.abs() < EXACT_BELOW))
            || integer.integer().is_some_and(|integer| integer.unsigned_abs() < 1 << f64::MANTISSA_DIGITS);
    if is_small
        || !text.ty.is_string()
        || !matches!(integer.ty.data, Some(DataType::BigInt | DataType::UBigInt))
    {
        return None;
    }
    let text = TEXT_TO_TENTHS.call((), Ty::NULL, vec![text.expr.clone()]);
    Some((text, Typed::new(cast(integer.expr.clone(), TENTHS), Ty::NULL)))
}

/// The number that `text` begins with. Any fraction counts as a half, which keeps its order among the integers.
#[expect(clippy::cast_possible_truncation, reason = "the value is whole and clamped")]
fn tenths(text: &str) -> Option<i128> {
    let number = prefix_double(text)?.clamp(-OUT_OF_RANGE, OUT_OF_RANGE);
    Some(match text.trim().parse::<i128>() {
        Ok(whole) if number.abs() < OUT_OF_RANGE => whole.saturating_mul(10),
        _ => number.floor() as i128 * 10 + if number.fract() == 0.0 { 0 } else { 5 },
    })
}

/// Refuses to test text for equality with a number past 64 bits, which the parser has clipped.
pub fn check_equality(left: &Typed, right: &Typed) -> Result<()> {
    for (text, number) in [(left, right), (right, left)] {
        if number.constant() == Some(&ScalarValue::UInt64(Some(u64::MAX)))
            && text.ty.is_string()
            && text.constant().is_none()
        {
            let what = "a number that is compared with text has too many digits";
            return Err(Error::with(Code::OutOfRange, what).hint("put it in quotes"));
        }
    }
    Ok(())
}
