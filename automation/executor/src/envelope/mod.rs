//! The bytes that sinks send for an item: its payload, or a JSON envelope around it.

mod json;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use model::fields::Fields;
use model::{Code, Error, Result};
use serde::de::IgnoredAny;

use self::json::write;
pub(crate) use self::json::{write_columns, write_payload};
use crate::item::{Content, Item, MqttMessage};
use crate::sink_context::{Metadata, OpenContext};

/// The metadata key that every envelope has.
pub(crate) const INTEGRATION_NAME: &str = "integrationName";

/// How a sink encodes items.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Format {
    pub is_payload_only: bool,
    /// Whether the members that name nodes have TBMQ's names.
    is_tbmq: bool,
    content_type: ContentType,
    is_binary_on_failure: bool,
}

/// What the payload of an MQTT message is taken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ContentType {
    Json,
    Text,
    Binary,
}

/// The payload of an MQTT message, checked against its content type.
enum Payload<'a> {
    Json(&'a str),
    Text(&'a str),
    Binary(&'a [u8]),
}

/// Encodes the items of one integration.
pub(crate) struct Encoder {
    format: Format,
    name: String,
    service_id: String,
    /// As JSON.
    metadata: String,
}

impl Format {
    /// Reads `sendOnlyMsgPayload` and `envelope`. MQTT payloads are binary, so envelopes hold them as base64.
    pub(crate) fn parse(fields: &mut Fields) -> Result<Self> {
        Ok(Self {
            is_payload_only: fields.boolean("sendOnlyMsgPayload")?.unwrap_or(false),
            is_tbmq: fields.choice("envelope", &[("tidemark", false), ("tbmq", true)])?.unwrap_or(false),
            content_type: ContentType::Binary,
            is_binary_on_failure: true,
        })
    }

    /// Also reads `payloadContentType` and `sendBinaryOnParseFailure`, which apply only to MQTT messages.
    pub(crate) fn parse_with_content_type(fields: &mut Fields) -> Result<Self> {
        let types =
            [("JSON", ContentType::Json), ("TEXT", ContentType::Text), ("BINARY", ContentType::Binary)];
        Ok(Self {
            content_type: fields.choice("payloadContentType", &types)?.unwrap_or(ContentType::Binary),
            is_binary_on_failure: fields.boolean("sendBinaryOnParseFailure")?.unwrap_or(true),
            ..Self::parse(fields)?
        })
    }
}

impl Encoder {
    pub(crate) fn new(format: Format, context: &OpenContext<'_>) -> Self {
        let metadata = serde_json::to_string(&full_metadata(context)).unwrap_or_default();
        Self { format, name: context.name.to_owned(), service_id: context.service_id.to_owned(), metadata }
    }

    /// Appends the body of `item` to `out`, and returns its media type. Without an envelope, the body of an MQTT message
    /// is its payload as published; every other body is JSON.
    ///
    /// # Errors
    /// The payload does not have the configured content type. Nothing is appended then.
    pub(crate) fn encode(&self, item: &Item, out: &mut Vec<u8>) -> Result<&'static str> {
        let Some(message) = item.mqtt().filter(|_| self.format.is_payload_only) else {
            return self.encode_json(item, out).map(|()| "application/json");
        };
        let media_type = match self.payload(&message)? {
            Payload::Json(_) => "application/json",
            Payload::Text(_) => "text/plain; charset=utf-8",
            Payload::Binary(_) => "application/octet-stream",
        };
        out.extend_from_slice(message.payload);
        Ok(media_type)
    }

    /// Like [`Self::encode`], but always appends a JSON value, which can be an element of an array.
    pub(crate) fn encode_json(&self, item: &Item, out: &mut Vec<u8>) -> Result<()> {
        match (item.content(), self.format.is_payload_only) {
            (Content::Mqtt(message), true) => self.payload(&message)?.write(out),
            (Content::Mqtt(message), false) => self.mqtt_envelope(item, &message, out)?,
            (_, true) => write_payload(item, out),
            (Content::Row(_), false) => self.topic_envelope(item, "ROW", "row", out),
            (Content::Rows, false) => self.topic_envelope(item, "ROWS", "rows", out),
            (Content::Meta(_), false) => self.topic_envelope(item, "META", "meta", out),
        }
        Ok(())
    }

    fn topic_envelope(&self, item: &Item, event_type: &str, payload_key: &str, out: &mut Vec<u8>) {
        let position = item.position();
        out.extend_from_slice(br#"{"eventType":"#);
        write(event_type, out);
        write(position.topic, key("topic", out));
        write(item.database(), key("db", out));
        write(&item.stable(), key("stable", out));
        write(&item.table(), key("table", out));
        write(&position.vgroup, key("vgroup", out));
        write(&position.version, key("version", out));
        write(&item.timestamp(), key("ts", out));
        write(item.precision().as_str(), key("precision", out));
        write_payload(item, key(payload_key, out));
        self.end_envelope(out);
    }

    fn mqtt_envelope(&self, item: &Item, message: &MqttMessage<'_>, out: &mut Vec<u8>) -> Result<()> {
        let (payload, properties) = (self.payload(message)?, message.properties());
        let (executor_key, node_key) =
            if self.format.is_tbmq { ("tbmqIeNode", "tbmqNode") } else { ("executorNode", "node") };
        out.extend_from_slice(br#"{"payload":"#);
        payload.write(out);
        write(message.topic, key("topicName", out));
        write(message.client_id, key("clientId", out));
        write("PUBLISH_MSG", key("eventType", out));
        write(&message.qos, key("qos", out));
        write(&message.retain, key("retain", out));
        write(&self.service_id, key(executor_key, out));
        write(message.node(), key(node_key, out));
        write(&item.timestamp_ms(), key("ts", out));
        if let Some(name) = &properties.client_cert_cn {
            write(name, key("clientCertCn", out));
        }
        // Of a repeated name, the last value stays.
        write(&properties.user.into_iter().collect::<BTreeMap<_, _>>(), key("props", out));
        self.end_envelope(out);
        Ok(())
    }

    fn end_envelope(&self, out: &mut Vec<u8>) {
        key("metadata", out).extend_from_slice(self.metadata.as_bytes());
        out.push(b'}');
    }

    fn payload<'a>(&self, message: &MqttMessage<'a>) -> Result<Payload<'a>> {
        let text = || std::str::from_utf8(message.payload).ok();
        let is_json = |text: &&str| serde_json::from_str::<IgnoredAny>(text).is_ok();
        let (parsed, expected) = match self.format.content_type {
            ContentType::Json => (text().filter(is_json).map(Payload::Json), "JSON"),
            ContentType::Text => (text().map(Payload::Text), "UTF-8"),
            ContentType::Binary => return Ok(Payload::Binary(message.payload)),
        };
        parsed
            .or_else(|| self.format.is_binary_on_failure.then_some(Payload::Binary(message.payload)))
            .ok_or_else(|| {
                let detail =
                    format_args!("integration={} topic={} expected={expected}", self.name, message.topic);
                Error::with(Code::PayloadFormat, detail)
            })
    }
}

impl Payload<'_> {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Json(json) => out.extend_from_slice(json.trim().as_bytes()),
            Self::Text(text) => write(text, out),
            Self::Binary(bytes) => text::json::Encoder::SINK.write_bytes(bytes, out),
        }
    }
}

/// The user's constants and the integration's name.
pub(crate) fn full_metadata(context: &OpenContext<'_>) -> Metadata {
    let mut metadata = context.metadata.clone();
    metadata.insert(INTEGRATION_NAME.to_owned(), context.name.to_owned());
    metadata
}

/// Starts a member other than the first. `name` needs no escaping.
fn key<'a>(name: &str, out: &'a mut Vec<u8>) -> &'a mut Vec<u8> {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
    out
}
