//! Encodes a row of a topic as the payload of an MQTT message.

use client::Block;
use model::{Error, Result, Zone};

use crate::rest::json::value_writer;

/// A JSON object with the values as the REST API writes them. It starts with `tbname` if the block names its table.
pub(super) fn to_json(block: &Block, index: usize) -> Result<Vec<u8>> {
    let (batch, rows) = block.shared_batch();
    let (row, mut json) = (rows.start + index, vec![b'{']);
    if let Some(table) = block.table() {
        write_key("tbname", &mut json)?;
        serde_json::to_writer(&mut json, table).map_err(Error::internal)?;
    }
    for (column, array) in block.columns().iter().zip(batch.columns()) {
        write_key(&column.name, &mut json)?;
        if array.is_null(row) {
            json.extend_from_slice(b"null");
            continue;
        }
        let write = value_writer(array, column.data_type, column.precision, Zone::UTC)
            .ok_or_else(|| Error::internal(format!("no JSON form for type={}", column.data_type)))?;
        write(row, &mut json).map_err(Error::internal)?;
    }
    json.push(b'}');
    Ok(json)
}

fn write_key(name: &str, json: &mut Vec<u8>) -> Result<()> {
    if json.len() > 1 {
        json.push(b',');
    }
    serde_json::to_writer(&mut *json, name).map_err(Error::internal)?;
    json.push(b':');
    Ok(())
}
