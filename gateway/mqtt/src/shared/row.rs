//! Encodes a row of a topic as the payload of an MQTT message.

use arrow::array::Array as _;
use client::Block;
use model::Result;
use text::json::{Encoder, Object};

/// A JSON object with the values as the REST API writes them. It starts with `tbname` if the block names its table.
pub(super) fn to_json(block: &Block, index: usize) -> Result<Vec<u8>> {
    let (batch, rows) = block.shared_batch();
    let mut json = Vec::new();
    let mut object = Object::for_row_of(block.table(), &mut json);
    for (column, array) in block.columns().iter().zip(batch.columns()) {
        let (row, member) = (rows.start + index, object.member(&column.name));
        // Saves making a writer for each empty cell of a sparse row.
        if array.is_null(row) {
            member.extend_from_slice(b"null");
        } else {
            Encoder::TOPIC.column(array, column.data_type, column.precision)?(row, member);
        }
    }
    object.finish();
    Ok(json)
}
