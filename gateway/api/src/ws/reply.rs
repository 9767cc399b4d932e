//! The JSON and binary envelopes of replies.

use bytes::BufMut as _;
use futures::future::BoxFuture;
use gateway_http::describe;
use model::{Code, DIALECT_VERSION, Error, Result};
use serde_json::{Value, json};
use yawc::Frame;

use super::request::Request;

/// The action numbers of the binary replies that carry a status.
pub(super) const FETCH_RAW_BLOCK: u64 = 7;
pub(super) const FETCH_RAW_DATA: u64 = 8;

/// What a handler answers.
pub(super) enum Reply {
    /// The action has no reply.
    None,
    /// The text of a JSON object, whose fields follow the common ones.
    Json(String),
    Binary(Vec<u8>),
    /// A reply that has to wait. The next request of the lane starts meanwhile.
    Deferred(BoxFuture<'static, Result<Reply>>),
}

impl From<Value> for Reply {
    fn from(fields: Value) -> Self {
        Self::Json(fields.to_string())
    }
}

impl Reply {
    /// Success, with only the common fields.
    pub fn done() -> Self {
        json!({}).into()
    }

    /// The reply to `version`, `conn` and `subscribe`. Connectors fail over to the listed instances.
    pub fn version(list_instances: Option<bool>) -> Self {
        match list_instances {
            Some(true) => json!({ "version": DIALECT_VERSION, "list_instances": [] }).into(),
            _ => json!({ "version": DIALECT_VERSION }).into(),
        }
    }
}

/// Nanoseconds since the request arrived.
pub(super) fn timing(request: &Request) -> u64 {
    request.started.elapsed().as_nanos().try_into().unwrap_or(0)
}

fn status(error: Option<&Error>) -> (u16, String) {
    let code = |error: &Error| if error.code() == Code::BadRequest { 0xffff } else { error.code().number() };
    error.map(|error| (code(error), describe(error))).unwrap_or_default()
}

/// A JSON reply: the common fields, then those of the JSON object `fields`.
pub(super) fn json_frame(request: &Request, error: Option<&Error>, fields: &str) -> Frame {
    let (code, message) = status(error);
    let rest = fields.strip_prefix('{').unwrap_or("}");
    Frame::text(format!(
        r#"{{"code":{code},"message":{},"action":{},"req_id":{},"timing":{}{}{rest}"#,
        json!(message),
        json!(request.action),
        request.req_id,
        timing(request),
        if rest == "}" { "" } else { "," },
    ))
}

/// A binary reply with a status, up to and including the result or message id.
pub(super) fn binary_head(request: &Request, action: u64, error: Option<&Error>) -> Vec<u8> {
    let (code, message) = status(error);
    let mut out = Vec::with_capacity(64);
    // Older replies have their timing here.
    out.put_u64_le(u64::MAX);
    out.put_u64_le(action);
    out.put_u16_le(1);
    out.put_u64_le(timing(request));
    out.put_u64_le(request.req_id);
    out.put_u32_le(code.into());
    out.extend(length_field(message.len()));
    out.put_slice(message.as_bytes());
    out.put_u64_le(request.resource);
    out
}

/// A 32-bit length or count. Replies are far too small to overflow it.
pub(super) fn length_field(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes()
}

/// An error in the reply form of the request's action. The Rust and Python connectors hang or panic if it lacks a field
/// that they require of a successful reply.
pub(super) fn error_frame(request: &Request, error: &Error) -> Frame {
    let id = request.resource;
    let fields = match request.action.as_str() {
        "fetch_raw_block" => {
            let finished = vec![1];
            return Frame::binary([binary_head(request, FETCH_RAW_BLOCK, Some(error)), finished].concat());
        }
        "fetch_raw_data" => return Frame::binary(binary_head(request, FETCH_RAW_DATA, Some(error))),
        "version" | "conn" | "subscribe" => json!({ "version": "" }),
        "fetch" | "fetch_block" => json!({ "id": id, "message_id": id }),
        "fetch_raw" | "commit" => json!({ "message_id": id }),
        "fetch_json_meta" => json!({ "message_id": id, "data": null }),
        "poll" => json!({ "have_message": false }),
        "commit_offset" => json!({ "topic": "", "vgroup_id": 0, "offset": 0 }),
        action @ ("assignment" | "committed" | "position") => json!({ action: [] }),
        "list_topics" => json!({ "topics": [] }),
        "insert" => json!({ "affected_rows": 0, "total_rows": 0 }),
        "prepare" | "stmt2_prepare" => json!({ "stmt_id": id, "is_insert": false }),
        // Connectors match the replies of a statement by its id.
        "init" | "set_table_name" | "set_tags" | "bind" | "add_batch" | "exec" | "get_tag_fields"
        | "get_col_fields" | "use_result" | "close" => json!({ "stmt_id": id }),
        action if action.starts_with("stmt") => json!({ "stmt_id": id }),
        _ => json!({}),
    };
    json_frame(request, Some(error), &fields.to_string())
}
