//! Finds the rows of a statement whose key is taken, in a table that has neither a declared nor a hidden key.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::compute::cast;
use model::{Error, Result};

use super::hidden_key::batch_hashes;
use super::keyless::{Columns, Keyless};
use crate::engine::Engine;
use crate::load::{BatchKeys, LoadState, Newest};
use crate::session::Session;

#[derive(Default)]
pub(super) struct RepeatedKeys {
    /// The rows that are identical to one that an earlier statement or batch of the load has written.
    pub identical: u64,
    /// Whether two different rows of the load have the same key.
    pub has_different: bool,
    /// Whether a row changes one of an earlier load.
    pub has_correction: bool,
}

impl Engine {
    /// It reads the table only for rows that are not newer than all stored ones.
    pub(super) async fn repeated_keys(
        &self,
        session: &Session,
        table: &Keyless,
        load: &mut LoadState,
    ) -> Result<RepeatedKeys> {
        let may_read = self.require_read(session, &table.rows.database.name).is_ok();
        if !load.knows(table.id()) {
            load.begin(table.id(), self.newest_times_of(session, table, may_read).await?);
        }
        let has_different = table.rows.merged > 0 && has_different_rows(table)?;
        let mut found = RepeatedKeys { has_different, ..RepeatedKeys::default() };
        for batch in &table.rows.batches {
            let keys = table.keys(batch)?;
            let rows = load.candidates(table.id(), &keys);
            let is_own = |row: usize| load.has_written(table.id(), &keys, row);
            if !may_read {
                found.has_different |= rows.into_iter().any(is_own);
            } else if !rows.is_empty() {
                let mut add = |row: usize, is_identical: bool| match (is_own(row), is_identical) {
                    (true, true) => found.identical += 1,
                    (true, false) => found.has_different = true,
                    (false, true) => {}
                    (false, false) => found.has_correction = true,
                };
                self.compare_with_stored(session, table, batch, &keys, rows, &mut add).await?;
            }
        }
        Ok(found)
    }

    async fn newest_times_of(
        &self,
        session: &Session,
        table: &Keyless,
        may_read: bool,
    ) -> Result<Arc<Newest>> {
        if let Some(newest) = self.newest_times.get(table.id()) {
            return Ok(newest);
        }
        let has_key = table.rows.schema.key().is_some();
        if !may_read {
            return Ok(Arc::new(Newest::new(None, has_key)));
        }
        let newest = Arc::new(Newest::new(self.newest_time(session, table).await?, has_key));
        self.newest_times.insert(table.id(), Arc::clone(&newest));
        Ok(newest)
    }

    /// Passes on each of `rows` whose key is stored, and whether the stored row has the same values.
    async fn compare_with_stored(
        &self,
        session: &Session,
        table: &Keyless,
        batch: &Columns,
        keys: &BatchKeys,
        rows: Vec<usize>,
        on_stored: &mut (dyn FnMut(usize, bool) + Send),
    ) -> Result<()> {
        let schema = &table.rows.schema;
        let definitions =
            Vec::from_iter(batch.iter().filter_map(|(id, _)| Some(schema.column_by_id(*id)?.1)));
        let mut stored = self.stored_rows(session, table, keys, rows, &definitions).await?;
        let mut written = Vec::new();
        while let Some(found) = stored.next().await? {
            if found.pairs.is_empty() {
                continue;
            }
            if written.is_empty() {
                written = batch_hashes(schema, batch)?;
            }
            let mut columns = Vec::with_capacity(batch.len());
            for ((id, new), old) in batch.iter().zip(&found.columns) {
                columns.push((*id, cast(old, new.data_type()).map_err(Error::internal)?));
            }
            let hashes = batch_hashes(schema, &columns)?;
            for (stored_row, row) in found.pairs {
                on_stored(row, hashes.get(stored_row) == written.get(row));
            }
        }
        Ok(())
    }
}

/// Whether the statement has two different rows with the same key.
fn has_different_rows(table: &Keyless) -> Result<bool> {
    let keys = table.rows.batches.iter().map(|batch| table.keys(batch)).collect::<Result<Vec<_>>>()?;
    let mut hashes = HashMap::new();
    for (batch, keys) in table.rows.batches.iter().zip(&keys) {
        for (row, hash) in batch_hashes(&table.rows.schema, batch)?.into_iter().enumerate() {
            if hashes.insert(keys.key(row), hash).is_some_and(|earlier| earlier != hash) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
