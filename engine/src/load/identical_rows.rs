//! Numbers the identical rows of a load.

use std::collections::HashMap;

use model::{DatabaseId, Result, TableUid};

use super::keys::hash;
use crate::request_memory::{RequestBudget, RequestMemory};

const ROWS_MAX: usize = 2 << 20;
/// Includes the spare capacity of the map.
const ROW_BYTES: usize = 32;

/// How often the load has had each row. When it is full it starts again, so a row may be merged with an identical one.
#[derive(Debug, Default)]
pub(crate) struct IdenticalRows {
    counts: HashMap<u64, u64>,
    /// The rows that were numbered since the last [`Self::begin_write`].
    latest: Vec<u64>,
    memory: Option<RequestMemory>,
}

impl IdenticalRows {
    /// Keeps the numbers that were given so far, and reserves their memory.
    pub async fn begin_write(&mut self, budget: &RequestBudget) -> Result<()> {
        self.latest.clear();
        if self.counts.is_empty() {
            return Ok(());
        }
        let memory = match &mut self.memory {
            Some(memory) => memory,
            memory => memory.insert(budget.reserve(0).await?),
        };
        if self.counts.len() > ROWS_MAX || !memory.grow_if_spare(self.counts.len() * ROW_BYTES) {
            self.counts = HashMap::new();
        }
        Ok(())
    }

    /// For the hash of each row, how many identical rows the load has had before it.
    pub fn number(&mut self, table: (DatabaseId, TableUid), hashes: &[u64]) -> Vec<u64> {
        let table = hash(table);
        let number = |row: &u64| {
            self.latest.push(row ^ table);
            let count = self.counts.entry(row ^ table).or_default();
            *count += 1;
            *count - 1
        };
        hashes.iter().map(number).collect()
    }

    /// Takes back the numbers of a write that has failed, so that its rows get the same ones again.
    pub fn cancel_write(&mut self) {
        for row in self.latest.drain(..) {
            self.counts.entry(row).and_modify(|count| *count = count.saturating_sub(1));
        }
    }
}
