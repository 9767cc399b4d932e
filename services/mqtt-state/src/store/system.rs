//! The rows of the super tables in `_mqtt`.

use std::fmt::Write as _;

use engine::service::CheckedStable;
use ingest::{Bound, ChildRows, Row, check_size};
use model::mqtt::{Message, Properties};
use model::{Clock as _, Error, Result, VARCHAR_TAG_BYTES_MAX, Value};
use ring::digest::{SHA256, digest};
use system_logs::mqtt::{CLIENT_ID_BYTES_MAX, NODE_BYTES_MAX, PAYLOAD_BYTES_MAX, PROPERTIES_BYTES_MAX};

use super::Store;

/// Checks that a message fits into a row of `_mqtt`, and returns its properties as JSON unless it has none.
pub(super) fn check_sizes(message: &Message) -> Result<Option<String>> {
    check_size("payload_bytes", message.payload.len(), PAYLOAD_BYTES_MAX.into())?;
    check_size("topic_bytes", message.topic.len(), VARCHAR_TAG_BYTES_MAX.into())?;
    check_size("client_id_bytes", message.client_id.len(), CLIENT_ID_BYTES_MAX.into())?;
    if message.properties == Properties::default() {
        return Ok(None);
    }
    let json = serde_json::to_string(&message.properties).map_err(Error::internal)?;
    check_size("properties_bytes", json.len(), PROPERTIES_BYTES_MAX.into()).map(|()| Some(json))
}

/// The child table of a topic. The hash is cryptographic, so that no client can write into another topic's table.
pub(super) fn table_name(stable: &str, topic: &str) -> String {
    let hash = digest(&SHA256, topic.as_bytes());
    let hash = hash.as_ref().first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes));
    let mut name = String::with_capacity(stable.len() + 33);
    // Writing to a string cannot fail.
    let _ = write!(name, "{stable}_{hash:032x}");
    name
}

impl Store {
    /// The row of a message in `messages`.
    pub(super) fn bind_logged(
        &self,
        messages: CheckedStable,
        message: &Message,
        properties: Option<&str>,
    ) -> Bound {
        let node = self.engine.endpoint();
        let node = node.get(..node.floor_char_boundary(NODE_BYTES_MAX.into())).unwrap_or_default();
        let extra = [Value::Bool(message.retain), Value::Text(node.to_owned())];
        self.bind_system(messages, message, properties, None, extra)
    }

    /// The row of a message in either super table.
    pub(super) fn bind_system(
        &self,
        CheckedStable { database, stable }: CheckedStable,
        message: &Message,
        properties: Option<&str>,
        tick: Option<i64>,
        extra: [Value; 2],
    ) -> Bound {
        let common = [
            Value::Bytes(message.payload.clone()),
            Value::Int(message.qos.into()),
            Value::Text(message.client_id.as_ref().to_owned()),
            properties.map_or(Value::Null, |json| Value::Text(json.to_owned())),
        ];
        let cells = (1..).zip(common.into_iter().chain(extra)).collect();
        let child = ChildRows {
            name: table_name(&stable.name, &message.topic),
            tags: vec![Value::Text(message.topic.clone())],
            rows: vec![Row { tick, is_generated: false, cells }],
        };
        Bound { database, stable, checked_ns: self.engine.clock().now_ns(), mark: 0, child }
    }
}
