//! The last cache: what CACHEMODEL asks for. It holds the last row of each table and is kept up with every write, so that
//! LAST and LAST_ROW need not look for it in memtables and files.
//!
//! A table is held, and then what is said of it is true, or it is not, and a scan answers for it. New tables are held from
//! their creation on. Those that were there before the shard was opened, or that a DELETE took the last row of, come back
//! when a query misses them ([`LastLoad`]). All together take no more than CACHESIZE, and
//! those of all shards no more than their share of the server's memory: tables without room stay out.

mod layout;
mod lookup;
mod page;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{CacheModel, DatabaseOptions, Precision, TableSchema, TableUid};
use query::source::TimeRange;

use self::layout::Layout;
use crate::block::RowBlock;
use crate::store::budget::{Charge, Holder, MemoryBudget};
use crate::store::manifest::DeleteScope;

pub(crate) use lookup::CacheHits;
pub use rows::LastRows;

/// Changes that may come while rows are being loaded. They keep blocks of rows that no memtable may hold any more.
const CHANGES_MAX: usize = 64 * 1_024;

/// The last rows of a vnode's tables.
#[derive(Debug)]
pub(crate) struct LastCache {
    precision: Precision,
    model: CacheModel,
    bytes_max: usize,
    owners: BTreeMap<TableUid, LastRows>,
    /// Of all owners.
    bytes: Charge,
    /// Some table was left out, for want of room or because it cannot be read, and nothing has gone since: no load begins.
    loads_suspended: bool,
    loading: Option<Loading>,
    loads: u64,
}

/// What has happened to an owner since the load of its rows began.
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

/// Tables to be loaded, once it is known which of `tables` are missing in `held`.
#[derive(Debug)]
pub(crate) struct LoadRequest {
    pub(crate) number: u64,
    pub(crate) tables: Vec<TableUid>,
    pub(crate) cached: LastRows,
    /// Bytes that are free.
    pub(crate) available_bytes: usize,
    /// None yet, in the layout that they are to have.
    pub(crate) rows: LastRows,
}

impl LastCache {
    /// Holds nothing before it is told options.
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

    /// Takes over CACHEMODEL and CACHESIZE.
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

    /// Bytes that are free, here and for all shards together.
    fn available_bytes(&self) -> usize {
        let here = self.bytes_max.saturating_sub(self.bytes.bytes());
        here.min(self.bytes.budget().last_cache_available())
    }

    /// Bytes and tables that it holds.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.bytes.bytes(), self.owners.values().map(LastRows::len).sum())
    }

    /// What is held of an owner; `None` if there is no cache.
    pub(crate) fn rows(&self, owner: TableUid) -> Option<LastRows> {
        let nothing = || LastRows::new(Arc::default());
        (self.model != CacheModel::None).then(|| self.owners.get(&owner).cloned().unwrap_or_else(nothing))
    }

    fn layout(&self, schema: &TableSchema) -> Arc<Layout> {
        let keeps_values = matches!(self.model, CacheModel::LastValue | CacheModel::Both);
        Arc::new(Layout::new(schema, self.precision, keeps_values))
    }

    /// A table was made: it has no rows.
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

    /// Columns have come, gone or got another name.
    pub(crate) fn set_schema(&mut self, owner: TableUid, schema: &TableSchema) {
        self.loading.take_if(|loading| loading.owner == owner);
        let layout = self.layout(schema);
        self.change(owner, |rows| rows.set_layout(layout));
    }

    /// Takes in rows, whose tables may be held or not.
    pub(crate) fn write(&mut self, block: &RowBlock) {
        self.record_change(block.owner, || Change::Rows(block.clone()));
        self.change(block.owner, |rows| rows.write(block));
    }

    pub(crate) fn delete(&mut self, owner: TableUid, scope: &DeleteScope, range: TimeRange) {
        self.record_change(owner, || Change::Delete(scope.clone(), range));
        self.change(owner, |rows| rows.delete(scope, range));
        self.loads_suspended = false;
    }

    /// Rows before `first_kept` may be gone.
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

    fn change(&mut self, owner: TableUid, change: impl FnOnce(&mut LastRows)) {
        let Some(rows) = self.owners.get_mut(&owner) else { return };
        let before = rows.bytes();
        change(rows);
        self.bytes.set(self.bytes.bytes() + rows.bytes() - before);
        self.shrink();
    }

    /// Lets tables go until what is left fits.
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

    /// Begins to load those of `tables` that are not held. `None` where there is none, or no room was left the last time.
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

    /// A load has failed.
    pub(crate) fn fail_load(&mut self) {
        (self.loading, self.loads_suspended) = (None, true);
    }

    /// Holds what was loaded, with all that has happened since the load began. Nothing, if that is not known.
    pub(crate) fn finish_load(&mut self, loaded: LoadedRows) {
        let LoadedRows { number, rows: mut loaded, is_partial } = loaded;
        let Some(loading) = self.loading.take_if(|loading| loading.number == number) else { return };
        self.loads_suspended |= is_partial;
        for change in loading.changes {
            match change {
                Change::Rows(block) => loaded.write(&block),
                Change::Delete(scope, range) => loaded.delete(&scope, range),
                Change::Drop(table) => loaded.remove(table),
            }
        }
        if self.owners.contains_key(&loading.owner) {
            self.change(loading.owner, |rows| rows.join(loaded));
        } else {
            self.insert(loading.owner, loaded);
            self.shrink();
        }
    }
}

/// What was found, as of the moment that the load began.
#[derive(Debug)]
pub struct LoadedRows {
    pub(crate) number: u64,
    pub(crate) rows: LastRows,
    /// There was no room for some.
    pub(crate) is_partial: bool,
}
