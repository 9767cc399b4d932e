//! Turns values, such as those of a tag, into an Arrow array.

use std::sync::Arc;

use arrow_array::builder::{BinaryBuilder, BooleanBuilder, StringBuilder};
use arrow_array::types::*;
use arrow_array::{ArrayRef, ArrowPrimitiveType, PrimitiveArray, new_null_array};
use arrow_schema::{DataType, TimeUnit};
use model::Value;

/// Builds an array of `data_type`. Missing values and values that do not fit the type become NULL.
pub fn value_array<'a>(
    data_type: &DataType,
    values: impl Iterator<Item = Option<&'a Value>> + Clone,
) -> ArrayRef {
    match data_type {
        DataType::Boolean => {
            let mut builder = BooleanBuilder::new();
            for value in values {
                builder.append_option(match value {
                    Some(Value::Bool(v)) => Some(*v),
                    _ => None,
                });
            }
            Arc::new(builder.finish())
        }
        DataType::Utf8 => {
            let mut builder = StringBuilder::new();
            for value in values {
                builder.append_option(match value {
                    Some(Value::Text(v)) => Some(v),
                    _ => None,
                });
            }
            Arc::new(builder.finish())
        }
        DataType::Binary => {
            let mut builder = BinaryBuilder::new();
            for value in values {
                builder.append_option(match value {
                    Some(Value::Bytes(v)) => Some(v),
                    _ => None,
                });
            }
            Arc::new(builder.finish())
        }
        DataType::Int8 => integers::<Int8Type>(data_type, values),
        DataType::Int16 => integers::<Int16Type>(data_type, values),
        DataType::Int32 => integers::<Int32Type>(data_type, values),
        DataType::Int64 => integers::<Int64Type>(data_type, values),
        DataType::UInt8 => integers::<UInt8Type>(data_type, values),
        DataType::UInt16 => integers::<UInt16Type>(data_type, values),
        DataType::UInt32 => integers::<UInt32Type>(data_type, values),
        DataType::UInt64 => integers::<UInt64Type>(data_type, values),
        DataType::Timestamp(TimeUnit::Millisecond, _) => {
            integers::<TimestampMillisecondType>(data_type, values)
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            integers::<TimestampMicrosecondType>(data_type, values)
        }
        DataType::Timestamp(TimeUnit::Nanosecond, _) => {
            integers::<TimestampNanosecondType>(data_type, values)
        }
        DataType::Float32 => primitive::<Float32Type>(data_type, values, |value| match value {
            Value::Float(v) => Some(*v),
            _ => None,
        }),
        DataType::Float64 => primitive::<Float64Type>(data_type, values, |value| match value {
            Value::Double(v) => Some(*v),
            Value::Float(v) => Some(f64::from(*v)),
            _ => None,
        }),
        other => new_null_array(other, values.count()),
    }
}

fn integers<'a, T: ArrowPrimitiveType>(
    data_type: &DataType,
    values: impl Iterator<Item = Option<&'a Value>>,
) -> ArrayRef
where
    T::Native: TryFrom<i64> + TryFrom<u64>,
{
    primitive::<T>(data_type, values, |value| match value {
        Value::Int(v) | Value::Timestamp(v) => T::Native::try_from(*v).ok(),
        Value::UInt(v) => T::Native::try_from(*v).ok(),
        _ => None,
    })
}

fn primitive<'a, T: ArrowPrimitiveType>(
    data_type: &DataType,
    values: impl Iterator<Item = Option<&'a Value>>,
    convert: impl Fn(&Value) -> Option<T::Native>,
) -> ArrayRef {
    let array: PrimitiveArray<T> = values.map(|value| value.and_then(&convert)).collect();
    Arc::new(array.with_data_type(data_type.clone()))
}
