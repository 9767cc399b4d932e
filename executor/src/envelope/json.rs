//! Writes payloads as JSON, straight from the columns.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::{DataType, Value};
use serde::Serialize;
use serde::de::IgnoredAny;

use crate::item::{Content, Item, Row};

/// Appends the payload of `item` without any configured format, for templates and dead letters too. An MQTT message
/// becomes an object with its topic and its payload as base64.
pub(crate) fn write_payload(item: &Item, out: &mut Vec<u8>) {
    match item.content() {
        Content::Row(row) => write_row(row, out),
        Content::Rows => {
            out.push(b'[');
            for (index, row) in item.rows().enumerate() {
                out.extend((index > 0).then_some(b','));
                write_row(row, out);
            }
            out.push(b']');
        }
        // The server's events are valid JSON.
        Content::Meta(json) => out.extend_from_slice(json.as_bytes()),
        Content::Mqtt(message) => {
            out.extend_from_slice(br#"{"topicName":"#);
            write(message.topic, out);
            out.extend_from_slice(br#","payload":"#);
            write_base64(message.payload, out);
            out.push(b'}');
        }
    }
}

fn write_row(row: Row<'_>, out: &mut Vec<u8>) {
    write_columns(row, |_| true, out);
}

/// Appends an object with the columns whose positions `is_included` accepts.
pub(crate) fn write_columns(row: Row<'_>, is_included: impl Fn(usize) -> bool, out: &mut Vec<u8>) {
    out.push(b'{');
    let columns = row.json_keys().iter().zip(row.columns()).enumerate();
    for (written, (index, (key, column))) in columns.filter(|(index, _)| is_included(*index)).enumerate() {
        out.extend((written > 0).then_some(b','));
        out.extend_from_slice(key.as_bytes());
        out.push(b':');
        if let Some(text) = row.text(index) {
            if column.data_type == DataType::Json && serde_json::from_str::<IgnoredAny>(text).is_ok() {
                out.extend_from_slice(text.as_bytes());
            } else {
                write(text, out);
            }
        } else if let Some(bytes) = row.binary(index) {
            write_base64(bytes, out);
        } else {
            write_value(&row.value(index), out);
        }
    }
    out.push(b'}');
}

/// serde_json writes NaN and the infinities as null. A DECIMAL stays a string, so that no receiver rounds it.
fn write_value(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => write(&(), out),
        Value::Bool(value) => write(value, out),
        Value::Int(value) | Value::Timestamp(value) => write(value, out),
        Value::UInt(value) => write(value, out),
        Value::Float(value) => write(value, out),
        Value::Double(value) => write(value, out),
        Value::Text(text) => write(text, out),
        Value::Bytes(bytes) => write_base64(bytes, out),
    }
}

pub(super) fn write(value: &(impl Serialize + ?Sized), out: &mut Vec<u8>) {
    // Only a failing writer or a map whose keys are not strings is an error.
    let _ = serde_json::to_writer(out, value);
}

pub(super) fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(STANDARD.encode(bytes).as_bytes());
    out.push(b'"');
}
