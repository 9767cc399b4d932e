//! Scans: which tables, then the store's rows of them.

use std::sync::Arc;

use arrow_array::types::Int32Type;
use arrow_array::{Array, ArrayRef, DictionaryArray, Int32Array, RecordBatch, StringArray};
use arrow_schema::{DataType, Field, Schema};
use datafusion::physical_plan::SendableRecordBatchStream;
use futures::TryStreamExt;
use model::{Code, ColumnId, Error, Result, TableUid};
use query::memory::QueryMemory;
use query::source::{
    ScanColumn, ScanOrder, ScanRequest, Summary, SummedScan, TableChunks, TableListRequest, TimeRange,
    VnodeSource,
};

use crate::candidates::{Candidates, Directory};
use crate::propose::DeletePlan;
use crate::state::VnodeState;
use crate::store::{LastRows, ScanPlan, Selection, StoreSnapshot, TableDirectory};
use crate::vnode::Vnode;

impl VnodeSource for Vnode {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let (snapshot, plan, _) = self.plan_scan(request, false)?;
        Ok(snapshot.scan(plan))
    }

    fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        let (snapshot, plan, last) = self.plan_scan(request, summary.latest.is_some())?;
        Ok(snapshot.scan_summed(plan, summary, last))
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        let (stable, filter) = (request.stable, request.filter.as_ref());
        Candidates::prepare(&self.state, stable, filter);
        let candidates = {
            let state = self.state.read();
            Candidates::of(Directory::new(&self.state, &state, stable), &state, stable, filter)?
        };
        Ok(Box::new(candidates.passing(request.filter)))
    }
}

impl Vnode {
    /// With what the last cache holds, where the `latest` rows are wanted and it is of use.
    fn plan_scan(
        &self,
        request: ScanRequest,
        latest: bool,
    ) -> Result<(StoreSnapshot, ScanPlan, Option<LastRows>)> {
        Candidates::prepare(&self.state, request.relation, request.table_filter.as_ref());
        // Rows and tables of one moment; conditions on tags are evaluated when writers may go on.
        let (snapshot, schema, tables, directory, last) = {
            let state = self.state.read();
            if request.as_of.is_some_and(|wanted| wanted != state.applied()) {
                return Err(Error::not_supported("reading as of an earlier version"));
            }
            let schema = state.current_schema(request.relation).ok_or_else(|| gone(request.relation))?;
            let directory = Directory::new(&self.state, &state, request.relation);
            let mut tables = select(&state, &request, &directory)?;
            let last = if latest {
                self.last_rows(&state, request.relation, &directory, &mut tables)?
            } else {
                None
            };
            (state.store.snapshot(), Arc::clone(schema), tables, directory, last)
        };
        let needs_labels = request.columns.iter().any(|column| !matches!(column, ScanColumn::Column(_)));
        let directory = needs_labels.then(|| Arc::new(directory) as Arc<dyn TableDirectory>);
        let tables = match tables {
            Tables::All => Selection::All(directory),
            Tables::One(table) => Selection::listed(vec![table], directory),
            Tables::Candidates(candidates) => {
                Selection::listed(candidates.passing_uids(request.table_filter)?, directory)
            }
        };
        let plan = ScanPlan {
            owner: request.relation,
            schema,
            tables,
            columns: request.columns,
            output: request.schema,
            time: self.kept(request.time),
            filters: request.row_filters,
            order: request.order,
            limit: request.limit,
            memory: request.memory,
        };
        Ok((snapshot, plan, last))
    }

    /// What the last cache holds of an owner's tables, and has missing ones loaded. Where all are read and some are missing,
    /// `tables` names them from now on.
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
            self.last_loader.want(owner);
            if matches!(tables, Tables::All) {
                // To name all tables for the sake of a few costs more than these save.
                if last.len() < count / 2 {
                    return Ok(None);
                }
                *tables = Tables::Candidates(Candidates::of(directory.clone(), state, owner, None)?);
            }
        }
        Ok((!last.is_empty()).then_some(last))
    }

    /// What of a time range KEEP still shows.
    pub(crate) fn kept(&self, time: TimeRange) -> TimeRange {
        let first = self.first_kept();
        time.intersect(TimeRange { first, last_inclusive: i64::MAX })
    }

    /// First tick that KEEP still shows.
    pub(crate) fn first_kept(&self) -> i64 {
        let options = &self.database().options;
        options.precision.ticks_from_ns(self.clock.now_ns()).saturating_sub(options.keep_ticks())
    }

    /// Rows of a DELETE that are there, and from when to when.
    pub(crate) async fn count_rows(&self, plan: &DeletePlan, time: TimeRange) -> Result<Found> {
        let (snapshot, scan) = {
            let state = self.state.read();
            let Some(schema) = state.current_schema(plan.owner) else { return Ok(Found::default()) };
            let ts = schema
                .columns
                .first()
                .map(|column| column.data_type.arrow(self.database().options.precision));
            let field = Field::new("ts", ts.unwrap_or(DataType::Null), true);
            let tables = match &plan.tables {
                None => Selection::All(None),
                Some(uids) => {
                    let found = uids.iter().copied().filter(|uid| state.tables.exists(*uid));
                    Selection::listed(found.collect(), None)
                }
            };
            let scan = ScanPlan {
                owner: plan.owner,
                schema: Arc::clone(schema),
                tables,
                columns: vec![ScanColumn::Column(ColumnId::TIMESTAMP)],
                output: Arc::new(Schema::new(vec![field])),
                time: self.kept(time),
                filters: Vec::new(),
                order: ScanOrder::Any,
                limit: None,
                memory: QueryMemory::default(),
            };
            (state.store.snapshot(), scan)
        };
        let mut batches = snapshot.scan(scan);
        let mut found = Found::default();
        while let Some(batch) = batches.try_next().await.map_err(of_datafusion)? {
            found.add(&batch);
        }
        Ok(found)
    }
}

/// Rows that a DELETE will take.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Found {
    pub(crate) rows: u64,
    pub(crate) range: Option<TimeRange>,
}

impl Found {
    fn add(&mut self, batch: &RecordBatch) {
        let Some(ticks) = batch.columns().first().and_then(crate::propose::ticks) else { return };
        self.rows += ticks.len() as u64;
        for tick in ticks {
            let range = self.range.get_or_insert(TimeRange { first: *tick, last_inclusive: *tick });
            range.first = range.first.min(*tick);
            range.last_inclusive = range.last_inclusive.max(*tick);
        }
    }
}

pub(crate) fn of_datafusion(e: datafusion::error::DataFusionError) -> Error {
    if let datafusion::error::DataFusionError::External(inner) = &e
        && let Some(ours) = inner.downcast_ref::<Error>()
    {
        return ours.clone();
    }
    Error::internal(&e).caused_by(e)
}

/// Tables of a scan.
enum Tables {
    /// All children of the super table.
    All,
    /// A child or normal table.
    One(TableUid),
    /// Those of them that pass the request's filter.
    Candidates(Candidates),
}

fn select(state: &VnodeState, request: &ScanRequest, directory: &Directory) -> Result<Tables> {
    let (owner, filter) = (request.relation, request.table_filter.as_ref());
    if let Some(child) = request.child {
        state.tables.owner(child).filter(|found| *found == owner).ok_or_else(|| gone(child))?;
    }
    let single = request.child.or_else(|| state.tables.exists(owner).then_some(owner));
    match (single, filter) {
        (Some(table), None) => Ok(Tables::One(table)),
        (Some(table), Some(_)) => {
            Candidates::single(directory.clone(), state, table, owner).map(Tables::Candidates)
        }
        (None, None) => Ok(Tables::All),
        (None, Some(_)) => Candidates::of(directory.clone(), state, owner, filter).map(Tables::Candidates),
    }
}

/// A table that the plan still knew.
fn gone(table: TableUid) -> Error {
    Error::with(Code::TableNotExist, format_args!("uid={table}, dropped in the meantime"))
}

/// Names as text, or as a dictionary where the schema says so.
pub(crate) fn names<'a>(names: impl Iterator<Item = &'a str>, data_type: &DataType) -> Result<ArrayRef> {
    let values: ArrayRef = Arc::new(StringArray::from_iter_values(names));
    if !matches!(data_type, DataType::Dictionary(..)) {
        return Ok(values);
    }
    let keys: Int32Array = (0_i32..).take(values.len()).collect();
    let dictionary = DictionaryArray::<Int32Type>::try_new(keys, values);
    Ok(Arc::new(dictionary.map_err(|e| Error::internal("names of tables").caused_by(e))?))
}
