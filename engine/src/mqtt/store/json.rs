//! JSON payloads, and the shapes of device telemetry.

use model::Result;
use serde_json::{Map, Value as Json};

use super::datum::{Datum, Field, Point};
use super::{MESSAGE_ROWS_MAX, bad_payload, check_size};

const DEPTH_MAX: usize = 32;

pub(super) fn parse(payload: &[u8]) -> Result<Json> {
    // The parser stops at a depth of 128, which also bounds the recursion below.
    let document = serde_json::from_slice(without_bom(payload))
        .map_err(|error| bad_payload(format_args!("not JSON: {error}")))?;
    if depth(&document) > DEPTH_MAX {
        return Err(bad_payload(format_args!("JSON is nested deeper than {DEPTH_MAX} levels")));
    }
    Ok(document)
}

/// Some Windows programs start UTF-8 text with a byte order mark.
fn without_bom(payload: &[u8]) -> &[u8] {
    payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(payload)
}

fn depth(value: &Json) -> usize {
    match value {
        Json::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Json::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// The rows of `{key: value, ..}`, `{"ts": ms, "values": {..}}` or an array of those.
pub(super) fn telemetry(document: &Json) -> Result<Vec<Point<'_>>> {
    let entries = document.as_array().map_or(std::slice::from_ref(document), Vec::as_slice);
    check_size("rows", entries.len(), MESSAGE_ROWS_MAX)?;
    entries.iter().map(point).collect()
}

fn point(entry: &Json) -> Result<Point<'_>> {
    let members = object(entry)?;
    let (Some(time), Some(values)) = (members.get("ts"), members.get("values")) else {
        return Ok(Point { time: None, fields: fields(members).collect() });
    };
    match values.as_object() {
        Some(values) if members.len() == 2 => {
            Ok(Point { time: Datum::of_json(time), fields: fields(values).collect() })
        }
        _ => Err(bad_payload("expected only \"ts\" and an object in \"values\"")),
    }
}

pub(super) fn object(value: &Json) -> Result<&Map<String, Json>> {
    value.as_object().ok_or_else(|| bad_payload("expected a JSON object"))
}

/// The members that are not null.
pub(super) fn fields(members: &Map<String, Json>) -> impl Iterator<Item = Field<'_>> {
    members.iter().filter_map(|(key, value)| Some((key.as_str(), Datum::of_json(value)?)))
}
