//! The rows of the super tables in `_mqtt`.

use std::fmt::Write as _;

use engine::service::CheckedStable;
use ingest::RejectedValue;
use ingest::messages::{ChildRows, Rejections, Row, check_size};
use model::mqtt::{Message, Properties};
use model::{Clock as _, Result, VARCHAR_TAG_BYTES_MAX, Value};
use ring::digest::{SHA256, digest};
use row_writer::Bound;
use system_logs::mqtt::{CLIENT_ID_BYTES_MAX, NODE_BYTES_MAX, PAYLOAD_BYTES_MAX, PROPERTIES_BYTES_MAX};

use super::Store;
use super::batch::Checked;
use super::routes::Routes;

const MESSAGES: &str = "messages";

/// Whether a message fits into a row of the super table `stable`. It is rejected if not.
pub(super) fn fits(stable: &str, message: &Message, rejected: &mut Rejections) -> bool {
    let checked = check_size("payload_bytes", message.payload.len(), PAYLOAD_BYTES_MAX.into())
        .and_then(|()| check_size("topic_bytes", message.topic.len(), VARCHAR_TAG_BYTES_MAX.into()))
        .and_then(|()| check_size("client_id_bytes", message.client_id.len(), CLIENT_ID_BYTES_MAX.into()));
    checked.map_err(|reason| rejected.push(stable, RejectedValue::new("", &message.payload, reason))).is_ok()
}

/// The properties of a message as JSON. NULL if it has none, or if they are rejected.
fn properties(stable: &str, message: &Message, rejected: &mut Rejections) -> Value {
    if message.properties == Properties::default() {
        return Value::Null;
    }
    // They are strings, numbers and bytes, which always have a JSON form.
    let json = serde_json::to_string(&message.properties).unwrap_or_default();
    match check_size("properties_bytes", json.len(), PROPERTIES_BYTES_MAX.into()) {
        Ok(()) => Value::Text(json),
        Err(reason) => {
            rejected.push(stable, RejectedValue::new("props", json.as_bytes(), reason));
            Value::Null
        }
    }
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
    /// The row of a message in `messages`, unless it is too large.
    pub(super) async fn logged_row(
        &self,
        routes: &Routes,
        message: &Message,
        rejected: &mut Rejections,
    ) -> Result<Option<Checked>> {
        if !fits(MESSAGES, message, rejected) {
            return Ok(None);
        }
        let messages = match &routes.messages {
            Ok(Some(messages)) => messages.clone(),
            _ => self.logs.ensure_mqtt_database().await?,
        };
        let node = self.engine.endpoint();
        let node = node.get(..node.floor_char_boundary(NODE_BYTES_MAX.into())).unwrap_or_default();
        let extra = [Value::Bool(message.retain), Value::Text(node.to_owned())];
        let row = self.bind_system(messages, message, None, extra, rejected);
        Ok(Some((self.table(&row).await?, row)))
    }

    /// The row of a message that [`fits`], in either super table.
    pub(super) fn bind_system(
        &self,
        CheckedStable { database, stable }: CheckedStable,
        message: &Message,
        tick: Option<i64>,
        extra: [Value; 2],
        rejected: &mut Rejections,
    ) -> Bound {
        let common = [
            Value::Bytes(message.payload.clone()),
            Value::Int(message.qos.into()),
            Value::Text(message.client_id.as_ref().to_owned()),
            properties(&stable.name, message, rejected),
        ];
        let cells = (1..).zip(common.into_iter().chain(extra)).collect();
        let child = ChildRows {
            name: table_name(&stable.name, &message.topic),
            tags: vec![(0, Value::Text(message.topic.clone()))],
            rows: vec![Row { tick, is_generated: false, cells }],
        };
        Bound { database, stable, checked_ns: self.engine.clock().now_ns(), mark: 0, child }
    }
}
