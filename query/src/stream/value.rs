//! Single values of query results.

use arrow::array::{Array, ArrayRef};
use arrow::record_batch::RecordBatch;
use compute::error::from_datafusion;
use datafusion::common::ScalarValue;
use model::{Decimal, Error, Result, Value};

/// The value in one row of a result column.
///
/// # Errors
/// If the row does not exist, or the array has a type that no result has.
pub fn value_at(array: &dyn Array, row: usize) -> Result<Value> {
    if row >= array.len() {
        return Err(Error::internal(format_args!("missing result row: row={row} rows={}", array.len())));
    }
    from_scalar(ScalarValue::try_from_array(array, row).map_err(from_datafusion)?)
}

fn from_scalar(scalar: ScalarValue) -> Result<Value> {
    use ScalarValue as S;
    Ok(match scalar {
        null if null.is_null() => Value::Null,
        S::Boolean(Some(value)) => Value::Bool(value),
        S::Int8(Some(value)) => Value::Int(value.into()),
        S::Int16(Some(value)) => Value::Int(value.into()),
        S::Int32(Some(value)) => Value::Int(value.into()),
        S::Int64(Some(value)) => Value::Int(value),
        S::UInt8(Some(value)) => Value::UInt(value.into()),
        S::UInt16(Some(value)) => Value::UInt(value.into()),
        S::UInt32(Some(value)) => Value::UInt(value.into()),
        S::UInt64(Some(value)) => Value::UInt(value),
        S::Float32(Some(value)) => Value::Float(value),
        S::Float64(Some(value)) => Value::Double(value),
        S::TimestampMillisecond(Some(ticks), _)
        | S::TimestampMicrosecond(Some(ticks), _)
        | S::TimestampNanosecond(Some(ticks), _) => Value::Timestamp(ticks),
        S::Utf8(Some(text)) | S::LargeUtf8(Some(text)) | S::Utf8View(Some(text)) => Value::Text(text),
        S::Binary(Some(bytes)) | S::LargeBinary(Some(bytes)) | S::BinaryView(Some(bytes)) => {
            Value::Bytes(bytes)
        }
        S::Decimal128(Some(unscaled), _, scale) => {
            Value::Text(Decimal { unscaled, scale: scale.cast_unsigned() }.to_string())
        }
        S::Dictionary(_, value) => from_scalar(*value)?,
        other => {
            return Err(Error::internal(format_args!("unknown result type: type={}", other.data_type())));
        }
    })
}

/// The value in one cell of a result.
pub(super) fn cell(batch: &RecordBatch, column: usize, row: usize) -> Result<Value> {
    let array = batch.columns().get(column);
    let array =
        array.ok_or_else(|| Error::internal(format_args!("missing result column: column={column}")))?;
    value_at(array.as_ref(), row)
}

/// The same as an array of one value.
pub(super) fn cell_array(batch: &RecordBatch, column: usize, row: usize) -> Result<ArrayRef> {
    let array = batch.columns().get(column).filter(|array| row < array.len());
    let missing = || Error::internal(format_args!("missing result cell: column={column} row={row}"));
    Ok(array.ok_or_else(missing)?.slice(row, 1))
}

/// A cell that holds a timestamp or a count.
pub(super) fn integer_at(batch: &RecordBatch, column: usize, row: usize) -> Result<i64> {
    match cell(batch, column, row)? {
        Value::Timestamp(value) | Value::Int(value) => Ok(value),
        _ => Err(Error::internal(format_args!("result column is not an integer: column={column}"))),
    }
}
