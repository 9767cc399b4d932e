//! The database `_mqtt`, which is created at first use. It holds published and retained messages.

use std::sync::Arc;

use engine::service::{CheckedStable, SystemStable, changed_meanwhile};
use futures::future::BoxFuture;
use mnode::Metadata;
use model::DataType::{Bool, Timestamp, TinyInt, Varbinary, Varchar};
use model::mqtt::{DATABASE, Filter, MESSAGES_TOPIC};
use model::{Code, Error, Result, TableInfo, TableKind, VARCHAR_TAG_BYTES_MAX, Value};
use query::topic::TopicDefinition;

use crate::service::SystemLogs;

const VGROUPS: u32 = 10;

/// The longest payload. With the three limits below, it nearly fills a row.
pub const PAYLOAD_BYTES_MAX: u16 = 60_000;
/// The longest properties, as JSON.
pub const PROPERTIES_BYTES_MAX: u16 = 4_096;
/// The longest client identifier.
pub const CLIENT_ID_BYTES_MAX: u16 = 1_024;
/// The longest address of a node.
pub const NODE_BYTES_MAX: u16 = 255;

const MESSAGES: SystemStable = SystemStable {
    database: DATABASE,
    name: "messages",
    columns: &columns([("retain", Bool), ("node", Varchar(NODE_BYTES_MAX))]),
    tag: ("topic", Varchar(VARCHAR_TAG_BYTES_MAX)),
};
/// The super table of retained messages.
pub const RETAINED: SystemStable = SystemStable {
    name: "retained",
    columns: &columns([("received", Timestamp), ("expires", Timestamp)]),
    ..MESSAGES
};
/// The query of [`MESSAGES_TOPIC`].
const QUERY: &str =
    "SELECT ts, `payload`, `qos`, `retain`, client_id, `node`, `props`, `topic` FROM _mqtt.messages";

/// The columns that both super tables have, and then `extra`.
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

impl SystemLogs {
    /// Creates whatever is missing of the database, `messages` and [`MESSAGES_TOPIC`], and returns `messages`. Fails if
    /// one of them is not the server's.
    #[inline(never)]
    pub fn ensure_mqtt_database(&self) -> BoxFuture<'_, Result<CheckedStable>> {
        Box::pin(async move {
            if let Some(messages) = find_messages(&self.engine.metadata())? {
                return Ok(messages);
            }
            let _turn = self.engine.ddl_turn(DATABASE).await;
            self.ensure_mqtt_stable(&MESSAGES).await?;
            if self.engine.cache().catalog().topic(MESSAGES_TOPIC).is_err() {
                self.engine
                    .run_as_system(&format!("CREATE TOPIC IF NOT EXISTS {MESSAGES_TOPIC} AS {QUERY}"))
                    .await?;
            }
            if find_messages(&self.engine.metadata())?.is_none() {
                // The topic has outlived the super table that it was created on.
                Box::pin(self.report_dropped_messages(&format!("{DATABASE}.messages"), |_| true)).await;
                self.engine.run_as_system(&format!("RELOAD TOPIC {MESSAGES_TOPIC} AS {QUERY}")).await?;
            }
            find_messages(&self.engine.metadata())?.ok_or_else(|| changed_meanwhile(DATABASE))
        })
    }

    /// Creates the database and one of its super tables. The caller holds the DDL turn.
    #[inline(never)]
    pub fn ensure_mqtt_stable<'a>(
        &'a self,
        stable: &'a SystemStable,
    ) -> BoxFuture<'a, Result<CheckedStable>> {
        self.engine.ensure_log_stable(stable, VGROUPS)
    }

    /// Reports the loss to the integrations that read any of `dropped`, if those are child tables of `messages`.
    #[inline(never)]
    pub fn report_dropped_mqtt_tables<'a>(&'a self, dropped: &'a [Arc<TableInfo>]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Ok(Some(CheckedStable { stable, .. })) = MESSAGES.find(&self.engine.metadata()) else {
                return;
            };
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
        })
    }

    /// A topic skips the rows of dropped tables, so its integrations would not notice the loss. `is_affected` gets an
    /// integration's filters, which are empty if it reads the whole topic.
    async fn report_dropped_messages(&self, table: &str, is_affected: impl Fn(&[Filter]) -> bool) {
        let text = format!("{table} was dropped, along with any messages that were not delivered yet");
        let error =
            Error::text(Code::BacklogLost, text).hint("before dropping it, wait until lag_versions is 0");
        let metadata = self.engine.metadata();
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
pub fn find_messages(metadata: &Metadata) -> Result<Option<CheckedStable>> {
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
