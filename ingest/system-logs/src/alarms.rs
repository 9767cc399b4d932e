//! The table of alarms, and the topic on it that integrations `FROM ALERTS` read.

use engine::service::SystemStable;
use futures::future::BoxFuture;
use model::DataType::{BigInt, Timestamp, Varchar};
use model::alert::EVENTS_TOPIC;
use model::rules::{ALARM_DETAILS_BYTES_MAX, ALARM_TYPE_BYTES_MAX};
use model::{Code, EXECUTOR_DATABASE, Error, Result};
use query::topic::TopicDefinition;

use crate::service::SystemLogs;

/// The longest name of an alarm's originator, its database or its super table.
pub const ALARM_NAME_BYTES_MAX: u16 = 1_024;

/// Has one row for each alarm.
pub const ALARMS: SystemStable = SystemStable {
    database: EXECUTOR_DATABASE,
    name: "alarms",
    columns: &[
        ("row_key", Timestamp),
        ("id", Varchar(36)),
        ("db_name", Varchar(ALARM_NAME_BYTES_MAX)),
        ("originator", Varchar(ALARM_NAME_BYTES_MAX)),
        ("originator_type", Varchar(16)),
        ("stable_name", Varchar(ALARM_NAME_BYTES_MAX)),
        ("type", Varchar(ALARM_TYPE_BYTES_MAX)),
        ("severity", Varchar(16)),
        ("status", Varchar(16)),
        ("start_ts", Timestamp),
        ("end_ts", Timestamp),
        ("ack_ts", Timestamp),
        ("clear_ts", Timestamp),
        ("details", Varchar(ALARM_DETAILS_BYTES_MAX)),
        ("db_id", BigInt),
        ("cause", BigInt),
    ],
    tag: ("part", BigInt),
};

/// The executor reads these columns by position. Alerts write their alarms so that the rows that pass
/// the filter are exactly their notifications. The query is stored in the catalog, so it must not change.
const EVENTS_QUERY: &str = "SELECT id, db_name, stable_name, originator, `type`, severity, details, start_ts, clear_ts \
    FROM _executor.alarms WHERE details LIKE '%\"notify\":%' AND (ack_ts IS NULL OR clear_ts >= ack_ts)";
/// How long a notification can wait for its sink at least: one day.
const WAL_RETENTION_S: i64 = 86_400;

impl SystemLogs {
    /// Creates one of the super tables of `_executor`, and that database, unless they exist.
    #[inline(never)]
    pub fn ensure_executor_stable<'a>(&'a self, stable: &'a SystemStable) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if stable.find(&self.engine.metadata())?.is_none() {
                let _ddl_lock = self.engine.lock_ddl(EXECUTOR_DATABASE).await;
                if stable.find(&self.engine.metadata())?.is_none() {
                    self.ensure_event_tables().await?;
                    self.engine.run_as_system(&stable.create_statement()).await?;
                }
            }
            Ok(())
        })
    }

    /// Creates [`EVENTS_TOPIC`], or reloads it if its table has been created again. Fails if it is not the server's.
    #[inline(never)]
    pub fn ensure_alert_events(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.ensure_executor_stable(&ALARMS).await?;
            let _ddl_lock = self.engine.lock_ddl(EXECUTOR_DATABASE).await;
            let metadata = self.engine.metadata();
            let alarms = ALARMS.find(&metadata)?;
            let alarms = alarms.ok_or_else(|| engine::service::changed_meanwhile(EXECUTOR_DATABASE))?;
            let Ok(topic) = metadata.catalog().topic(EVENTS_TOPIC) else {
                if (0..WAL_RETENTION_S).contains(&alarms.database.options.wal.retention_period_s) {
                    let alter =
                        format!("ALTER DATABASE {EXECUTOR_DATABASE} WAL_RETENTION_PERIOD {WAL_RETENTION_S}");
                    self.engine.run_as_system(&alter).await?;
                }
                let create = format!("CREATE TOPIC IF NOT EXISTS {EVENTS_TOPIC} AS {EVENTS_QUERY}");
                return self.engine.run_as_system(&create).await;
            };
            let definition = serde_json::from_str::<TopicDefinition>(&topic.definition).ok();
            match definition.filter(|definition| definition.sql.contains(EVENTS_QUERY)) {
                Some(definition) if definition.relation == alarms.stable.uid => Ok(()),
                Some(_) => {
                    self.engine.run_as_system(&format!("RELOAD TOPIC {EVENTS_TOPIC} AS {EVENTS_QUERY}")).await
                }
                None => {
                    let text = format!("the server needs the topic {EVENTS_TOPIC}, but it has another query");
                    Err(Error::text(Code::TopicExists, text).hint(format!("run DROP TOPIC {EVENTS_TOPIC}")))
                }
            }
        })
    }
}
