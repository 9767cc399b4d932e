//! Decodes the raw data block that `ws::block` describes. Bytes after the last column are ignored.

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use model::Result;

use super::column::{BLOB, Budget, Column, DECIMAL, DECIMAL64, NCHAR, arrow_type};
use super::cursor::{Cursor, malformed};

const HEADER_BYTES: usize = 28;
/// A field of `write_raw_block_with_fields`: a zero-padded name, then a type that the block repeats.
const FIELD_BYTES: usize = 72;
const FIELD_NAME_BYTES: usize = 65;

/// The body of `write_raw_block`.
pub(in crate::ws::stmt) struct TableBlock {
    pub table: String,
    pub names: Option<Vec<String>>,
    pub arrays: Vec<ArrayRef>,
}

pub(in crate::ws::stmt) fn table_block(
    body: &[u8],
    has_fields: bool,
    budget: &mut Budget,
) -> Result<TableBlock> {
    let mut body = Cursor(body);
    let (rows, name_bytes) = (body.u32()?, body.u16()?);
    let table = name(body.take(name_bytes)?)?;
    let arrays = raw_block(body.0, budget)?;
    if arrays.iter().any(|array| array.len() != rows) {
        return Err(malformed("the request and its block differ in their number of rows"));
    }
    let names = has_fields.then(|| {
        let mut fields = body.at(body.at(4)?.u32()?)?;
        arrays
            .iter()
            .map(|_| name(fields.items(1, FIELD_BYTES)?.take(FIELD_NAME_BYTES)?))
            .collect::<Result<_>>()
    });
    Ok(TableBlock { table, names: names.transpose()?, arrays })
}

fn name(padded: &[u8]) -> Result<String> {
    let bytes = padded.split(|&byte| byte == 0).next().unwrap_or_default();
    String::from_utf8(bytes.to_vec()).map_err(|_| malformed("a name is not UTF-8"))
}

pub(in crate::ws::stmt) fn raw_block(block: &[u8], budget: &mut Budget) -> Result<Vec<ArrayRef>> {
    let mut block = Cursor(block);
    let mut counts = block.items(1, HEADER_BYTES)?.at(8)?;
    let (rows, columns) = (counts.u32()?, counts.u32()?);
    let (mut types, mut lengths) = (block.items(columns, 5)?, block.items(columns, 4)?);
    let arrays = (0..columns).map(|_| {
        let ([number, scale, precision, ..], length) = (types.array::<5>()?, lengths.u32()?);
        let data_type = match (number.into(), precision) {
            (DECIMAL64, 1..=18) if scale <= precision => DataType::Decimal64(precision, scale.cast_signed()),
            (DECIMAL, 1..=38) if scale <= precision => DataType::Decimal128(precision, scale.cast_signed()),
            (DECIMAL | DECIMAL64, _) => return Err(malformed(format_args!("DECIMAL({precision}, {scale})"))),
            (number, _) => arrow_type(number)?,
        };
        let mut column = Column::new(data_type, budget)?;
        if let Some(width) = column.width {
            let is_null = block
                .take(rows.div_ceil(8))?
                .iter()
                .flat_map(|byte| (0..8).map(move |bit| byte & (0x80 >> bit) != 0));
            for (value, is_null) in block.items(rows, width)?.0.chunks_exact(width).zip(is_null) {
                column.push((!is_null).then_some(value), budget)?;
            }
        } else {
            let (offsets, values) = (block.items(rows, 4)?, block.items(length, 1)?);
            variable(number.into(), offsets, values, &mut column, budget)?;
        }
        column.finish()
    });
    arrays.collect()
}

fn variable(
    number: usize,
    mut offsets: Cursor<'_>,
    values: Cursor<'_>,
    column: &mut Column,
    budget: &mut Budget,
) -> Result<()> {
    while !offsets.0.is_empty() {
        let offset = offsets.i32()?;
        if offset == -1 {
            column.push(None, budget)?;
            continue;
        }
        let mut value = values.at(offset.try_into().map_err(|_| malformed("negative offset"))?)?;
        let length = if number == BLOB { value.u32()? } else { value.u16()? };
        let bytes = value.take(length)?;
        if number == NCHAR {
            column.push(
                Some(from_ucs4(bytes).ok_or_else(|| malformed("an NCHAR value is not UCS-4"))?.as_bytes()),
                budget,
            )?;
        } else {
            column.push(Some(bytes), budget)?;
        }
    }
    Ok(())
}

fn from_ucs4(bytes: &[u8]) -> Option<String> {
    let (characters, []) = bytes.as_chunks() else { return None };
    characters.iter().map(|&bytes| char::from_u32(u32::from_le_bytes(bytes))).collect()
}
