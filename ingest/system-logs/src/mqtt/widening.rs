//! Gives `messages` and `retained` the room that a large message needs.
//!
//! They start with the columns of earlier releases, whose clients may not know BLOB. Only a message that those
//! releases could not store changes them.

use std::time::Duration;

use engine::service::{CheckedStable, changed_meanwhile};
use futures::future::BoxFuture;
use model::mqtt::{DATABASE, OVERFLOW_COLUMN};
use model::{Code, DataType, Result, TableSchema, VARCHAR_BYTES_MAX};

use super::{MESSAGES, RETAINED};
use crate::service::SystemLogs;

/// The positions of the columns in both super tables.
const PAYLOAD: usize = 1;
const PROPERTIES: usize = 4;
const OVERFLOW: usize = MESSAGES.columns.len();

/// Three changes, each of which may also have to wait for another node's.
const STEPS_MAX: usize = 8;
/// How long the catalog cache may take to show a change that another node has made.
const CACHE_WAIT: Duration = Duration::from_secs(1);

/// A super table that holds MQTT messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageTable {
    /// `_mqtt.messages`
    Messages,
    /// `_mqtt.retained`
    Retained,
}

impl MessageTable {
    /// Its name without the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Messages => MESSAGES.name,
            Self::Retained => RETAINED.name,
        }
    }
}

/// What the row of a message holds.
#[derive(Clone, Copy, Debug)]
pub struct RowSize {
    /// The length of `payload`.
    pub payload_bytes: usize,
    /// The length of `props`, at most [`VARCHAR_BYTES_MAX`].
    pub properties_bytes: usize,
    /// Whether it has a value for [`OVERFLOW_COLUMN`].
    pub overflows: bool,
}

impl RowSize {
    /// Whether either super table takes the row with this schema.
    #[must_use]
    pub fn fits(self, schema: &TableSchema) -> bool {
        self.next_change(schema).is_none()
    }

    /// The clause of the ALTER STABLE that is still needed.
    fn next_change(self, schema: &TableSchema) -> Option<String> {
        let is_short = |position: usize, bytes: usize| {
            let data_type = schema.columns.get(position).map(|column| column.data_type);
            data_type.is_some_and(|it| !it.is_blob() && usize::from(it.length()) < bytes)
        };
        if is_short(PAYLOAD, self.payload_bytes) {
            Some("MODIFY COLUMN `payload` BLOB".to_owned())
        } else if is_short(PROPERTIES, self.properties_bytes) {
            Some(format!("MODIFY COLUMN `props` {}", DataType::Varchar(VARCHAR_BYTES_MAX)))
        } else {
            (self.overflows && !has_overflow(schema)).then(|| format!("ADD COLUMN `{OVERFLOW_COLUMN}` BLOB"))
        }
    }
}

/// Whether the schema of either super table has [`OVERFLOW_COLUMN`], which is then its last column.
#[must_use]
pub fn has_overflow(schema: &TableSchema) -> bool {
    schema.columns.len() > OVERFLOW
}

impl SystemLogs {
    /// Changes a super table until it takes a row of `size`, and returns it. Creates it if it is missing.
    ///
    /// # Errors
    /// [`Code::StreamMustDrop`] or [`Code::TopicMustDrop`] if a reader cannot follow, or any error of DDL.
    #[inline(never)]
    pub fn widen_mqtt_table(
        &self,
        table: MessageTable,
        size: RowSize,
    ) -> BoxFuture<'_, Result<CheckedStable>> {
        Box::pin(async move {
            let _ddl_lock = self.engine.lock_ddl(DATABASE).await;
            let mut cache = self.engine.cache().clone();
            for _ in 0..STEPS_MAX {
                let found = match table {
                    MessageTable::Messages => self.ensure_messages().await?,
                    MessageTable::Retained => self.ensure_mqtt_stable(&RETAINED).await?,
                };
                let Some(change) = size.next_change(&found.stable.schema) else { return Ok(found) };
                let sql = format!("ALTER STABLE {DATABASE}.{} {change}", table.name());
                cache.take_change();
                match self.engine.run_as_system(&sql).await {
                    // Another node was first.
                    Err(error) if matches!(error.code(), Code::AlterLength | Code::ColumnExists) => {
                        tokio::time::timeout(CACHE_WAIT, cache.changed()).await.unwrap_or(Ok(()))?;
                    }
                    Err(error) => return Err(error),
                    Ok(()) => tracing::info!(sql, "made room for a large MQTT message"),
                }
            }
            Err(changed_meanwhile(DATABASE))
        })
    }
}
