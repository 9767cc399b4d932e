//! The actions that read the contents of a polled message.

use model::{Error, Result};
use serde_json::json;

use super::delivery::Held;
use crate::ws::block;
use crate::ws::reply::{FETCH_RAW_DATA, Reply, binary_head, length_field, timing};
use crate::ws::request::{Request, protocol_error};

const RAW_TYPE_DATA: [u8; 2] = 1_u16.to_le_bytes();
const RAW_MESSAGE: u64 = 3;

pub(super) fn raw_data(held: &mut Held, request: &Request) -> Result<Reply> {
    let payload = receive_payload(held)?;
    let head = binary_head(request, FETCH_RAW_DATA, None);
    Ok(Reply::Binary([head.as_slice(), &RAW_TYPE_DATA, &length_field(payload.len()), payload].concat()))
}

pub(super) fn raw(held: &mut Held, request: &Request) -> Result<Reply> {
    let payload = receive_payload(held)?;
    let head = [timing(request), request.req_id, request.resource, RAW_MESSAGE].map(u64::to_le_bytes);
    Ok(Reply::Binary([head.as_flattened(), &length_field(payload.len()), &RAW_TYPE_DATA, payload].concat()))
}

fn receive_payload(held: &mut Held) -> Result<&[u8]> {
    require_rows(held)?;
    held.is_received = true;
    Ok(&held.part.payload)
}

fn require_rows(held: &Held) -> Result<()> {
    if held.part.blocks.is_empty() {
        return Err(protocol_error("message type is not data").hint("read metadata as JSON"));
    }
    Ok(())
}

/// Describes the next block, which older connectors then get with [`block()`].
pub(super) fn announce_block(held: &mut Held, request: &Request) -> Result<Reply> {
    require_rows(held)?;
    let message = &held.part.message;
    let next = held.part.blocks.get(held.blocks_announced);
    let source = next.and_then(|next| message.blocks().get(next.source));
    held.blocks_announced += 1;
    let mut fields = block::fields(source.map_or(&[], client::Block::columns), message.precision());
    fields["message_id"] = request.resource.into();
    fields["completed"] = next.is_none().into();
    fields["table_name"] = json!(source.and_then(client::Block::table).unwrap_or_default());
    fields["rows"] = next.map_or(0, |next| next.rows).into();
    Ok(fields.into())
}

pub(super) fn block(held: &mut Held, request: &Request) -> Result<Reply> {
    require_rows(held)?;
    let announced = held.blocks_announced.checked_sub(1).and_then(|index| held.part.blocks.get(index));
    let announced = announced.ok_or_else(|| protocol_error("block is nil"))?;
    let bytes = held
        .part
        .payload
        .get(announced.bytes.clone())
        .ok_or_else(|| Error::internal("a block lies outside its payload"))?;
    held.is_received |= held.blocks_announced == held.part.blocks.len();
    let head = [timing(request), request.req_id, request.resource].map(u64::to_le_bytes);
    Ok(Reply::Binary([head.as_flattened(), bytes].concat()))
}

pub(super) fn json_meta(held: &mut Held, request: &Request) -> Result<Reply> {
    let json = held.part.json.as_ref().ok_or_else(|| protocol_error("message type is not meta"))?;
    held.is_received |= held.part.blocks.is_empty();
    Ok(Reply::Json(format!(r#"{{"message_id":{},"data":{json}}}"#, request.resource)))
}
