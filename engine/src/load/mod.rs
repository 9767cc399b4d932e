//! What a load remembers of the rows that it has written.

mod batch_keys;
mod identical_rows;
mod keys;
mod newest_times;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{DatabaseId, Result, TableUid};
use tokio::sync::{Mutex, MutexGuard};

pub(crate) use self::batch_keys::{BatchKeys, Key};
pub(crate) use self::identical_rows::IdenticalRows;
pub use self::keys::LoadKeys;
pub(crate) use self::newest_times::{Newest, NewestTimes};
use crate::request_memory::RequestBudget;

pub(crate) type TableId = (DatabaseId, TableUid);

/// A statement, COPY, upload or transaction block. In a table without a declared key, none of its rows replaces another.
/// Clones are the same load.
#[derive(Clone, Debug, Default)]
pub struct Load(Arc<Mutex<LoadState>>);

impl Load {
    /// Call this for ROLLBACK TO SAVEPOINT. It undoes nothing, so the client may send stored rows again.
    pub async fn expect_resends(&self) {
        let mut load = self.lock().await;
        (load.identical, load.may_resend) = (IdenticalRows::default(), true);
    }

    pub(crate) async fn lock(&self) -> MutexGuard<'_, LoadState> {
        self.0.lock().await
    }
}

#[derive(Debug, Default)]
pub(crate) struct LoadState {
    /// Those without a hidden key.
    tables: BTreeMap<TableId, Table>,
    keys: LoadKeys,
    /// The keys of the latest write. A load of one statement never needs to index them.
    unindexed: Vec<(TableId, BatchKeys)>,
    pub identical: IdenticalRows,
    /// Whether a row that is identical to one of an earlier statement is taken for that row.
    pub may_resend: bool,
}

#[derive(Debug)]
struct Table {
    newest: Arc<Newest>,
    /// No row of an earlier load is newer.
    newest_before: i64,
    /// The largest number in the composite key that the load has written. `None` before its first row.
    number_max: Option<i64>,
}

impl LoadState {
    pub fn knows(&self, table: TableId) -> bool {
        self.tables.contains_key(&table)
    }

    /// Call this before the first write to a table.
    pub fn begin(&mut self, table: TableId, newest: Arc<Newest>) {
        self.tables.insert(table, Table { newest_before: newest.of_all(), newest, number_max: None });
    }

    /// Call this once the rows are stored.
    pub fn add(&mut self, table: TableId, keys: BatchKeys) {
        if let Some(known) = self.tables.get(&table) {
            known.newest.raise(&keys);
        }
        self.unindexed.push((table, keys));
    }

    /// Call this before asking about the rows that were added.
    pub async fn index(&mut self, budget: &RequestBudget) -> Result<()> {
        for (table, keys) in std::mem::take(&mut self.unindexed) {
            if let Some(known) = self.tables.get_mut(&table) {
                known.number_max = known.number_max.max(keys.number_max());
            }
            for (series, times) in keys.runs() {
                self.keys.add(series, times);
            }
            self.keys.charge(budget).await?;
        }
        Ok(())
    }

    pub fn has_written_to(&self, table: TableId) -> bool {
        self.tables.get(&table).is_some_and(|known| known.number_max.is_some())
    }

    /// Whether a stored row with the key of `row` would be one of this load.
    pub fn has_written(&self, table: TableId, keys: &BatchKeys, row: usize) -> bool {
        self.tables.get(&table).is_some_and(|known| self.is_own(known, keys, row))
    }

    /// The rows that may replace a stored one.
    pub fn candidates(&self, table: TableId, keys: &BatchKeys) -> Vec<usize> {
        let Some(known) = self.tables.get(&table) else { return (0..keys.len()).collect() };
        let (newest, mut rows) = (known.newest.of_all(), Vec::new());
        for (row, &ticks) in keys.times().iter().enumerate() {
            if ticks <= newest
                && (ticks <= known.newest_before || self.is_own(known, keys, row))
                && ticks <= known.newest.of_series(keys.series(row))
            {
                rows.push(row);
            }
        }
        rows
    }

    fn is_own(&self, table: &Table, keys: &BatchKeys, row: usize) -> bool {
        let (ticks, number, _) = keys.key(row);
        Some(number) <= table.number_max
            && ((self.keys.is_full() && ticks > table.newest_before)
                || self.keys.contains(keys.series(row), ticks))
    }
}
