//! Encodes the rows of a topic as the keys and values of messages.

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::datatypes::{DataType as ArrowType, TimeUnit};
use engine::{NumberedBlock, RowBatch};
use model::{DataType, Error, Precision, Result};
use text::json::{ColumnWriter, Encoder, Object, string};

use crate::batch::write::Records;

/// Appends the rows of `batch` until `records` would exceed `size_max`, but at least one. Returns the number of the
/// first row that it has left out.
pub(super) fn encode(batch: &RowBatch, size_max: usize, records: &mut Records) -> Result<Option<u64>> {
    for block in &batch.blocks {
        if let Some(left_out) = encode_block(block, size_max, records)? {
            return Ok(Some(left_out));
        }
    }
    Ok(None)
}

fn encode_block(block: &NumberedBlock, size_max: usize, records: &mut Records) -> Result<Option<u64>> {
    let (arrays, count) = (block.rows.columns()?, block.numbers.len());
    let columns = || block.rows.schema.columns.iter().zip(arrays.iter());
    if block.received_ns.len() != count || arrays.iter().any(|array| array.len() != count) {
        return Err(Error::internal("a block of a topic has other rows than row numbers"));
    }
    let members = columns().map(|((name, data_type), array)| Member::new(name, *data_type, array));
    let members = members.collect::<Result<Vec<_>>>()?;
    // A query topic names no tables, but may select their names.
    let selected = columns().find(|((name, _), _)| name == "tbname");
    let selected = selected.and_then(|(_, array)| array.as_string_opt::<i32>());
    let mut tables =
        block.rows.tables.iter().flat_map(|(name, rows)| std::iter::repeat_n(name, rows as usize));
    for (row, (number, received_ns)) in block.numbers.iter().zip(&block.received_ns).enumerate() {
        let table = tables.next();
        let key =
            table.or_else(|| selected.filter(|names| names.is_valid(row)).map(|names| names.value(row)));
        let write_value = |out: &mut Vec<u8>| {
            let mut object = Object::for_row_of(table, out);
            for member in &members {
                (member.write)(row, object.encoded_member(&member.key));
            }
            object.finish();
        };
        let position = (*number, received_ns.div_euclid(1_000_000));
        if !records.push(position, key.unwrap_or_default().as_bytes(), write_value, size_max) {
            return Ok(Some(*number));
        }
    }
    Ok(None)
}

/// A column as a member of each row's object.
struct Member<'a> {
    /// The name as a JSON string.
    key: String,
    write: ColumnWriter<'a>,
}

impl<'a> Member<'a> {
    fn new(name: &str, data_type: DataType, array: &'a ArrayRef) -> Result<Self> {
        // An expression can have another precision than its database.
        let precision = match array.data_type() {
            ArrowType::Timestamp(TimeUnit::Microsecond, _) => Precision::Us,
            ArrowType::Timestamp(TimeUnit::Nanosecond, _) => Precision::Ns,
            _ => Precision::Ms,
        };
        Ok(Self { key: string(name), write: Encoder::TOPIC.column(array, data_type, precision)? })
    }
}
