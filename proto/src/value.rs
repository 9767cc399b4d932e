//! Reads single values of Arrow arrays.

use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_array::types::{
    Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, UInt8Type, UInt16Type,
    UInt32Type, UInt64Type,
};
use arrow_schema::{DataType as Arrow, TimeUnit};
use model::{Decimal, Value};

/// Returns the value at `row` of `array`, or NULL if `row` is out of bounds or Tidemark does not use the array's type.
/// A DECIMAL is returned as [`Value::Text`] with every digit of its scale.
#[must_use]
pub fn value_at(array: &dyn Array, row: usize) -> Value {
    if row >= array.len() || array.is_null(row) {
        return Value::Null;
    }
    match array.data_type() {
        Arrow::Boolean => Value::Bool(array.as_boolean().value(row)),
        Arrow::Int8 => Value::Int(array.as_primitive::<Int8Type>().value(row).into()),
        Arrow::Int16 => Value::Int(array.as_primitive::<Int16Type>().value(row).into()),
        Arrow::Int32 => Value::Int(array.as_primitive::<Int32Type>().value(row).into()),
        Arrow::Int64 => Value::Int(array.as_primitive::<Int64Type>().value(row)),
        Arrow::UInt8 => Value::UInt(array.as_primitive::<UInt8Type>().value(row).into()),
        Arrow::UInt16 => Value::UInt(array.as_primitive::<UInt16Type>().value(row).into()),
        Arrow::UInt32 => Value::UInt(array.as_primitive::<UInt32Type>().value(row).into()),
        Arrow::UInt64 => Value::UInt(array.as_primitive::<UInt64Type>().value(row)),
        Arrow::Float32 => Value::Float(array.as_primitive::<Float32Type>().value(row)),
        Arrow::Float64 => Value::Double(array.as_primitive::<Float64Type>().value(row)),
        Arrow::Decimal128(_, scale @ 0..) => {
            let unscaled = array.as_primitive::<Decimal128Type>().value(row);
            Value::Text(Decimal { unscaled, scale: scale.cast_unsigned() }.to_string())
        }
        Arrow::Utf8 => Value::Text(array.as_string::<i32>().value(row).to_owned()),
        Arrow::Binary => Value::Bytes(array.as_binary::<i32>().value(row).to_vec()),
        Arrow::Timestamp(TimeUnit::Millisecond, _) => {
            Value::Timestamp(array.as_primitive::<TimestampMillisecondType>().value(row))
        }
        Arrow::Timestamp(TimeUnit::Microsecond, _) => {
            Value::Timestamp(array.as_primitive::<TimestampMicrosecondType>().value(row))
        }
        Arrow::Timestamp(TimeUnit::Nanosecond, _) => {
            Value::Timestamp(array.as_primitive::<TimestampNanosecondType>().value(row))
        }
        _ => Value::Null,
    }
}
