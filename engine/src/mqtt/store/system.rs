//! The database `_mqtt`, which is created at first use, and the rows of its super table `messages`.

use std::fmt::Write as _;
use std::sync::Arc;

use mnode::Metadata;
use model::DataType::{Bool, Timestamp, TinyInt, Varbinary, Varchar};
use model::mqtt::{DATABASE, Filter, MESSAGES_TOPIC, Message, Properties};
use model::{Clock as _, Code, Error, Result, TableInfo, TableKind, VARCHAR_TAG_BYTES_MAX, Value};
use query::topic::TopicDefinition;
use ring::digest::{SHA256, digest};

use super::bind::{Bound, ChildRows, Row};
use super::{Store, check_size};
use crate::engine::Engine;
use crate::system_stable::{CheckedStable, SystemStable, changed_meanwhile};

const VGROUPS: u32 = 10;

// Together these nearly fill a row.
const PAYLOAD_BYTES_MAX: u16 = 60_000;
const PROPERTIES_BYTES_MAX: u16 = 4_096;
const CLIENT_ID_BYTES_MAX: u16 = 1_024;
const NODE_BYTES_MAX: u16 = 255;

const MESSAGES: SystemStable = SystemStable {
    database: DATABASE,
    name: "messages",
    columns: &columns([("retain", Bool), ("node", Varchar(NODE_BYTES_MAX))]),
    tag: ("topic", Varchar(VARCHAR_TAG_BYTES_MAX)),
};
pub(super) const RETAINED: SystemStable = SystemStable {
    name: "retained",
    columns: &columns([("received", Timestamp), ("expires", Timestamp)]),
    ..MESSAGES
};
/// The query of [`MESSAGES_TOPIC`].
const QUERY: &str =
    "SELECT ts, `payload`, `qos`, `retain`, client_id, `node`, `props`, `topic` FROM _mqtt.messages";

/// The columns that [`Store::bind_system`] fills.
const fn columns(extra: [(&str, model::DataType); 2]) -> [(&str, model::DataType); 7] {
    let [first, second] = extra;
    [
        ("ts", Timestamp),
        ("payload", Varbinary(PAYLOAD_BYTES_MAX)),
        ("qos", TinyInt),
        ("client_id", Varchar(CLIENT_ID_BYTES_MAX)),
        ("props", Varchar(PROPERTIES_BYTES_MAX)),
        first,
        second,
    ]
}

impl Engine {
    /// Creates whatever is missing of the database, `messages` and [`MESSAGES_TOPIC`], and returns `messages`. Fails if
    /// one of them is not the server's.
    pub(crate) async fn ensure_mqtt_database(&self) -> Result<CheckedStable> {
        if let Some(messages) = find_messages(&self.metadata())? {
            return Ok(messages);
        }
        let _turn = self.schemaless.ddl_turn(DATABASE).await;
        self.ensure_mqtt_stable(&MESSAGES).await?;
        if self.cache.catalog().topic(MESSAGES_TOPIC).is_err() {
            self.run_as_system(&format!("CREATE TOPIC IF NOT EXISTS {MESSAGES_TOPIC} AS {QUERY}")).await?;
        }
        if find_messages(&self.metadata())?.is_none() {
            // The topic has outlived the super table that it was created on.
            Box::pin(self.report_dropped_messages(&format!("{DATABASE}.messages"), |_| true)).await;
            self.run_as_system(&format!("RELOAD TOPIC {MESSAGES_TOPIC} AS {QUERY}")).await?;
        }
        find_messages(&self.metadata())?.ok_or_else(|| changed_meanwhile(DATABASE))
    }

    /// Creates the database and one of its super tables. The caller holds the DDL turn.
    pub(super) async fn ensure_mqtt_stable(&self, stable: &SystemStable) -> Result<CheckedStable> {
        self.ensure_log_stable(stable, VGROUPS).await
    }

    /// Reports the loss to the integrations that read any of `dropped`, if those are child tables of `messages`.
    pub(crate) async fn report_dropped_mqtt_tables(&self, dropped: &[Arc<TableInfo>]) {
        let Ok(Some(CheckedStable { stable, .. })) = MESSAGES.find(&self.metadata()) else { return };
        let topics = Vec::from_iter(dropped.iter().filter_map(|table| match &table.kind {
            TableKind::Child { stable: owner, tags } if *owner == stable.uid => tags.first(),
            _ => None,
        }));
        let is_affected = |filters: &[Filter]| {
            topics.iter().any(|topic| {
                filters.is_empty()
                    || matches!(topic, Value::Text(topic) if filters.iter().any(|filter| filter.matches(topic)))
            })
        };
        self.report_dropped_messages(&format!("a child table of {DATABASE}.messages"), is_affected).await;
    }

    /// A topic skips the rows of dropped tables, so its integrations would not notice the loss. `is_affected` gets an
    /// integration's filters, which are empty if it reads the whole topic.
    async fn report_dropped_messages(&self, table: &str, is_affected: impl Fn(&[Filter]) -> bool) {
        let text = format!("{table} was dropped, along with any messages that were not delivered yet");
        let error =
            Error::text(Code::BacklogLost, text).hint("before dropping it, wait until lag_versions is 0");
        let metadata = self.metadata();
        let readers = metadata.integrations().filter(|integration| {
            !integration.is_backlog_dropped
                && integration.topics.iter().any(|topic| topic == MESSAGES_TOPIC)
                && is_affected(&integration.filters)
        });
        let ids = Vec::from_iter(readers.map(|integration| integration.id));
        self.record_error(&ids, &error).await;
    }
}

/// `messages`, if it exists and [`MESSAGES_TOPIC`] reads it. Fails if either is not the server's.
pub(super) fn find_messages(metadata: &Metadata) -> Result<Option<CheckedStable>> {
    let messages = MESSAGES.find(metadata)?;
    let Ok(topic) = metadata.catalog().topic(MESSAGES_TOPIC) else { return Ok(None) };
    let refusal = |problem: &str| {
        Error::text(Code::TopicExists, format!("the server needs the topic {MESSAGES_TOPIC}, but {problem}"))
    };
    let drop_it = format!("run DROP TOPIC {MESSAGES_TOPIC}; the server creates it again");
    if !metadata.privileges(&topic.creator).is_super() {
        return Err(refusal(&format!("its owner {} is not a super user", topic.creator)).hint(drop_it));
    }
    let is_own = |definition: &TopicDefinition| {
        topic.database_name == DATABASE && definition.sql.trim_end_matches([';', ' ']).ends_with(QUERY)
    };
    let Some(definition) = serde_json::from_str(&topic.definition).ok().filter(is_own) else {
        let hint =
            format!("{drop_it}. If integrations read it, run RELOAD TOPIC {MESSAGES_TOPIC} AS {QUERY}");
        return Err(refusal("it has another query").hint(hint));
    };
    // A column that was dropped and added again has a new id.
    Ok(messages.filter(|CheckedStable { stable, .. }| {
        let exists =
            |id| stable.schema.columns.iter().chain(&stable.schema.tags).any(|column| column.id == id);
        definition.relation == stable.uid && definition.columns.iter().all(|column| exists(column.id))
    }))
}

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
        let node = &self.engine.endpoint;
        let node = node.get(..node.floor_char_boundary(NODE_BYTES_MAX.into())).unwrap_or_default();
        let extra = [Value::Bool(message.retain), Value::Text(node.to_owned())];
        self.bind_system(messages, message, properties, None, extra)
    }

    /// The row of a message in a super table with [`columns`].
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
            rows: vec![Row { tick, cells }],
        };
        Bound { database, stable, checked_ns: self.engine.clock.now_ns(), mark: 0, child }
    }
}
