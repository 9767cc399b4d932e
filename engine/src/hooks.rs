//! How the engine reaches the services that run on it.

use std::sync::{Arc, OnceLock, Weak};

use futures::future::BoxFuture;
use ingest::RejectedValue;
use model::{Code, DatabaseId, Error, Result, SqlDialect, TableInfo};
use query::ast::{
    IntegrationStatement, KafkaStatement, MqttStatement, ObjectName, RuleStatement, ShowIntegration,
    ShowMqtt, ShowRejected, ShowRules, StreamStatement,
};
use query::source::Relation;

use crate::execution::outcome::Outcome;
use crate::rejected::RejectedSource;
use crate::session::{Session, StatementContext};

/// A statement that a service authorizes and executes.
pub enum ServiceStatement {
    /// Changes or checks an integration.
    Integration(Box<IntegrationStatement>),
    /// Shows integrations, their events or their executors.
    ShowIntegration(ShowIntegration),
    /// Changes a device, a mapping or a grant.
    Mqtt(Box<MqttStatement>),
    /// Shows devices, mappings or grants.
    ShowMqtt(ShowMqtt),
    /// Changes a Kafka mapping.
    Kafka(Box<KafkaStatement>),
    /// Shows the Kafka mappings.
    ShowKafkaMappings,
    /// Changes a queue, a rule chain or an alarm.
    Rules(Box<RuleStatement>),
    /// Shows queues, rule chains or alarms.
    ShowRules(ShowRules),
    /// Shows rejected values.
    ShowRejected(ShowRejected),
    /// Changes a stream.
    Stream(Box<StreamStatement>),
    /// Shows the statement of a stream.
    ShowCreateStream(ObjectName),
    /// Shows the statement of a materialized view.
    ShowCreateMaterializedView(ObjectName),
}

/// The calls from the engine to its services.
pub trait ServiceHooks: Send + Sync {
    /// Runs a statement.
    fn execute<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: ServiceStatement,
    ) -> BoxFuture<'a, Result<Outcome>>;

    /// The rows of `ins_streams` that the user may see.
    fn streams_table<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Relation>>;

    /// A line for each stream that the user may see, and whose window is too long for the KEEP of its source.
    fn short_keep_notes(&self, session: &Session) -> Vec<String>;

    /// The lines on the final results that keep the old tags of the tables `before`, which SET TAG has just changed.
    fn retag_notes<'a>(
        &'a self,
        session: &'a Session,
        dialect: SqlDialect,
        database: DatabaseId,
        before: &'a [Arc<TableInfo>],
    ) -> BoxFuture<'a, Vec<String>>;

    /// Waits until the running streams let expiry delete what is due in `database`. Returns a note if that takes too long.
    fn await_horizons<'a>(&'a self, database: &'a str) -> BoxFuture<'a, Result<Option<String>>>;

    /// Fails if a service still needs `table`, or without one anything in `database`. The user may drop it.
    fn check_drop<'a>(&'a self, database: &'a str, table: Option<&'a str>) -> BoxFuture<'a, Result<()>>;

    /// Some or all of these child and normal tables have been dropped.
    fn tables_dropped<'a>(&'a self, tables: &'a [Arc<TableInfo>]) -> BoxFuture<'a, ()>;

    /// Some or all offsets of a consumer group have been dropped.
    fn group_dropped(&self, group: String);

    /// Adds a value to the rejected log, without waiting.
    fn record_rejected(&self, source: &RejectedSource<'_>, value: &RejectedValue);

    /// Writes the values that wait for the rejected log, or gives up after a few seconds.
    fn flush_rejected(&self) -> BoxFuture<'_, ()>;
}

/// The registered hooks. The reference is weak, because the services own the engine.
#[derive(Debug, Default)]
pub(crate) struct Hooks(OnceLock<Weak<dyn ServiceHooks>>);

impl Hooks {
    pub fn set(&self, hooks: Weak<dyn ServiceHooks>) {
        self.0.get_or_init(|| hooks);
    }

    /// Fails if the engine has no services, or they have been dropped.
    pub fn get(&self) -> Result<Arc<dyn ServiceHooks>> {
        let hooks = self.0.get().ok_or_else(|| {
            Error::not_supported("this statement in an engine that was started without its services")
        })?;
        hooks.upgrade().ok_or_else(|| Error::of(Code::ShuttingDown))
    }

    pub async fn execute(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: ServiceStatement,
    ) -> Result<Outcome> {
        self.get()?.execute(session, cx, statement).await
    }

    /// An engine without services has nothing to protect.
    pub async fn check_drop(&self, database: &str, table: Option<&str>) -> Result<()> {
        if self.0.get().is_none() {
            return Ok(());
        }
        self.get()?.check_drop(database, table).await
    }
}
