//! How many replicas a new database on a server can have.

use model::{Result, Value, quote_name};

/// The dnodes of a server or cluster.
#[derive(Clone, Copy, Debug)]
pub struct Dnodes {
    all: usize,
    ready: usize,
}

impl Dnodes {
    /// The query whose answer [`Self::of`] reads.
    pub const QUERY: &str = "SELECT status FROM information_schema.ins_dnodes";

    /// Counts the rows of `answer`.
    ///
    /// # Errors
    /// If the query failed and may be retried.
    pub fn of(answer: Result<Vec<Vec<Value>>>) -> Result<Self> {
        let rows = match answer {
            // A release without clusters lacks the table.
            Err(error) if !error.may_retry() => return Ok(Self { all: 1, ready: 1 }),
            rows => rows?,
        };
        let ready = rows.iter().flatten().filter(|status| status.to_string() == "ready").count();
        Ok(Self { all: rows.len(), ready })
    }

    /// The highest REPLICA option that they allow now.
    #[must_use]
    pub const fn replicas(self) -> u8 {
        if self.ready >= 3 { 3 } else { 1 }
    }

    /// Tells the user that `database` has one replica, unless there is only one node.
    #[must_use]
    pub fn single_replica_warning(self, database: &str) -> Option<String> {
        (self.all > 1).then(|| {
            format!(
                "{database} has REPLICA 1, so the loss of one node loses data: with three nodes online, \
                 run ALTER DATABASE {} REPLICA 3",
                quote_name(database)
            )
        })
    }
}
