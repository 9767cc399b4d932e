//! Encodes rows as TDengine's raw data block.
//!
//! A block is a header, the type of each column, the data length of each column, the columns, and a zero byte. A
//! fixed-width column is a null bitmap and the values. Any other is an offset for each row, -1 for NULL, and the values
//! with 16-bit lengths, or 32-bit for BLOB. All integers are little-endian.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray as _, downcast_primitive_array};
use arrow::datatypes::{Decimal128Type, ToByteSlice as _};
use client::Column;
use model::{DataType, Error, JSON_BYTES_MAX, Precision, Result};
use serde_json::{Value, json};

use super::reply::length_field;
use super::request::protocol_error;

const _: () = assert!(cfg!(target_endian = "little"), "Arrow buffers are copied as they are");

/// The most rows that connectors expect in a block.
pub(super) const ROWS_MAX: usize = 4_096;
const VERSION: usize = 2;
const HAS_COLUMN_SEGMENTS: usize = 1 << 31;

pub(super) const fn precision_number(precision: Precision) -> u8 {
    match precision {
        Precision::Ms => 0,
        Precision::Us => 1,
        Precision::Ns => 2,
    }
}

/// The most bytes that a value takes in a block.
pub(super) const fn schema_bytes(data_type: DataType) -> u32 {
    match data_type {
        DataType::Json => DataType::NChar(JSON_BYTES_MAX).row_bytes(),
        other => other.row_bytes(),
    }
}

/// The fields of a JSON reply that describe the columns of blocks.
pub(super) fn fields(columns: &[Column], precision: Precision) -> Value {
    let types = || columns.iter().map(|column| column.data_type);
    let digits = |data_type| match data_type {
        DataType::Decimal { precision, scale } => (precision, scale),
        _ => (0, 0),
    };
    let (precisions, scales): (Vec<_>, Vec<_>) = types().map(digits).unzip();
    json!({
        "fields_count": columns.len(),
        "fields_names": Vec::from_iter(columns.iter().map(|column| &column.name)),
        "fields_types": Vec::from_iter(types().map(DataType::wire_id)),
        "fields_lengths": Vec::from_iter(types().map(DataType::described_length)),
        "fields_precisions": precisions,
        "fields_scales": scales,
        "precision": precision_number(precision),
    })
}

/// Appends one block with `rows` of `arrays`, which have the plain Arrow types of the columns.
pub(super) fn encode(
    columns: &[Column],
    arrays: &[ArrayRef],
    rows: Range<usize>,
    out: &mut Vec<u8>,
) -> Result<()> {
    let start = out.len();
    // The total length is patched below. The last two words are an unused group id.
    let header = [VERSION, 0, rows.len(), columns.len(), HAS_COLUMN_SEGMENTS, 0, 0];
    out.extend_from_slice(header.map(length_field).as_flattened());
    for &Column { data_type, .. } in columns {
        out.push(data_type.wire_id());
        let bytes = schema_bytes(data_type).to_le_bytes();
        out.extend(match data_type {
            DataType::Decimal { precision, scale } => [scale, precision, 0, bytes[0]],
            _ => bytes,
        });
    }
    let lengths = out.len();
    out.resize(lengths + 4 * columns.len(), 0);
    for (index, (column, array)) in columns.iter().zip(arrays).enumerate() {
        let length = encode_column(column, array.as_ref(), rows.clone(), out)?;
        patch(out, lengths + 4 * index, length);
    }
    out.push(0);
    let length = out.len() - start;
    patch(out, start + 4, length);
    Ok(())
}

/// Overwrites a 32-bit field that was written earlier.
pub(super) fn patch(out: &mut [u8], at: usize, value: usize) {
    out[at..at + 4].copy_from_slice(&length_field(value));
}

/// Returns the length of the values, without the bitmap or offsets.
fn encode_column(column: &Column, array: &dyn Array, rows: Range<usize>, out: &mut Vec<u8>) -> Result<usize> {
    let mismatch = || Error::internal(format!("cannot encode {} as {}", array.data_type(), column.data_type));
    match column.data_type {
        DataType::NChar(_) => {
            let texts = array.as_string_opt::<i32>().ok_or_else(mismatch)?;
            variable(column, texts, rows, out, |row, out| {
                texts.value(row).chars().for_each(|character| out.extend(u32::from(character).to_le_bytes()));
            })
        }
        DataType::Varchar(_) | DataType::Json => {
            let texts = array.as_string_opt::<i32>().ok_or_else(mismatch)?;
            variable(column, texts, rows, out, |row, out| out.extend_from_slice(texts.value(row).as_bytes()))
        }
        DataType::Varbinary(_) | DataType::Geometry(_) | DataType::Blob => {
            let values = array.as_binary_opt::<i32>().ok_or_else(mismatch)?;
            variable(column, values, rows, out, |row, out| out.extend_from_slice(values.value(row)))
        }
        data_type => fixed(data_type, array, rows, out).ok_or_else(mismatch),
    }
}

fn fixed(data_type: DataType, array: &dyn Array, rows: Range<usize>, out: &mut Vec<u8>) -> Option<usize> {
    let width = usize::from(data_type.length());
    let bitmap = out.len();
    let values = bitmap + rows.len().div_ceil(8);
    out.resize(values, 0);
    match data_type {
        DataType::Bool => {
            let array = array.as_boolean_opt()?;
            out.extend(rows.clone().map(|row| u8::from(array.value(row))));
        }
        DataType::Decimal { .. } => {
            for value in array.as_primitive_opt::<Decimal128Type>()?.values().get(rows.clone())? {
                out.extend_from_slice(value.to_le_bytes().get(..width)?);
            }
        }
        _ => out.extend_from_slice(downcast_primitive_array!(
            array => array.values().get(rows.clone())?.to_byte_slice(),
            _ => return None,
        )),
    }
    let length = Some(out.len() - values).filter(|length| *length == rows.len() * width)?;
    if let Some(nulls) = array.nulls().filter(|nulls| nulls.null_count() > 0) {
        for (index, _) in rows.enumerate().filter(|(_, row)| nulls.is_null(*row)) {
            out[bitmap + index / 8] |= 0x80 >> (index % 8);
            // Arrow leaves a masked value in place, and a topic may hide it from its subscribers.
            out[values + index * width..][..width].fill(0);
        }
    }
    Some(length)
}

fn variable(
    column: &Column,
    array: &impl Array,
    rows: Range<usize>,
    out: &mut Vec<u8>,
    write: impl Fn(usize, &mut Vec<u8>),
) -> Result<usize> {
    let offsets = out.len();
    let values = offsets + 4 * rows.len();
    out.resize(values, 0xff);
    for (index, row) in rows.enumerate().filter(|(_, row)| array.is_valid(*row)) {
        let at = out.len();
        patch(out, offsets + 4 * index, at - values);
        if column.data_type.is_blob() {
            out.extend([0; 4]);
            write(row, out);
            let length = out.len() - at - 4;
            patch(out, at, length);
            continue;
        }
        out.extend([0; 2]);
        write(row, out);
        let length = u16::try_from(out.len() - at - 2).map_err(|_| {
            protocol_error(format!(
                "a value exceeds the protocol's {} bytes: column={}",
                u16::MAX,
                column.name
            ))
            .hint("select a part of it with SUBSTR, or use REST or gRPC")
        })?;
        out[at..at + 2].copy_from_slice(&length.to_le_bytes());
    }
    Ok(out.len() - values)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Decimal128Array, StringArray};

    use super::*;

    fn column_hex(data_type: DataType, array: impl Array + 'static, rows: Range<usize>) -> Result<String> {
        let column = Column { name: "c".to_owned(), data_type, precision: Precision::Ms };
        let mut out = Vec::new();
        encode(&[column], &[Arc::new(array)], rows, &mut out)?;
        Ok(hex::encode(&out[28..]))
    }

    #[test]
    fn a_range_of_decimals_is_narrowed_and_its_null_slots_are_cleared() {
        let array = Decimal128Array::new(vec![1, -12_345, 7].into(), Some(vec![true, true, false].into()));
        let hex = column_hex(DataType::Decimal { precision: 10, scale: 2 }, array, 1..3).unwrap();
        assert_eq!(hex, "15020a0008 10000000 40 c7cfffffffffffff 0000000000000000 00".replace(' ', ""));
    }

    #[test]
    fn a_value_past_the_length_field_is_refused() {
        let encode =
            |chars| column_hex(DataType::NChar(u16::MAX), StringArray::from(vec!["a".repeat(chars)]), 0..1);
        assert!(encode(16_383).is_ok());
        assert!(encode(16_384).unwrap_err().message().contains("column=c"));
    }
}
