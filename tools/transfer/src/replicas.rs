//! How many replicas a new database on a server can have.

use client::Connection;
use model::{Result, quote_name};
use tool_common::note;

/// The dnodes of a server or cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dnodes {
    all: usize,
    ready: usize,
}

impl Dnodes {
    pub async fn of(connection: &Connection) -> Result<Self> {
        let sql = "SELECT status FROM information_schema.ins_dnodes";
        let rows = match async { connection.sql(sql).await?.rows().await }.await {
            // A release without clusters lacks the table.
            Err(error) if !error.may_retry() => return Ok(Self { all: 1, ready: 1 }),
            rows => rows?,
        };
        let statuses = rows.iter().map(|row| row.get::<String>(0)).collect::<Result<Vec<_>>>()?;
        Ok(Self { all: statuses.len(), ready: statuses.iter().filter(|status| *status == "ready").count() })
    }

    /// The highest REPLICA option that they allow now.
    pub const fn replicas(self) -> u8 {
        if self.ready >= 3 { 3 } else { 1 }
    }

    /// Tells the user that `database` has one replica, unless there is only one node.
    pub fn note_single_replica(self, database: &str) {
        if self.all > 1 {
            note(&format!(
                "{database} has REPLICA 1, so the loss of one node loses data: with three nodes online, \
                 run ALTER DATABASE {} REPLICA 3",
                quote_name(database)
            ));
        }
    }
}
