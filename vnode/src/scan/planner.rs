//! Resolves the tables of a scan request and takes the store snapshot to read.

use std::sync::Arc;

use arrow_array::RecordBatch;
use arrow_schema::{DataType, Field, Schema};
use datafusion::physical_plan::SendableRecordBatchStream;
use futures::TryStreamExt;
use model::invariant::Invariant as _;
use model::{Code, ColumnId, Error, Result, TableSchema, TableUid};
use query::memory::QueryMemory;
use query::source::{
    ScanColumn, ScanOrder, ScanRequest, Summary, SummedScan, TableBatches, TableChunks, TableFilter,
    TableListRequest, TimeRange,
};
use store::{LastRows, ScanPlan, Selection, StoreSnapshot, TableDirectory};

use super::planned_types::planned_schema;
use super::table_filter::{Candidates, Directory, TABLES_PER_LOCK};
use crate::background::LastCacheLoader;
use crate::propose::{DeletePlan, vgroup_split};
use crate::replica::Replica;
use crate::state::VnodeState;

/// What one vnode holds of a super table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StableSize {
    pub(super) tables: u64,
    pub(super) file_rows: u64,
    pub(super) memtable_rows: u64,
    /// Scans can read the memtables in chunks, which are ordered by table.
    pub(super) can_regroup: bool,
}

/// Plans the scans of one vnode.
#[derive(Clone)]
pub(crate) struct ScanPlanner {
    replica: Arc<Replica>,
    cache_loader: Arc<LastCacheLoader>,
}

impl ScanPlanner {
    pub(crate) fn new(replica: Arc<Replica>, cache_loader: Arc<LastCacheLoader>) -> Self {
        Self { replica, cache_loader }
    }

    /// The children of a retired vgroup have newer rows and tables. The other replicas of a sealed one can finish the split
    /// before this node's metadata shows it.
    fn check_not_retired(&self, state: &VnodeState) -> Result<()> {
        let Some(seal) = &state.split.seal else { return Ok(()) };
        let is_retired = seal.rows_released || self.replica.database().is_retired(self.replica.vgroup);
        let is_replicated = self.replica.group.status().borrow().voters.len() > 1;
        if is_retired || is_replicated { Err(vgroup_split(self.replica.vgroup)) } else { Ok(()) }
    }

    /// Lists the children of a super table that match a filter.
    pub(crate) fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        Ok(Box::new(self.candidates(request.stable, request.filter.as_ref())?.passing(request.filter)))
    }

    /// As [`Self::tables`], as the columns of `request`. `None` unless the tag index decides its filter.
    pub(crate) fn table_batches(&self, request: &ScanRequest) -> Result<Option<TableBatches>> {
        let filter = request.table_filter.as_ref();
        Ok(self.candidates(request.relation, filter)?.batches(filter, &request.columns, &request.schema))
    }

    pub(super) fn candidates(&self, stable: TableUid, filter: Option<&TableFilter>) -> Result<Candidates> {
        Candidates::prepare(&self.replica.state, stable, filter);
        let state = self.replica.state.read();
        self.check_not_retired(&state)?;
        Candidates::of(Directory::new(&self.replica.state, &state, stable), &state, stable, filter)
    }

    /// The current schema of a super table.
    pub(super) fn schema(&self, stable: TableUid) -> Option<Arc<TableSchema>> {
        self.replica.state.read().stables.get(stable).map(|stable| Arc::clone(&stable.schema))
    }

    /// The names of those of `tables` that are still known.
    pub(super) fn names(&self, tables: &[TableUid]) -> Result<Vec<String>> {
        let mut names = Vec::with_capacity(tables.len());
        for chunk in tables.chunks(TABLES_PER_LOCK) {
            let state = self.replica.state.read();
            names.extend(chunk.iter().filter_map(|uid| state.tables.name(*uid)).map(str::to_owned));
            state.tables.check()?;
        }
        Ok(names)
    }

    pub(crate) fn size(&self, stable: TableUid) -> StableSize {
        let state = self.replica.state.read();
        let (tables, snapshot) = (state.tables.child_count(stable) as u64, state.store.snapshot());
        drop(state);
        let files = snapshot.files_of(stable).iter();
        StableSize {
            tables,
            file_rows: files.map(|file| file.meta.rows).sum(),
            memtable_rows: snapshot.memtable_rows(stable),
            can_regroup: snapshot.can_regroup(stable),
        }
    }

    pub(crate) fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let (snapshot, plan, _) = self.plan_scan(request, false)?;
        Ok(snapshot.scan(plan))
    }

    pub(crate) fn scan_by_trusted_clock(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let (snapshot, plan, _) = self.plan_scan_at(request, false, self.replica.clock.expiry_now_ns())?;
        Ok(snapshot.scan(plan))
    }

    pub(crate) fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        let (snapshot, plan, last) = self.plan_scan(request, summary.latest.is_some())?;
        snapshot.scan_summed(plan, summary, last)
    }

    /// Plans a scan. If `latest` is set and the last cache can help, also returns the cached rows.
    pub(crate) fn plan_scan(
        &self,
        request: ScanRequest,
        latest: bool,
    ) -> Result<(StoreSnapshot, ScanPlan, Option<LastRows>)> {
        self.plan_scan_at(request, latest, Some(self.replica.clock.hiding_now_ns()))
    }

    /// The scan hides the rows that are past KEEP at `now_ns`.
    fn plan_scan_at(
        &self,
        request: ScanRequest,
        latest: bool,
        now_ns: Option<i64>,
    ) -> Result<(StoreSnapshot, ScanPlan, Option<LastRows>)> {
        Candidates::prepare(&self.replica.state, request.relation, request.table_filter.as_ref());
        let database = self.replica.database();
        let precision = database.options.precision;
        // Rows and tables are captured under one lock. Tag filters are evaluated after it is released.
        let (snapshot, schema, has_older_types, tables, directory, last, cut_offs) = {
            let state = self.replica.state.read();
            self.check_not_retired(&state)?;
            if request.as_of.is_some_and(|wanted| wanted != state.applied()) {
                return Err(Error::not_supported("reading as of an earlier version"));
            }
            let schema =
                state.current_schema(request.relation).ok_or_else(|| table_dropped(request.relation))?;
            let directory = Directory::new(&self.replica.state, &state, request.relation);
            let selected = select(&state, &request, &directory);
            let mut tables = state.tables.check().and(selected)?;
            let planned = planned_schema(schema, &request, precision)?;
            // The last cache has the current types.
            let last = if latest && planned.is_none() {
                self.last_rows(&state, request.relation, &directory, &mut tables)?
            } else {
                None
            };
            let cut_offs = match &request.bounds {
                Some(bounds) => state.horizon_cut_offs(bounds, request.time.first),
                None => state.cut_offs(&database.options, request.relation, request.child, now_ns),
            };
            let has_older_types = planned.is_some();
            let schema = planned.unwrap_or_else(|| Arc::clone(schema));
            (state.store.snapshot(), schema, has_older_types, tables, directory, last, cut_offs)
        };
        let needs_directory = request.columns.iter().any(|column| !matches!(column, ScanColumn::Column(_)));
        let directory = needs_directory.then(|| Arc::new(directory) as Arc<dyn TableDirectory>);
        let tables = match tables {
            Tables::All => Selection::All(directory),
            Tables::One(table) => Selection::listed(vec![table], directory),
            Tables::Candidates(candidates) => {
                Selection::listed(candidates.matching_uids(request.table_filter)?, directory)
            }
        };
        let plan = ScanPlan {
            owner: request.relation,
            schema,
            has_older_types,
            tables,
            columns: request.columns,
            output: request.schema,
            time: request.time,
            cut_offs: None,
            filters: request.row_filters,
            order: request.order,
            limit: request.limit,
            top: request.top,
            memory: request.memory,
        };
        Ok((snapshot, plan.hiding(cut_offs), last))
    }

    /// Returns the owner's cached last rows and requests a load of the missing ones. If some are missing,
    /// [`Tables::All`] is replaced by an explicit list.
    fn last_rows(
        &self,
        state: &VnodeState,
        owner: TableUid,
        directory: &Directory,
        tables: &mut Tables,
    ) -> Result<Option<LastRows>> {
        let Some(last) = state.store.last_rows(owner) else { return Ok(None) };
        let count = if state.tables.exists(owner) { 1 } else { state.tables.child_count(owner) };
        if last.len() < count {
            self.cache_loader.request(owner);
            if matches!(tables, Tables::All) {
                // With few hits, listing all tables costs more than the cache saves, unless that is a download.
                if last.len() < count / 2 && !state.store.snapshot().has_remote_files(owner) {
                    return Ok(None);
                }
                *tables = Tables::Candidates(Candidates::of(directory.clone(), state, owner, None)?);
            }
        }
        Ok((!last.is_empty()).then_some(last))
    }

    /// Counts the visible rows that a DELETE matches. The time range also includes those that KEEP hides, which would
    /// otherwise return with a longer KEEP or a corrected clock.
    pub(crate) async fn count_rows(&self, plan: &DeletePlan, time: TimeRange) -> Result<RowCount> {
        self.count(plan.owner, plan.tables.as_deref(), time, false).await
    }

    /// Counts the visible rows of `tables` that are in memory or in files without known damage.
    pub(crate) async fn count_intact_rows(
        &self,
        owner: TableUid,
        tables: &[TableUid],
        time: TimeRange,
    ) -> Result<u64> {
        Ok(self.count(owner, Some(tables), time, true).await?.rows)
    }

    async fn count(
        &self,
        owner: TableUid,
        tables: Option<&[TableUid]>,
        time: TimeRange,
        skips_damage: bool,
    ) -> Result<RowCount> {
        let (database, now_ns) = (self.replica.database(), self.replica.clock.hiding_now_ns());
        let (mut snapshot, scan, cut_offs) = {
            let state = self.replica.state.read();
            let Some(schema) = state.current_schema(owner) else { return Ok(RowCount::default()) };
            let ts = schema.columns.first().map(|column| column.data_type.arrow(database.options.precision));
            let field = Field::new("ts", ts.unwrap_or(DataType::Null), true);
            let tables = match tables {
                None => Selection::All(None),
                Some(uids) => {
                    let found = uids.iter().copied().filter(|uid| state.tables.exists(*uid));
                    Selection::listed(found.collect(), None)
                }
            };
            let scan = ScanPlan {
                owner,
                schema: Arc::clone(schema),
                has_older_types: false,
                tables,
                columns: vec![ScanColumn::Column(ColumnId::TIMESTAMP)],
                output: Arc::new(Schema::new(vec![field])),
                time,
                cut_offs: None,
                filters: Vec::new(),
                order: ScanOrder::Any,
                limit: None,
                top: None,
                memory: QueryMemory::default(),
            };
            (state.store.snapshot(), scan, state.cut_offs(&database.options, owner, None, Some(now_ns)))
        };
        if skips_damage {
            snapshot.skip_damaged_files();
        }
        let visible = scan.clone().hiding(cut_offs);
        let mut found = RowCount::of(&snapshot, scan, visible.time.first).await?;
        if visible.cut_offs.is_some() {
            found.rows = RowCount::of(&snapshot, visible, i64::MIN).await?.rows;
        }
        Ok(found)
    }
}

/// The number and time range of the rows that a DELETE matches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RowCount {
    pub(crate) rows: u64,
    pub(crate) range: Option<TimeRange>,
}

impl RowCount {
    /// Counts only the rows from `first_kept` on.
    async fn of(snapshot: &StoreSnapshot, scan: ScanPlan, first_kept: i64) -> Result<Self> {
        let (mut found, mut batches) = (Self::default(), snapshot.scan_without_blocking(scan));
        while let Some(batch) = batches.try_next().await.map_err(query::from_datafusion)? {
            found.add(&batch, first_kept)?;
        }
        Ok(found)
    }

    fn add(&mut self, batch: &RecordBatch, first_kept: i64) -> Result<()> {
        let ticks = batch.columns().first().and_then(crate::propose::ticks);
        for tick in ticks.invariant("a scan returns its columns")? {
            self.rows += u64::from(*tick >= first_kept);
            let range = self.range.get_or_insert(TimeRange { first: *tick, last_inclusive: *tick });
            range.first = range.first.min(*tick);
            range.last_inclusive = range.last_inclusive.max(*tick);
        }
        Ok(())
    }
}

/// Tables of a scan.
enum Tables {
    /// All children of the super table.
    All,
    /// A child or normal table.
    One(TableUid),
    /// The candidates that pass the request's filter.
    Candidates(Candidates),
}

fn select(state: &VnodeState, request: &ScanRequest, directory: &Directory) -> Result<Tables> {
    let (owner, filter) = (request.relation, request.table_filter.as_ref());
    if let Some(child) = request.child {
        state.tables.owner(child).filter(|found| *found == owner).ok_or_else(|| table_dropped(child))?;
    }
    let single = request.child.or_else(|| state.tables.exists(owner).then_some(owner));
    match (single, filter) {
        (Some(table), None) => Ok(Tables::One(table)),
        (Some(table), Some(_)) => {
            Candidates::single(directory.clone(), state, table, owner, filter).map(Tables::Candidates)
        }
        (None, None) => Ok(Tables::All),
        (None, Some(_)) => Candidates::of(directory.clone(), state, owner, filter).map(Tables::Candidates),
    }
}

/// The error for a table that was dropped after the query was planned.
fn table_dropped(table: TableUid) -> Error {
    Error::with(Code::TableNotExist, format_args!("uid={table} was dropped while the query was running"))
}
