//! Converts values that were written before MODIFY COLUMN changed their column's type.
//!
//! Nothing records the types that a column has had in between, and a flush or compaction may store any of them. So a value
//! must convert to the same result on every path: 5 is `5` as text whether or not it was a DOUBLE first.

use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::compute::kernels::cmp::distinct;
use arrow::compute::{cast, nullif};
use arrow_array::builder::StringBuilder;
use arrow_array::cast::AsArray as _;
use arrow_array::types::{Float32Type, Float64Type, Int64Type, UInt64Type};
use arrow_array::{Array, ArrayRef, Float32Array, Float64Array, Int64Array, UInt64Array};
use arrow_schema::{ArrowError, DataType as Arrow};
use model::{Code, DOUBLE_INTEGER_MAX, DataType, Error, Result, Value, number_in_text};

/// Floats of these magnitudes are written without an exponent. That includes every integer that may become a DOUBLE.
const PLAIN_MAGNITUDES: std::ops::Range<f64> = 1e-5..1e16;

/// [`convert`] or [`convert_back`].
pub(crate) type Conversion = fn(&ArrayRef, &Arrow) -> Result<ArrayRef>;

/// Whether one column can have had both types, in either order.
pub fn are_related(one: &Arrow, other: &Arrow) -> bool {
    let is_number = |it: &Arrow| it.is_integer() || it.is_floating();
    match (one, other) {
        (Arrow::Utf8, it) | (it, Arrow::Utf8) => it.is_numeric() || *it == Arrow::Boolean,
        // By way of text.
        (Arrow::Boolean | Arrow::Decimal128(..), it) | (it, Arrow::Boolean | Arrow::Decimal128(..)) => {
            is_number(it)
        }
        _ => is_number(one) && is_number(other),
    }
}

/// The column type that an array of numbers or booleans has.
pub fn number_type(data_type: &Arrow) -> Option<DataType> {
    Some(match *data_type {
        Arrow::Boolean => DataType::Bool,
        Arrow::Int8 => DataType::TinyInt,
        Arrow::Int16 => DataType::SmallInt,
        Arrow::Int32 => DataType::Int,
        Arrow::Int64 => DataType::BigInt,
        Arrow::UInt8 => DataType::UTinyInt,
        Arrow::UInt16 => DataType::USmallInt,
        Arrow::UInt32 => DataType::UInt,
        Arrow::UInt64 => DataType::UBigInt,
        Arrow::Float32 => DataType::Float,
        Arrow::Float64 => DataType::Double,
        Arrow::Decimal128(precision, scale) => DataType::decimal(precision, scale)?,
        _ => return None,
    })
}

/// `values` in the type `to`, which their column has got since. Missing-value markers become NULL in a number type. So does what
/// else it cannot hold, which is left only in deleted and overwritten rows.
pub fn convert(values: &ArrayRef, to: &Arrow) -> Result<ArrayRef> {
    let from = values.data_type();
    if from == to {
        return Ok(Arc::clone(values));
    }
    let is_direct = (from.is_integer() && to.is_integer())
        || (*to == Arrow::Float64 && (from.is_integer() || from.is_floating()));
    match number_type(to).filter(|number| !is_direct && number.is_numeric() && !number.is_decimal()) {
        Some(number) => parse(values, number, to).map_err(|error| failed(from, to, error)),
        None => convert_or_null(values, to),
    }
}

/// `values` in the type `to`, for a reader that was planned before their column's last change.
///
/// # Errors
/// [`Code::TypeChanged`] if the older type cannot hold a value.
pub(crate) fn convert_back(values: &ArrayRef, to: &Arrow) -> Result<ArrayRef> {
    if values.data_type() == to {
        return Ok(Arc::clone(values));
    }
    let converted = convert_or_null(values, to)?;
    if converted.null_count() > values.null_count() {
        return Err(Error::with(Code::TypeChanged, "it has values that its former type cannot hold"));
    }
    Ok(converted)
}

/// As [`convert_back`], with NULL for the values that an older type cannot hold.
pub fn convert_or_null(values: &ArrayRef, to: &Arrow) -> Result<ArrayRef> {
    let converted = match (values.data_type(), to) {
        (from, _) if from == to => Ok(Arc::clone(values)),
        (_, Arrow::Utf8) => to_text(values),
        (Arrow::Float32, Arrow::Float64) => {
            Ok(Arc::new(to_double(values.as_primitive::<Float32Type>())) as _)
        }
        // Integers beyond 2^53 are left only in deleted and overwritten rows, which are converted with their neighbors.
        (from, _) if from.is_integer() && (to.is_integer() || *to == Arrow::Float64) => cast(values, to),
        _ => cast_exactly(values, to),
    };
    converted.map_err(|error| failed(values.data_type(), to, error))
}

fn failed(from: &Arrow, to: &Arrow, cause: ArrowError) -> Error {
    Error::internal(format_args!("cannot convert {from} to {to}")).caused_by(cause)
}

/// Reads the text of each value as a `number`, whose Arrow type is `to`.
fn parse(values: &ArrayRef, number: DataType, to: &Arrow) -> Result<ArrayRef, ArrowError> {
    let texts = to_text(values)?;
    let numbers = texts.as_string::<i32>().iter().map(|text| number_in_text(text?, number));
    macro_rules! collect {
        ($array:ty, $variant:path) => {
            numbers
                .map(|value| if let Some($variant(it)) = value { Some(it) } else { None })
                .collect::<$array>()
        };
    }
    match number {
        DataType::Double => Ok(Arc::new(collect!(Float64Array, Value::Double))),
        DataType::Float => Ok(Arc::new(collect!(Float32Array, Value::Float))),
        _ if to.is_unsigned_integer() => cast(&collect!(UInt64Array, Value::UInt), to),
        _ => cast(&collect!(Int64Array, Value::Int), to),
    }
}

/// The texts among `values` that a column of the number type `to` cannot hold.
pub fn unparsed(values: &ArrayRef, to: DataType) -> impl Iterator<Item = &str> {
    let texts = values.as_string_opt::<i32>().into_iter().flatten().flatten();
    texts.filter(move |text| number_in_text(text, to).is_none())
}

/// Whether all `values` keep their value in a column of the type `to`, to which their own type converts.
pub fn fit(values: &ArrayRef, to: DataType) -> Result<bool> {
    let max = DOUBLE_INTEGER_MAX.unsigned_abs();
    Ok(match (values.data_type(), to) {
        (Arrow::Int64, DataType::Double) => {
            values.as_primitive::<Int64Type>().iter().flatten().all(|value| value.unsigned_abs() <= max)
        }
        (Arrow::UInt64, DataType::Double) => {
            values.as_primitive::<UInt64Type>().iter().flatten().all(|value| value <= max)
        }
        (Arrow::Utf8, _) if to.is_numeric() => unparsed(values, to).next().is_none(),
        _ if to.is_string() => {
            convert(values, &Arrow::Utf8)?.as_string::<i32>().iter().flatten().all(|text| to.fits(text))
        }
        _ => true,
    })
}

/// The integers that [`fit`] DOUBLE or a text type.
pub fn fitting_integers(to: DataType) -> RangeInclusive<i128> {
    if !to.is_string() {
        return i128::from(-DOUBLE_INTEGER_MAX)..=i128::from(DOUBLE_INTEGER_MAX);
    }
    let largest = |digits: u16| 10_i128.saturating_pow(digits.into()) - 1;
    -largest(to.length().saturating_sub(1))..=largest(to.length())
}

/// Casts the values that are then still spelled the same.
fn cast_exactly(values: &ArrayRef, to: &Arrow) -> Result<ArrayRef, ArrowError> {
    let converted = cast(values, to)?;
    nullif(&converted, &distinct(&to_text(values)?, &to_text(&converted)?)?)
}

fn to_text(values: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    match values.data_type() {
        Arrow::Float32 => Ok(spell(&to_double(values.as_primitive::<Float32Type>()))),
        Arrow::Float64 => Ok(spell(values.as_primitive::<Float64Type>())),
        _ => cast(values, &Arrow::Utf8),
    }
}

/// The DOUBLE with the digits that each FLOAT is shown with: 21.3, and not 21.299999237060547.
fn to_double(values: &Float32Array) -> Float64Array {
    let mut digits = String::new();
    let widen = |value: &f32| {
        digits.clear();
        // Writing to a string cannot fail.
        let _ = write!(digits, "{value:e}");
        digits.parse().unwrap_or(f64::from(*value))
    };
    Float64Array::new(values.values().iter().map(widen).collect(), values.nulls().cloned())
}

/// The fewest digits that identify each value.
fn spell(values: &Float64Array) -> ArrayRef {
    let mut texts = StringBuilder::with_capacity(values.len(), values.len() * size_of::<f64>());
    for value in values {
        let Some(value) = value else {
            texts.append_null();
            continue;
        };
        // Writing to the builder cannot fail.
        let _ = match value.abs() {
            f64::INFINITY => texts.write_str(if value < 0.0 { "-Infinity" } else { "Infinity" }),
            size if size == 0.0 || PLAIN_MAGNITUDES.contains(&size) => write!(texts, "{value}"),
            _ => write!(texts, "{value:e}"),
        };
        texts.append_value("");
    }
    Arc::new(texts.finish())
}

#[cfg(test)]
mod tests {
    use arrow_array::{BooleanArray, Decimal128Array, Int8Array, StringArray};
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn texts(values: &ArrayRef) -> Vec<String> {
        let texts = convert(values, &Arrow::Utf8).unwrap();
        texts.as_string::<i32>().iter().map(|text| text.unwrap_or("NULL").to_owned()).collect()
    }

    fn array(values: impl Array + 'static) -> ArrayRef {
        Arc::new(values)
    }

    #[test]
    fn numbers_are_spelled_with_the_fewest_digits() {
        let doubles = [5.0, -0.0, 21.5, 1e-5, 9e-6, 1e16, f64::NAN, f64::NEG_INFINITY];
        let expected = ["5", "-0", "21.5", "0.00001", "9e-6", "1e16", "NaN", "-Infinity"];
        assert_eq!(texts(&array(Float64Array::from(doubles.to_vec()))), expected);
        assert_eq!(texts(&array(Float32Array::from(vec![Some(21.3), None]))), ["21.3", "NULL"]);
        assert_eq!(texts(&array(BooleanArray::from(vec![true, false]))), ["true", "false"]);
        assert_eq!(texts(&array(UInt64Array::from(vec![u64::MAX]))), ["18446744073709551615"]);
        let decimals = Decimal128Array::from(vec![-50]).with_precision_and_scale(2, 2).unwrap();
        assert_eq!(texts(&array(decimals)), ["-0.50"]);
    }

    #[test]
    fn every_path_gives_the_same_text_and_leads_back() {
        let mut rng = ChaCha8Rng::seed_from_u64(7);
        let max = DOUBLE_INTEGER_MAX;
        let integers = (0..2_000).map(|_| rng.random_range(-max..=max) >> rng.random_range(0..53));
        let integers = array(Int64Array::from_iter_values(integers.chain([max, -max])));
        let floats = (0..2_000).map(|_| f32::from_bits(rng.random())).filter(|value| !value.is_nan());
        let floats =
            array(Float32Array::from_iter_values(floats.chain([f32::INFINITY, -0.0, -9.999_999e15])));
        let doubles = (0..2_000).map(|_| f64::from_bits(rng.random())).filter(|value| !value.is_nan());
        let doubles = array(Float64Array::from_iter_values(doubles.chain([-1.234_567_890_123_456_8e-5])));
        for values in [integers, floats, doubles, array(Int8Array::from(vec![Some(-128), None]))] {
            let (from, direct) = (values.data_type(), texts(&values));
            let as_double = convert(&values, &Arrow::Float64).unwrap();
            assert_eq!(texts(&as_double), direct, "{from}");
            assert!(
                fit(&values, DataType::Varchar(number_type(from).unwrap().text_length().unwrap())).unwrap()
            );
            assert_eq!(&convert_back(&as_double, from).unwrap(), &values);
            assert_eq!(&convert_back(&convert(&values, &Arrow::Utf8).unwrap(), from).unwrap(), &values);
        }
    }

    #[test]
    fn an_older_type_takes_only_the_values_that_it_could_have_had() {
        let doubles = array(Float64Array::from(vec![Some(2.0), Some(2.5), Some(1e30), Some(f64::NAN), None]));
        let words = array(StringArray::from(vec!["2", "02", "2.0", "two", ""]));
        for values in [doubles, words] {
            assert_eq!(convert_back(&values, &Arrow::Int64).unwrap_err().code(), Code::TypeChanged);
            let kept = convert_or_null(&values, &Arrow::Int64).unwrap();
            assert_eq!(texts(&kept), ["2", "NULL", "NULL", "NULL", "NULL"]);
        }
    }

    #[test]
    fn a_number_converts_as_its_text_does() {
        let decimals = Decimal128Array::from(vec![2_100, -2_130]).with_precision_and_scale(4, 2).unwrap();
        for values in [
            array(Float64Array::from(vec![Some(2.0), Some(21.3), Some(1e18), Some(-300.0), None])),
            array(Float32Array::from(vec![2.0, 21.3])),
            array(Int64Array::from(vec![2, -300, 16_777_217])),
            array(BooleanArray::from(vec![true])),
            array(decimals),
        ] {
            let text = convert(&values, &Arrow::Utf8).unwrap();
            for to in [Arrow::Int8, Arrow::Int64, Arrow::UInt16, Arrow::Float32, Arrow::Float64] {
                assert!(are_related(values.data_type(), &to));
                assert_eq!(
                    &convert(&values, &to).unwrap(),
                    &convert(&text, &to).unwrap(),
                    "{values:?} to {to}"
                );
            }
        }
    }

    #[test]
    fn the_range_of_fitting_integers_is_exact() {
        for to in [DataType::Double, DataType::Varchar(1), DataType::NChar(3), DataType::Varchar(18)] {
            let fits =
                |value: i128| fit(&array(Int64Array::from(vec![i64::try_from(value).unwrap()])), to).unwrap();
            let (min, max) = fitting_integers(to).into_inner();
            assert_eq!([min - 1, min, max, max + 1].map(fits), [false, true, true, false], "{to}");
        }
    }
}
