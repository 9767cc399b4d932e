//! Writes values straight from an Arrow array.

use arrow_array::cast::AsArray as _;
use arrow_array::types::{
    Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, UInt8Type, UInt16Type,
    UInt32Type, UInt64Type,
};
use arrow_array::{ArrayAccessor, ArrayRef, ArrowPrimitiveType};
use model::{DataType, Error, Precision, Result};

use super::Encoder;
use super::value::{NULL, write_bool, write_decimal, write_integer};

/// Appends the value in a row of one array. The row must exist.
pub type ColumnWriter<'a> = Box<dyn Fn(usize, &mut Vec<u8>) + 'a>;

impl Encoder {
    /// A writer for the values of `array`, which looks at their type only once.
    ///
    /// # Errors
    /// If `array` does not have the plain Arrow type of `data_type` and `precision`.
    pub fn column<'a>(
        &self,
        array: &'a ArrayRef,
        data_type: DataType,
        precision: Precision,
    ) -> Result<ColumnWriter<'a>> {
        typed_writer(*self, array, data_type, precision)
            .ok_or_else(|| Error::internal(format!("no JSON form for type={data_type}")))
    }
}

fn typed_writer(
    encoder: Encoder,
    array: &ArrayRef,
    data_type: DataType,
    precision: Precision,
) -> Option<ColumnWriter<'_>> {
    Some(match data_type {
        DataType::Bool => writer(array.as_boolean_opt()?, write_bool),
        DataType::TinyInt => primitive::<Int8Type>(array, write_integer)?,
        DataType::SmallInt => primitive::<Int16Type>(array, write_integer)?,
        DataType::Int => primitive::<Int32Type>(array, write_integer)?,
        DataType::BigInt => primitive::<Int64Type>(array, write_integer)?,
        DataType::UTinyInt => primitive::<UInt8Type>(array, write_integer)?,
        DataType::USmallInt => primitive::<UInt16Type>(array, write_integer)?,
        DataType::UInt => primitive::<UInt32Type>(array, write_integer)?,
        DataType::UBigInt => primitive::<UInt64Type>(array, write_integer)?,
        DataType::Float => {
            primitive::<Float32Type>(array, move |value, out| encoder.write_float(value, out))?
        }
        DataType::Double => {
            primitive::<Float64Type>(array, move |value, out| encoder.write_float(value, out))?
        }
        DataType::Timestamp => {
            let write = move |ticks, out: &mut Vec<u8>| encoder.write_time(ticks, precision, out);
            match precision {
                Precision::Ms => primitive::<TimestampMillisecondType>(array, write)?,
                Precision::Us => primitive::<TimestampMicrosecondType>(array, write)?,
                Precision::Ns => primitive::<TimestampNanosecondType>(array, write)?,
            }
        }
        DataType::Decimal { .. } => {
            let array = array.as_primitive_opt::<Decimal128Type>()?;
            let scale = usize::try_from(array.scale()).ok()?;
            writer(array, move |unscaled, out| write_decimal(unscaled, scale, out))
        }
        DataType::Varchar(_) | DataType::NChar(_) | DataType::Json => {
            writer(array.as_string_opt::<i32>()?, move |text, out| encoder.write_text(text, data_type, out))
        }
        DataType::Varbinary(_) | DataType::Geometry(_) | DataType::Blob => {
            writer(array.as_binary_opt::<i32>()?, move |bytes, out| encoder.write_bytes(bytes, out))
        }
        _ => return None,
    })
}

fn primitive<'a, T: ArrowPrimitiveType>(
    array: &'a ArrayRef,
    write: impl Fn(T::Native, &mut Vec<u8>) + 'a,
) -> Option<ColumnWriter<'a>> {
    Some(writer(array.as_primitive_opt::<T>()?, write))
}

fn writer<'a, A: ArrayAccessor + 'a>(
    array: A,
    write: impl Fn(A::Item, &mut Vec<u8>) + 'a,
) -> ColumnWriter<'a> {
    Box::new(
        move |row, out| {
            if array.is_null(row) { out.extend_from_slice(NULL) } else { write(array.value(row), out) }
        },
    )
}
