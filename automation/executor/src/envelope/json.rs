//! Writes payloads as JSON, straight from the columns.

use serde::Serialize;
use text::json::{Encoder, Object};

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
            Encoder::SINK.write_bytes(message.payload, out);
            out.push(b'}');
        }
    }
}

fn write_row(row: Row<'_>, out: &mut Vec<u8>) {
    write_columns(row, |_| true, out);
}

/// Appends an object with the columns whose positions `is_included` accepts.
pub(crate) fn write_columns(row: Row<'_>, is_included: impl Fn(usize) -> bool, out: &mut Vec<u8>) {
    let mut object = Object::new(out);
    let columns = row.json_keys().iter().zip(row.columns()).enumerate();
    for (index, (key, column)) in columns.filter(|(index, _)| is_included(*index)) {
        let out = object.encoded_member(key);
        if let Some(text) = row.text(index) {
            Encoder::SINK.write_text(text, column.data_type, out);
        } else if let Some(bytes) = row.binary(index) {
            Encoder::SINK.write_bytes(bytes, out);
        } else {
            Encoder::SINK.write_value(&row.value(index), column.data_type, column.precision, out);
        }
    }
    object.finish();
}

pub(super) fn write(value: &(impl Serialize + ?Sized), out: &mut Vec<u8>) {
    // Only a failing writer or a map whose keys are not strings is an error.
    let _ = serde_json::to_writer(out, value);
}
