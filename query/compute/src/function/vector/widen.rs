//! Numeric casts that cannot fail. Arrow's casts check each valid row.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray as _};
use arrow::datatypes::{
    Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type, UInt8Type, UInt16Type, UInt32Type,
    UInt64Type,
};
use arrow_schema::{ArrowError, DataType as Arrow};

/// Arrow's cast, which is vectorized where it widens a number.
pub(crate) fn cast(array: &ArrayRef, to: &Arrow) -> Result<ArrayRef, ArrowError> {
    widen(array, to).map_or_else(|| arrow::compute::cast(array, to), Ok)
}

/// Converts a number to DOUBLE, or a narrower integer to BIGINT.
pub(crate) fn widen(array: &ArrayRef, to: &Arrow) -> Option<ArrayRef> {
    match (array.data_type(), to) {
        (from, to) if from == to => Some(Arc::clone(array)),
        (Arrow::Int8, Arrow::Float64) => map::<Int8Type, Float64Type>(array, f64::from),
        (Arrow::Int16, Arrow::Float64) => map::<Int16Type, Float64Type>(array, f64::from),
        (Arrow::Int32, Arrow::Float64) => map::<Int32Type, Float64Type>(array, f64::from),
        (Arrow::Int64, Arrow::Float64) => map::<Int64Type, Float64Type>(array, |value| value as f64),
        (Arrow::UInt8, Arrow::Float64) => map::<UInt8Type, Float64Type>(array, f64::from),
        (Arrow::UInt16, Arrow::Float64) => map::<UInt16Type, Float64Type>(array, f64::from),
        (Arrow::UInt32, Arrow::Float64) => map::<UInt32Type, Float64Type>(array, f64::from),
        (Arrow::UInt64, Arrow::Float64) => map::<UInt64Type, Float64Type>(array, |value| value as f64),
        (Arrow::Float32, Arrow::Float64) => map::<Float32Type, Float64Type>(array, f64::from),
        (Arrow::Int8, Arrow::Int64) => map::<Int8Type, Int64Type>(array, i64::from),
        (Arrow::Int16, Arrow::Int64) => map::<Int16Type, Int64Type>(array, i64::from),
        (Arrow::Int32, Arrow::Int64) => map::<Int32Type, Int64Type>(array, i64::from),
        (Arrow::UInt8, Arrow::Int64) => map::<UInt8Type, Int64Type>(array, i64::from),
        (Arrow::UInt16, Arrow::Int64) => map::<UInt16Type, Int64Type>(array, i64::from),
        (Arrow::UInt32, Arrow::Int64) => map::<UInt32Type, Int64Type>(array, i64::from),
        _ => None,
    }
}

fn map<I: ArrowPrimitiveType, O: ArrowPrimitiveType>(
    array: &dyn Array,
    f: impl Fn(I::Native) -> O::Native,
) -> Option<ArrayRef> {
    Some(Arc::new(array.as_primitive_opt::<I>()?.unary::<_, O>(f)))
}
