//! The super table `_executor.dead_letters`, with one child table for each integration, source or queue.
//!
//! A letter keeps its row for life, and its timestamp is its id. A retry only overwrites some of its columns, so any step
//! can be repeated. A delivered letter becomes a row of NULLs, because deleting each would leave a tombstone for each.

mod reader;
mod retention;
mod retry;
mod writer;

use engine::service::{CheckedStable, SystemStable, changed_meanwhile};
use mnode::Metadata;
use model::DataType::{self, BigInt, Blob, Timestamp, Varchar};
use model::dead_letter::TEXT_BYTES_MAX;
use model::{Code, Result};

pub use self::retry::{Progress, Redeliver, Redelivered, Retry};
use super::{DATABASE, ERROR_BYTES_MAX};
use crate::service::SystemLogs;

const TABLE: &str = "dead_letters";
const TOPIC_BYTES_MAX: u16 = 192;

const COLUMNS: &[(&str, DataType)] = &[
    ("ts", Timestamp),
    ("topic", Varchar(TOPIC_BYTES_MAX)),
    ("vgroup", BigInt),
    ("version", BigInt),
    ("attempts", BigInt),
    ("error", Varchar(ERROR_BYTES_MAX)),
    ("message", Varchar(TEXT_BYTES_MAX)),
    ("state", Varchar(16)),
    ("retries", BigInt),
    ("bytes", BigInt),
    ("body", Blob),
];
/// Storage formats before 10 have only these. The others are added at the first write, and are NULL in older rows.
const FIRST_COLUMNS: usize = 7;

pub(crate) const STABLE: SystemStable =
    SystemStable { database: DATABASE, name: TABLE, columns: COLUMNS, tag: ("integration", Varchar(36)) };

/// The values of `state`. NULL means the first.
const FAILED: &str = "failed";
const RETRYING: &str = "retrying";
const INCOMPLETE: &str = "incomplete";

/// Holds until a letter is delivered. No update sets `vgroup`, so a late one cannot bring a letter back.
const EXISTS: &str = "`vgroup` IS NOT NULL";

/// The super table, with the columns of this release or of an earlier one. Fails if it is not the server's.
pub(super) fn find(metadata: &Metadata) -> Result<Option<CheckedStable>> {
    STABLE.find(metadata).or_else(|error| {
        let mut earlier = (FIRST_COLUMNS..COLUMNS.len()).filter_map(|count| COLUMNS.get(..count));
        earlier.find_map(|columns| SystemStable { columns, ..STABLE }.find(metadata).ok()).ok_or(error)
    })
}

impl SystemLogs {
    /// Whether the table exists with all of [`COLUMNS`].
    fn has_letter_states(&self) -> Result<bool> {
        let found = find(&self.engine.metadata())?;
        Ok(found.is_some_and(|found| found.stable.schema.columns.len() >= COLUMNS.len()))
    }

    /// Creates the table, or adds the columns that it lacks.
    async fn ensure_letter_table(&self) -> Result<CheckedStable> {
        self.ensure_event_tables().await?;
        if !self.has_letter_states()? {
            let _creating = self.creating_event_tables.lock().await;
            let present = find(&self.engine.metadata())?.map_or(0, |found| found.stable.schema.columns.len());
            for (name, data_type) in COLUMNS.iter().skip(present) {
                let sql = format!("ALTER STABLE {DATABASE}.{TABLE} ADD COLUMN `{name}` {data_type}");
                match self.engine.run_as_system(&sql).await {
                    // Another node was first.
                    Err(error) if error.code() == Code::ColumnExists => {}
                    added => added?,
                }
            }
        }
        STABLE.find(&self.engine.metadata()).ok().flatten().ok_or_else(|| changed_meanwhile(DATABASE))
    }
}
