//! Builds [`Tables`] from the entries of a checkpoint.

use super::{Named, TableEntry, Tables};

/// Each insert into a large name index misses the CPU's cache. In a batch, those waits overlap.
const BATCH_NAMES: usize = if cfg!(test) { 4 } else { 1_024 };

/// Tables whose newest names are not indexed yet.
pub(crate) struct TablesLoader {
    tables: Tables,
    pending: Vec<Named>,
}

impl TablesLoader {
    /// Sizes the name index for `count` tables, if the memory is available.
    pub(crate) fn new(count: usize) -> Self {
        let mut tables = Tables::default();
        let _ = tables.by_name.try_reserve(count, |named| named.hash);
        Self { tables, pending: Vec::new() }
    }

    pub(crate) fn put(&mut self, entry: TableEntry) {
        self.pending.extend(self.tables.put_unnamed(entry));
        if self.pending.len() >= BATCH_NAMES {
            self.tables.index_names(self.pending.drain(..));
        }
    }

    pub(crate) fn finish(mut self) -> Tables {
        self.tables.index_names(self.pending);
        self.tables
    }
}
