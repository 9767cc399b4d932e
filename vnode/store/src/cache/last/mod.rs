//! The last cache, enabled by CACHEMODEL. It holds the last row of each table and is updated by every write, so
//! LAST and LAST_ROW need not scan memtables and files.
//!
//! A cached table is always current; queries scan the others. New tables are cached from their creation. Tables
//! that existed before the vnode was opened, or whose last row was deleted, are loaded after a cache miss. The
//! cache is limited by CACHESIZE and by a share of the server's memory. Tables that do not fit are not cached.

mod layout;
mod lookup;
mod page;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{CacheModel, DatabaseOptions, Precision, Result, TableSchema, TableUid};
use query::source::TimeRange;

use self::layout::Layout;
use crate::block::RowBlock;
use crate::budget::{Charge, Holder, MemoryBudget};
use crate::manifest::DeleteScope;

pub(crate) use lookup::CacheHits;
pub use rows::LastRows;

/// Maximum changes buffered during a load. They pin blocks that memtables may already have released.
const CHANGES_MAX: usize = 64 * 1_024;

/// The last rows of a vnode's tables.
#[derive(Debug)]
pub(crate) struct LastCache {
    precision: Precision,
    model: CacheModel,
    bytes_max: usize,
    owners: BTreeMap<TableUid, LastRows>,
    /// Total size over all owners.
    bytes: Charge,
    /// A table did not fit or could not be read. No load starts until something is removed or the options change.
    loads_suspended: bool,
    loading: Option<Loading>,
    loads: u64,
}

/// The changes to an owner since its load started.
#[derive(Debug)]
struct Loading {
    number: u64,
    owner: TableUid,
    changes: Vec<Change>,
}

#[derive(Debug)]
enum Change {
    Rows(RowBlock),
    Delete(DeleteScope, TimeRange),
    Drop(TableUid),
}

/// A request to load those `tables` that are not in `cached`.
#[derive(Debug)]
pub(crate) struct LoadRequest {
    pub(crate) number: u64,
    pub(crate) tables: Vec<TableUid>,
    pub(crate) cached: LastRows,
    pub(crate) available_bytes: usize,
    /// An empty result with the current layout.
    pub(crate) rows: LastRows,
}

impl LastCache {
    /// The cache is disabled until [`Self::set_options`] enables it.
    pub(crate) fn new(precision: Precision, budget: &Arc<MemoryBudget>) -> Self {
        Self {
            precision,
            model: CacheModel::None,
            bytes_max: 0,
            owners: BTreeMap::new(),
            bytes: budget.charge(Holder::LastCaches),
            loads_suspended: false,
            loading: None,
            loads: 0,
        }
    }

    /// Applies CACHEMODEL and CACHESIZE.
    pub(crate) fn set_options(&mut self, options: &DatabaseOptions) {
        if self.model != options.cache_model {
            (self.owners, self.loading) = (BTreeMap::new(), None);
            self.bytes.set(0);
        }
        self.model = options.cache_model;
        self.bytes_max = usize::try_from(u64::from(options.cachesize_mib) << 20).unwrap_or(usize::MAX);
        self.loads_suspended = false;
        self.shrink();
    }

    /// Free bytes under both the vnode's and the server's limit.
    fn available_bytes(&self) -> usize {
        let here = self.bytes_max.saturating_sub(self.bytes.bytes());
        here.min(self.bytes.budget().last_cache_available())
    }

    /// The numbers of cached bytes and tables.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.bytes.bytes(), self.owners.values().map(LastRows::len).sum())
    }

    /// The cached rows of an owner; `None` if the cache is disabled.
    pub(crate) fn rows(&self, owner: TableUid) -> Option<LastRows> {
        let nothing = || LastRows::new(Arc::default());
        (self.model != CacheModel::None).then(|| self.owners.get(&owner).cloned().unwrap_or_else(nothing))
    }

    fn layout(&self, schema: &TableSchema) -> Arc<Layout> {
        let keeps_values = matches!(self.model, CacheModel::LastValue | CacheModel::Both);
        Arc::new(Layout::new(schema, self.precision, keeps_values))
    }

    /// Caches a new, empty table.
    pub(crate) fn create_table(&mut self, owner: TableUid, table: TableUid, schema: &TableSchema) {
        if self.model == CacheModel::None {
            return;
        }
        let new = (!self.owners.contains_key(&owner)).then(|| LastRows::new(self.layout(schema)));
        let more = new.as_ref().map_or(0, LastRows::bytes);
        let Some(rows) = new.as_ref().or_else(|| self.owners.get(&owner)) else { return };
        if more + rows.table_bytes() > self.available_bytes() {
            self.loads_suspended = true;
            return;
        }
        if let Some(new) = new {
            self.insert(owner, new);
        }
        self.change(owner, |rows| rows.add(table));
    }

    fn insert(&mut self, owner: TableUid, rows: LastRows) {
        self.bytes.set(self.bytes.bytes() + rows.bytes());
        self.owners.insert(owner, rows);
    }

    /// Adapts to a change of the columns.
    pub(crate) fn set_schema(&mut self, owner: TableUid, schema: &TableSchema) {
        self.loading.take_if(|loading| loading.owner == owner);
        if self.owners.contains_key(&owner) {
            let layout = self.layout(schema);
            self.change(owner, |rows| rows.set_layout(layout));
        }
    }

    /// Applies a write to the tables that are cached.
    pub(crate) fn write(&mut self, block: &RowBlock) {
        self.record_change(block.owner, || Change::Rows(block.clone()));
        self.change(block.owner, |rows| rows.write(block));
    }

    pub(crate) fn delete(&mut self, owner: TableUid, scope: &DeleteScope, range: TimeRange) {
        self.record_change(owner, || Change::Delete(scope.clone(), range));
        self.change(owner, |rows| rows.delete(scope, range));
        self.loads_suspended = false;
    }

    /// Invalidates rows before `first_kept`.
    pub(crate) fn expire(&mut self, first_kept: i64) {
        let range = TimeRange { first: i64::MIN, last_inclusive: first_kept.saturating_sub(1) };
        let loading = self.loading.as_ref().map(|loading| loading.owner);
        let owners: BTreeSet<TableUid> = self.owners.keys().copied().chain(loading).collect();
        for owner in owners {
            self.delete(owner, &DeleteScope::All, range);
        }
    }

    pub(crate) fn drop_table(&mut self, owner: TableUid, table: TableUid) {
        self.record_change(owner, || Change::Drop(table));
        self.change(owner, |rows| rows.remove(table));
        self.loads_suspended = false;
    }

    pub(crate) fn drop_owner(&mut self, owner: TableUid) {
        self.loading.take_if(|loading| loading.owner == owner);
        if let Some(rows) = self.owners.remove(&owner) {
            self.bytes.set(self.bytes.bytes() - rows.bytes());
            self.loads_suspended = false;
        }
    }

    fn record_change(&mut self, owner: TableUid, change: impl FnOnce() -> Change) {
        let Some(loading) = self.loading.as_mut().filter(|loading| loading.owner == owner) else { return };
        loading.changes.push(change());
        if loading.changes.len() > CHANGES_MAX {
            self.loading = None;
        }
    }

    /// A change that fails has evicted the owner's rows, so queries scan its tables and stay correct.
    fn change(&mut self, owner: TableUid, change: impl FnOnce(&mut LastRows) -> Result<()>) {
        let Some(rows) = self.owners.get_mut(&owner) else { return };
        let before = rows.bytes();
        if let Err(error) = change(rows) {
            tracing::error!(%owner, %error, "cannot update the last cache, queries will scan instead");
        }
        self.bytes.set(self.bytes.bytes() + rows.bytes() - before);
        self.shrink();
    }

    /// Evicts tables until the cache is within its limit.
    fn shrink(&mut self) {
        while self.bytes.bytes() > self.bytes_max {
            let Some(mut last) = self.owners.last_entry() else { return };
            let before = last.get().bytes();
            let is_empty = !last.get_mut().shrink();
            self.bytes.set(self.bytes.bytes() + last.get().bytes() - before);
            if is_empty {
                self.bytes.set(self.bytes.bytes() - last.remove().bytes());
            }
            self.loads_suspended = true;
        }
    }

    /// Starts loading the uncached `tables`. Returns `None` if there are none or loads are suspended.
    pub(crate) fn begin_load(
        &mut self,
        owner: TableUid,
        schema: &TableSchema,
        tables: Vec<TableUid>,
    ) -> Option<LoadRequest> {
        let cached = if self.loads_suspended { None } else { self.rows(owner) }?;
        if cached.len() >= tables.len() {
            return None;
        }
        self.loads += 1;
        self.loading = Some(Loading { number: self.loads, owner, changes: Vec::new() });
        let available_bytes = self.available_bytes();
        Some(LoadRequest {
            number: self.loads,
            tables,
            cached,
            available_bytes,
            rows: LastRows::new(self.layout(schema)),
        })
    }

    pub(crate) fn fail_load(&mut self) {
        (self.loading, self.loads_suspended) = (None, true);
    }

    /// Lets loads start again after a failure.
    pub(crate) const fn resume_loads(&mut self) {
        self.loads_suspended = false;
    }

    /// Replays the buffered changes on the loaded rows and caches them. Does nothing if the load was invalidated.
    pub(crate) fn finish_load(&mut self, loaded: LoadedRows) {
        let LoadedRows { number, rows: mut loaded, is_partial, .. } = loaded;
        let loading = self.loading.take_if(|loading| loading.number == number);
        let Some(Loading { owner, changes, .. }) = loading else { return };
        self.loads_suspended |= is_partial;
        let replayed = changes.into_iter().try_for_each(|change| match change {
            Change::Rows(block) => loaded.write(&block),
            Change::Delete(scope, range) => loaded.delete(&scope, range),
            Change::Drop(table) => loaded.remove(table),
        });
        if let Err(error) = replayed {
            tracing::error!(%owner, %error, "cannot load the last cache, queries will scan instead");
            self.loads_suspended = true;
            return;
        }
        if self.owners.contains_key(&owner) {
            self.change(owner, |rows| rows.join(loaded));
        } else {
            self.insert(owner, loaded);
            self.shrink();
        }
    }
}

/// The result of a load, as of the time it started.
#[derive(Debug)]
pub struct LoadedRows {
    pub(crate) number: u64,
    pub(crate) rows: LastRows,
    /// Some tables did not fit.
    pub(crate) is_partial: bool,
    /// How many tables were left out because their last row may be in a remote file.
    pub remote_tables: usize,
}
