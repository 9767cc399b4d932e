//! The rows of the super tables in `_mqtt`.

use engine::service::CheckedStable;
use ingest::RejectedValue;
use ingest::messages::{ChildRows, Rejections, Row, check_size};
use model::mqtt::{Message, OVERFLOWED_PROPERTIES, Overflow, Properties, STORED_BLOB_BYTES_MAX};
use model::{Clock as _, Code, Error, Result, VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX, Value};
use row_writer::Bound;
use system_logs::mqtt::{MessageTable, NODE_BYTES_MAX, RowSize, has_overflow};

use super::publisher::Publisher;
use super::routes::Routes;
use super::state::Store;
use super::topic_limit::Checked;

/// The topic and the properties of a message, divided among the columns.
struct Parts<'a> {
    tag: &'a str,
    props: Option<String>,
    overflow: Option<Vec<u8>>,
}

impl<'a> Parts<'a> {
    /// Escapes can make the JSON of properties six times as long as their packet. They are rejected if no BLOB holds it.
    fn of(table: MessageTable, message: &'a Message, rejected: &mut Rejections) -> Self {
        let Message { topic, properties, .. } = message;
        let tag = topic.get(..topic.floor_char_boundary(VARCHAR_TAG_BYTES_MAX.into())).unwrap_or_default();
        // They are strings, numbers and bytes, which always have a JSON form.
        let json = (*properties != Properties::default())
            .then(|| serde_json::to_string(properties).unwrap_or_default());
        let long_topic = (tag.len() < topic.len()).then_some(topic);
        let overflow = |props: Option<&Properties>| {
            let is_needed = long_topic.is_some() || props.is_some();
            is_needed.then(|| serde_json::to_vec(&Overflow { topic: long_topic, props }).unwrap_or_default())
        };
        let Some(long) = json.as_ref().filter(|json| json.len() > VARCHAR_BYTES_MAX.into()) else {
            return Self { tag, props: json, overflow: overflow(None) };
        };
        let both = overflow(Some(properties));
        match check_size("properties_bytes", both.as_ref().map_or(0, Vec::len), STORED_BLOB_BYTES_MAX) {
            Ok(()) => Self { tag, props: Some(OVERFLOWED_PROPERTIES.to_owned()), overflow: both },
            Err(reason) => {
                rejected.push(table.name(), RejectedValue::new("props", long.as_bytes(), reason));
                Self { tag, props: None, overflow: overflow(None) }
            }
        }
    }
}

impl Store {
    /// The row of a message in `messages`.
    pub(super) async fn logged_row(
        &self,
        routes: &Routes,
        publisher: &Publisher,
        message: &Message,
        rejected: &mut Rejections,
    ) -> Result<Checked> {
        let messages = match &routes.messages {
            Ok(Some(messages)) => messages.clone(),
            _ => self.logs.ensure_mqtt_database().await?,
        };
        let node = self.engine.endpoint();
        let node = node.get(..node.floor_char_boundary(NODE_BYTES_MAX.into())).unwrap_or_default();
        let extra = [Value::Bool(message.retain), Value::Text(node.to_owned())];
        let name = publisher.last_table.lock().get_or_insert_default().name_of(&message.topic);
        let row = self
            .bind_system((MessageTable::Messages, messages), name, message, None, extra, rejected)
            .await?;
        Ok((self.table(&row).await?, row))
    }

    /// The row of a message in the child table `name` of either super table, which is widened if it has to be.
    ///
    /// # Errors
    /// [`Code::MqttTooLarge`] if a user's stream or topic prevents that.
    pub(super) async fn bind_system(
        &self,
        (table, mut found): (MessageTable, CheckedStable),
        name: String,
        message: &Message,
        tick: Option<i64>,
        extra: [Value; 2],
        rejected: &mut Rejections,
    ) -> Result<Bound> {
        let Parts { tag, props, overflow } = Parts::of(table, message, rejected);
        let size = RowSize {
            payload_bytes: message.payload.len(),
            properties_bytes: props.as_ref().map_or(0, String::len),
            overflows: overflow.is_some(),
        };
        if !size.fits(&found.stable.schema) {
            found =
                self.logs.widen_mqtt_table(table, size).await.map_err(|error| not_widened(table, error))?;
        }
        let CheckedStable { database, stable } = found;
        let common = [
            Value::Bytes(message.payload.clone()),
            Value::Int(message.qos.into()),
            Value::Text(message.client_id.as_ref().to_owned()),
            props.map_or(Value::Null, Value::Text),
        ];
        let overflow = has_overflow(&stable.schema).then(|| overflow.map_or(Value::Null, Value::Bytes));
        let cells = (1..).zip(common.into_iter().chain(extra).chain(overflow)).collect();
        let child = ChildRows {
            name,
            tags: vec![(0, Value::Text(tag.to_owned()))],
            rows: vec![Row { tick, is_generated: false, cells }],
        };
        Ok(Bound { database, stable, checked_ns: self.engine.clock().now_ns(), mark: 0, child })
    }
}

fn not_widened(table: MessageTable, error: Error) -> Error {
    if !matches!(error.code(), Code::StreamMustDrop | Code::TopicMustDrop) {
        return error;
    }
    let detail =
        format_args!("the payload of _mqtt.{} cannot become a BLOB: {}", table.name(), error.message());
    Error::with(Code::MqttTooLarge, detail).hint(error.help())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_beyond_a_blob_are_rejected_and_the_topic_is_kept() {
        let user = vec![(String::new(), "\u{1}".repeat(65_535)); 86];
        let properties = Properties { user, ..Properties::default() };
        let message = Message { topic: "€".repeat(6_000), properties, ..Message::default() };
        let mut rejected = Rejections::default();
        let Parts { tag, props, overflow } = Parts::of(MessageTable::Messages, &message, &mut rejected);
        assert_eq!((tag.len(), props, rejected.entries().len()), (16_380, None, 1));
        assert_eq!(model::mqtt::overflowed_topic(&overflow.unwrap()).as_ref(), Some(&message.topic));
    }
}
