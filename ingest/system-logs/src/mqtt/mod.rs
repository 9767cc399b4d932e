//! The database `_mqtt`, which is created at first use. It holds published and retained messages.

mod widening;

use std::sync::Arc;

use engine::service::{CheckedStable, SystemStable, changed_meanwhile};
use futures::future::BoxFuture;
use mnode::Metadata;
use model::DataType::{Bool, Timestamp, TinyInt, Varbinary, Varchar};
use model::mqtt::{DATABASE, Filter, MESSAGES_TOPIC, OVERFLOW_COLUMN};
use model::{Code, Error, Result, StableInfo, TableInfo, TableKind, VARCHAR_TAG_BYTES_MAX, Value};
use query::topic::TopicDefinition;

pub use self::widening::{MessageTable, RowSize, has_overflow};
use crate::service::SystemLogs;

/// The first publish waits until every vgroup exists, so a small cluster gets few. A larger one gets one for each dnode.
const VGROUPS_MIN: u32 = 4;
const VGROUPS_MAX: u32 = 10;

/// The length of `payload` until a message needs more.
const PAYLOAD_BYTES: u16 = 60_000;
/// The same for `props`.
const PROPERTIES_BYTES: u16 = 4_096;
/// The highest `max_client_id_bytes`.
const CLIENT_ID_BYTES_MAX: u16 = 1_024;
/// The longest address of a node.
pub const NODE_BYTES_MAX: u16 = 255;

pub(crate) const MESSAGES: SystemStable = SystemStable {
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

/// The query of [`MESSAGES_TOPIC`], which selects [`OVERFLOW_COLUMN`] once `messages` has it.
fn query(has_overflow: bool) -> String {
    let overflow = if has_overflow { format!(", `{OVERFLOW_COLUMN}`") } else { String::new() };
    format!(
        "SELECT ts, `payload`, `qos`, `retain`, client_id, `node`, `props`, `topic`{overflow} FROM _mqtt.messages"
    )
}

/// The columns that both super tables have, and then `extra`.
const fn columns(extra: [(&str, model::DataType); 2]) -> [(&str, model::DataType); 7] {
    let [first, second] = extra;
    [
        ("ts", Timestamp),
        ("payload", Varbinary(PAYLOAD_BYTES)),
        ("qos", TinyInt),
        ("client_id", Varchar(CLIENT_ID_BYTES_MAX)),
        ("props", Varchar(PROPERTIES_BYTES)),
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
            let _ddl_lock = self.engine.lock_ddl(DATABASE).await;
            self.ensure_messages().await
        })
    }

    /// The caller holds the DDL lock.
    async fn ensure_messages(&self) -> Result<CheckedStable> {
        let messages = self.ensure_mqtt_stable(&MESSAGES).await?;
        if self.engine.cache().catalog().topic(MESSAGES_TOPIC).is_err() {
            let query = query(has_overflow(&messages.stable.schema));
            self.engine
                .run_as_system(&format!("CREATE TOPIC IF NOT EXISTS {MESSAGES_TOPIC} AS {query}"))
                .await?;
        }
        // Another node may add a column at any time, so one snapshot decides.
        let metadata = self.engine.metadata();
        if let Some(messages) = find_messages(&metadata)? {
            return Ok(messages);
        }
        let (messages, topic) = (MESSAGES.find(&metadata)?, find_topic(&metadata)?);
        let (messages, topic) = messages.zip(topic).ok_or_else(|| changed_meanwhile(DATABASE))?;
        if !reads(&topic, &messages.stable) {
            // The topic has outlived the super table that it was created on.
            Box::pin(self.report_dropped_messages(&format!("{DATABASE}.messages"), |_| true)).await;
        }
        let query = query(has_overflow(&messages.stable.schema));
        self.engine.run_as_system(&format!("RELOAD TOPIC {MESSAGES_TOPIC} AS {query}")).await?;
        find_messages(&self.engine.metadata())?.ok_or_else(|| changed_meanwhile(DATABASE))
    }

    /// Creates the database and one of its super tables. The caller holds the DDL lock.
    #[inline(never)]
    pub fn ensure_mqtt_stable<'a>(
        &'a self,
        stable: &'a SystemStable,
    ) -> BoxFuture<'a, Result<CheckedStable>> {
        let dnodes = u32::try_from(self.engine.metadata().dnodes().count()).unwrap_or(u32::MAX);
        self.engine.ensure_log_stable(stable, dnodes.clamp(VGROUPS_MIN, VGROUPS_MAX))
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
                let may_match =
                    |tag: &str| may_be_cut(tag) || filters.iter().any(|filter| filter.matches(tag));
                topics
                    .iter()
                    .any(|tag| filters.is_empty() || matches!(tag, Value::Text(tag) if may_match(tag)))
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

/// Whether the tag `topic` may hold only the start of a topic, which is cut before a character of up to four bytes.
const fn may_be_cut(tag: &str) -> bool {
    tag.len() + 4 > VARCHAR_TAG_BYTES_MAX as usize
}

/// `messages`, if it exists and [`MESSAGES_TOPIC`] reads all of it. Fails if either is not the server's.
pub fn find_messages(metadata: &Metadata) -> Result<Option<CheckedStable>> {
    let messages = MESSAGES.find(metadata)?;
    let Some(topic) = find_topic(metadata)? else { return Ok(None) };
    Ok(messages.filter(|CheckedStable { stable, .. }| {
        reads(&topic, stable) && has_query(&topic, has_overflow(&stable.schema))
    }))
}

/// The definition of [`MESSAGES_TOPIC`], if it exists. Fails if it is not the server's.
fn find_topic(metadata: &Metadata) -> Result<Option<TopicDefinition>> {
    let Ok(topic) = metadata.catalog().topic(MESSAGES_TOPIC) else { return Ok(None) };
    let refusal = |problem: &str| {
        Error::text(Code::TopicExists, format!("the server needs the topic {MESSAGES_TOPIC}, but {problem}"))
    };
    let drop_it = format!("run DROP TOPIC {MESSAGES_TOPIC}; the server creates it again");
    if !metadata.privileges(&topic.creator).is_super() {
        return Err(refusal(&format!("its owner {} is not a super user", topic.creator)).hint(drop_it));
    }
    let is_own = |definition: &TopicDefinition| {
        topic.database_name == DATABASE && (has_query(definition, false) || has_query(definition, true))
    };
    let Some(definition) = serde_json::from_str(&topic.definition).ok().filter(is_own) else {
        let reload = format!("RELOAD TOPIC {MESSAGES_TOPIC} AS {}", query(false));
        return Err(
            refusal("it has another query").hint(format!("{drop_it}. If integrations read it, run {reload}"))
        );
    };
    Ok(Some(definition))
}

fn has_query(topic: &TopicDefinition, has_overflow: bool) -> bool {
    topic.sql.trim_end_matches([';', ' ']).ends_with(&query(has_overflow))
}

/// Whether the topic was defined on `stable` and its columns. One that was dropped and added again has a new id.
fn reads(topic: &TopicDefinition, stable: &StableInfo) -> bool {
    let exists = |id| stable.schema.columns.iter().chain(&stable.schema.tags).any(|column| column.id == id);
    topic.relation == stable.uid && topic.columns.iter().all(|column| exists(column.id))
}
