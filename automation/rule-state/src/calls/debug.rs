//! The rows of `_executor.debug`, with one child table for each chain.

use engine::service::{CheckedStable, SystemRows, SystemStable};
use model::DataType::{Timestamp, Varchar};
use model::rules::{Chain, DebugEvent};
use model::{Code, Error, Result, Value, Zone};
use query::parser::parse;
use row_writer::Stored;
use serde_json::{Map, Value as Json};

use crate::service::RuleState;

pub(crate) const DEBUG: SystemStable = SystemStable {
    database: "_executor",
    name: "debug",
    columns: &[
        ("ts", Timestamp),
        ("chain", Varchar(255)),
        ("node", Varchar(255)),
        ("direction", Varchar(3)),
        ("relation", Varchar(255)),
        ("message_id", Varchar(36)),
        ("type", Varchar(255)),
        ("originator", Varchar(320)),
        ("data", Varchar(48_000)),
        ("metadata", Varchar(10_000)),
        ("error", Varchar(4_800)),
    ],
    tag: ("chain_id", Varchar(36)),
};

/// Queues the row of an event. Longer values are cut.
pub(super) async fn queue(rules: &RuleState, chain: &Chain, event: &DebugEvent) -> Result<Stored> {
    let DebugEvent { node, relation, message, error } = event;
    let metadata: Map<_, _> =
        message.metadata.iter().map(|(key, value)| (key.to_owned(), value.into())).collect();
    let (message_id, metadata) = (message.id.to_string(), Json::Object(metadata).to_string());
    let originator = match (message.originator.database.as_str(), &message.originator.name) {
        ("", name) => name.clone(),
        (database, name) => format!("{database}.{name}"),
    };
    let texts: [Option<&str>; 10] = [
        Some(&chain.name),
        Some(node),
        Some(if relation.is_some() { "OUT" } else { "IN" }),
        relation.as_deref(),
        Some(&message_id),
        Some(&message.kind),
        Some(&originator),
        Some(&message.data),
        Some(&metadata),
        error.as_deref(),
    ];
    let cut = |text: &str, bytes: u16| {
        Some(Value::Text(text.get(..text.floor_char_boundary(bytes.into()))?.to_owned()))
    };
    let cells = texts.into_iter().zip(DEBUG.columns.iter().skip(1));
    let row = Vec::from_iter(
        cells.map(|(text, (_, column))| text.and_then(|text| cut(text, column.length())).unwrap_or_default()),
    );
    let id = chain.id.to_string();
    let (stable, table) = (ensure_stable(rules).await?, format!("debug_{}", id.replace('-', "")));
    rules.writer.queue_system_rows(SystemRows { stable, table, tag: Value::Text(id), rows: vec![row] }).await
}

async fn ensure_stable(rules: &RuleState) -> Result<CheckedStable> {
    if let Some(stable) = DEBUG.find(&rules.engine.metadata())? {
        return Ok(stable);
    }
    rules.logs.ensure_event_tables().await?;
    let _ddl_lock = rules.engine.lock_ddl(DEBUG.database).await;
    let (session, cx) = (rules.engine.executor_session(), rules.engine.context(None, Zone::UTC));
    rules.engine.define(&session, &cx, parse(&DEBUG.create_statement())?).await?;
    DEBUG
        .find(&rules.engine.metadata())?
        .ok_or_else(|| Error::with(Code::Conflict, "_executor.debug was dropped"))
}
