//! The database `_mqtt`, which is created at first use, and the rows of its super table `messages`.

use std::fmt::Write as _;
use std::sync::Arc;

use mnode::Catalog;
use model::mqtt::{DATABASE, MESSAGES_TOPIC, Message, Properties};
use model::{Clock as _, Code, ColumnDef, DataType, Error, Result, VARCHAR_TAG_BYTES_MAX, Value, Zone};
use query::ast::{Expr, ObjectName, SetExpr, Statement, TableRef};
use query::engine::QueryStream;
use query::parser::parse_prepared;
use query::topic::TopicDefinition;
use ring::digest::{SHA256, digest};

use super::bind::{Bound, ChildRows, Row};
use super::{Store, check_size};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;

const MESSAGES: &str = "messages";

// Together these nearly fill a row.
const PAYLOAD_BYTES_MAX: usize = 60_000;
const PROPERTIES_BYTES_MAX: usize = 4_096;
const CLIENT_ID_BYTES_MAX: usize = 1_024;
const NODE_BYTES_MAX: usize = 255;

impl Engine {
    /// Creates whatever is missing of the database, `messages` and [`MESSAGES_TOPIC`].
    pub(crate) async fn ensure_mqtt_database(&self) -> Result<()> {
        if has_message_topic(&self.cache.catalog()) {
            return Ok(());
        }
        let _turn = self.schemaless.ddl_turn(DATABASE).await;
        let query = format!(
            "SELECT ts, `payload`, `qos`, `retain`, client_id, `node`, `props`, `topic` FROM {DATABASE}.{MESSAGES}"
        );
        self.ensure_mqtt_stable(MESSAGES, &format!("`retain` BOOL, `node` VARCHAR({NODE_BYTES_MAX})"))
            .await?;
        if self.cache.catalog().topic(MESSAGES_TOPIC).is_err() {
            self.run_as_system(&format!("CREATE TOPIC IF NOT EXISTS {MESSAGES_TOPIC} AS {query}")).await?;
        }
        if !has_message_topic(&self.cache.catalog()) {
            // The topic has outlived the super table that it was created on.
            self.run_as_system(&format!("RELOAD TOPIC {MESSAGES_TOPIC} AS {query}")).await?;
        }
        Ok(())
    }

    /// Creates the database and a super table for messages, with further `columns`. The caller holds the DDL turn.
    pub(super) async fn ensure_mqtt_stable(&self, name: &str, columns: &str) -> Result<()> {
        if self.cache.catalog().stable(DATABASE, name).is_ok() {
            return Ok(());
        }
        self.run_as_system(&format!(
            "CREATE DATABASE IF NOT EXISTS {DATABASE} VGROUPS 10 PRECISION 'ns' DURATION 1d KEEP 7d BUFFER 32 \
             WAL_RETENTION_PERIOD 604800 WAL_RETENTION_SIZE 1024000 REPLICA {}",
            self.system_database_replicas()
        ))
        .await?;
        self.run_as_system(&format!(
            "CREATE STABLE IF NOT EXISTS {DATABASE}.{name} (ts TIMESTAMP, `payload` VARBINARY({PAYLOAD_BYTES_MAX}), \
             `qos` TINYINT, client_id VARCHAR({CLIENT_ID_BYTES_MAX}), `props` VARCHAR({PROPERTIES_BYTES_MAX}), \
             {columns}) TAGS (`topic` VARCHAR({VARCHAR_TAG_BYTES_MAX}))"
        ))
        .await
    }

    async fn run_as_system(&self, sql: &str) -> Result<()> {
        let (session, cx) = (self.executor_session(), self.context(None, Zone::UTC));
        Box::pin(self.execute(&session, &cx, sql)).await.map(drop)
    }
}

/// Whether `messages` exists and [`MESSAGES_TOPIC`] reads it.
pub(super) fn has_message_topic(catalog: &Catalog) -> bool {
    let (Ok(stable), Ok(topic)) = (catalog.stable(DATABASE, MESSAGES), catalog.topic(MESSAGES_TOPIC)) else {
        return false;
    };
    serde_json::from_str::<TopicDefinition>(&topic.definition)
        .is_ok_and(|definition| definition.relation == stable.uid)
}

/// Checks that a message fits into a row of `_mqtt`, and returns its properties as JSON unless it has none.
pub(super) fn check_sizes(message: &Message) -> Result<Option<String>> {
    check_size("payload_bytes", message.payload.len(), PAYLOAD_BYTES_MAX)?;
    check_size("topic_bytes", message.topic.len(), VARCHAR_TAG_BYTES_MAX.into())?;
    check_size("client_id_bytes", message.client_id.len(), CLIENT_ID_BYTES_MAX)?;
    if message.properties == Properties::default() {
        return Ok(None);
    }
    let json = serde_json::to_string(&message.properties).map_err(Error::internal)?;
    check_size("properties_bytes", json.len(), PROPERTIES_BYTES_MAX).map(|()| Some(json))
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
    pub(super) fn bind_logged(&self, message: &Message, properties: Option<&str>) -> Result<Bound> {
        let node = &self.engine.endpoint;
        let node = node.get(..node.floor_char_boundary(NODE_BYTES_MAX)).unwrap_or_default();
        let extra = [("retain", Value::Bool(message.retain)), ("node", Value::Text(node.to_owned()))];
        self.bind_system(MESSAGES, message, properties, None, extra)
    }

    /// The row of a message in a super table from [`Engine::ensure_mqtt_stable`].
    pub(super) fn bind_system(
        &self,
        stable_name: &str,
        message: &Message,
        properties: Option<&str>,
        tick: Option<i64>,
        extra: [(&str, Value); 2],
    ) -> Result<Bound> {
        let catalog = self.engine.cache.catalog();
        let database = catalog.database(DATABASE)?;
        let stable = database.stable(stable_name)?;
        let common = [
            ("payload", Value::Bytes(message.payload.clone())),
            ("qos", Value::Int(message.qos.into())),
            ("client_id", Value::Text(message.client_id.as_ref().to_owned())),
            ("props", properties.map_or(Value::Null, |json| Value::Text(json.to_owned()))),
        ];
        let mut cells = Vec::with_capacity(common.len() + extra.len());
        for (name, value) in common.into_iter().chain(extra) {
            cells.push((position(stable_name, &stable.schema.columns, name, &value)?, value));
        }
        cells.sort_unstable_by_key(|(position, _)| *position);
        let topic = Value::Text(message.topic.clone());
        let mut tags = vec![Value::Null; position(stable_name, &stable.schema.tags, "topic", &topic)?];
        tags.push(topic);
        Ok(Bound {
            database: Arc::clone(&database.info),
            stable: Arc::clone(stable),
            checked_ns: self.engine.clock.now_ns(),
            child: ChildRows {
                name: table_name(stable_name, &message.topic),
                tags,
                rows: vec![Row { tick, cells }],
            },
        })
    }

    /// Runs a query as the system. It reads `table` in place of the table in its text.
    pub(super) async fn select(
        &self,
        sql: &str,
        table: ObjectName,
        values: Vec<Value>,
    ) -> Result<QueryStream> {
        let mut statement = parse_prepared(sql, Some(values.into_iter().map(Expr::Literal).collect()))?;
        if let Statement::Query(query) = &mut statement
            && let SetExpr::Select(select) = &mut query.body
        {
            select.from = Some(TableRef::Table { name: table, alias: None });
        }
        let (session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
        match Box::pin(self.engine.execute_parsed(&session, &cx, statement)).await? {
            Outcome::Rows(rows) => Ok(rows.query),
            _ => Err(Error::internal("a query returned no result")),
        }
    }
}

/// The position of the column for `value`. A user may have altered the super table.
fn position(stable: &str, columns: &[ColumnDef], name: &str, value: &Value) -> Result<usize> {
    let holds_value = |data_type: DataType| match value {
        Value::Bool(_) => data_type == DataType::Bool,
        Value::Int(_) => data_type.is_integer(),
        Value::Timestamp(_) => data_type == DataType::Timestamp,
        Value::Bytes(bytes) => data_type.is_binary() && data_type.fits_bytes(bytes),
        Value::Text(text) => data_type.is_string() && data_type.fits(text),
        _ => true,
    };
    columns.iter().position(|column| column.name == name && holds_value(column.data_type)).ok_or_else(|| {
        Error::with(Code::InvalidColumn, format_args!("{name} of {DATABASE}.{stable} was dropped or changed"))
            .hint("drop the super table; the server creates it again")
    })
}
