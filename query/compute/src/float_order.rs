//! The order of floats in SQL: all NaNs are one value, which is the greatest, and -0.0 equals 0.0.
//!
//! Arrow and DataFusion compare, sort and hash floats by their bits. That tells NaNs apart, and puts those with a sign
//! bit below all numbers. So a float is replaced by its *key* wherever it is compared: the bits of keys have the order
//! of SQL. Stored and selected values keep their bits.

mod comparisons;
mod null_if;
mod udf;

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::datatypes::{ArrowPrimitiveType, Float32Type, Float64Type};
use datafusion::logical_expr::ScalarUDF;

pub use comparisons::{has_float_operands, unify_operands};
pub use udf::{Unify, is_float, is_key, key_operand};

/// The one NaN that keys have. `f64::NAN` promises neither a sign nor a payload.
const NAN: f64 = f64::from_bits(0x7ff8_0000_0000_0000);
const NAN_32: f32 = f32::from_bits(0x7fc0_0000);

/// The function of this module that is called `name`. None has parameters.
pub(crate) fn udf_named(name: &str) -> Option<Arc<ScalarUDF>> {
    let all: [Arc<ScalarUDF>; 3] =
        [Arc::new(Unify::Key.into()), Arc::new(Unify::Nan.into()), null_if::NullIf::udf()];
    all.into_iter().find(|udf| udf.name() == name)
}

/// The key of a float.
#[inline]
pub fn key(value: f64) -> f64 {
    // Adding zero turns -0.0 into 0.0.
    one_nan(value + 0.0)
}

/// Replaces any NaN by the one that keys have.
#[inline]
pub fn one_nan(value: f64) -> f64 {
    if value.is_nan() { NAN } else { value }
}

/// An integer that has the order of the bits of `value`, which is IEEE 754's total order.
#[inline]
pub fn ordinal(value: f64) -> i64 {
    flip_negative(value.to_bits().cast_signed())
}

/// The inverse of [`ordinal`].
#[inline]
pub fn from_ordinal(ordinal: i64) -> f64 {
    f64::from_bits(flip_negative(ordinal).cast_unsigned())
}

#[inline]
fn flip_negative(bits: i64) -> i64 {
    bits ^ ((bits >> 63) & i64::MAX)
}

/// The keys of an array of floats. It is copied only if it has a NaN or a -0.0. Other types are their own keys.
pub fn keys(array: &ArrayRef) -> ArrayRef {
    unified::<true>(array)
}

/// As [`keys`], but -0.0 stays. For functions that return one of the values that they compare.
pub fn with_one_nan(array: &ArrayRef) -> ArrayRef {
    unified::<false>(array)
}

fn unified<const ZEROS: bool>(array: &ArrayRef) -> ArrayRef {
    macro_rules! unify {
        ($type:ty, $nan:expr) => {
            if let Some(floats) = array.as_primitive_opt::<$type>() {
                let unify = |value: <$type as ArrowPrimitiveType>::Native| match value {
                    _ if value.is_nan() => $nan,
                    _ if ZEROS => value + 0.0,
                    _ => value,
                };
                // Without an early exit, this is vectorized.
                let changes =
                    floats.values().iter().fold(0, |all, v| all | (v.to_bits() ^ unify(*v).to_bits()));
                if changes != 0 {
                    return Arc::new(floats.unary::<_, $type>(unify));
                }
            }
        };
    }
    if array.data_type().is_floating() {
        unify!(Float32Type, NAN_32);
        unify!(Float64Type, NAN);
    }
    Arc::clone(array)
}

#[cfg(test)]
mod tests {
    use arrow::array::Float64Array;
    use arrow::compute::cast;
    use arrow_schema::DataType;

    use super::*;

    #[test]
    fn keys_have_one_nan_and_one_zero() {
        let nans = [-f64::NAN, f64::from_bits(0x7ff0_0000_0000_0002), f64::from_bits(u64::MAX)];
        let values = [f64::NEG_INFINITY, -1.5, -0.0, 0.0, f64::INFINITY].into_iter().chain(nans);
        let expected = [f64::NEG_INFINITY, -1.5, 0.0, 0.0, f64::INFINITY, NAN, NAN, NAN];
        assert_eq!(Vec::from_iter(values.clone().map(key).map(ordinal)), expected.map(ordinal));
        assert!(expected.map(ordinal).is_sorted());
        let arrays: [ArrayRef; 2] = [
            Arc::new(Float64Array::from_iter_values(values)),
            Arc::new(Float64Array::from(expected.to_vec())),
        ];
        for data_type in [DataType::Float32, DataType::Float64] {
            let [values, expected] = arrays.each_ref().map(|array| cast(array, &data_type).unwrap());
            assert_eq!(keys(&values).to_data(), expected.to_data());
            assert_eq!(with_one_nan(&values).slice(0, 5).to_data(), values.slice(0, 5).to_data());
            assert_eq!(with_one_nan(&values).slice(3, 5).to_data(), expected.slice(3, 5).to_data());
            assert!(Arc::ptr_eq(&keys(&expected), &expected));
        }
    }
}
