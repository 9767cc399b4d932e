//! Finds the children of a super table that match a filter.
//!
//! The state is locked for a few thousand tables at a time, which bounds the delay for writers. The result is still
//! consistent, because tables keep their history.

use std::sync::Arc;

use arrow_array::{ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow_schema::{ArrowError, SchemaRef};
use arrow_select::filter::filter_record_batch;
use model::invariant::{self, Invariant as _};
use model::{ColumnId, Error, Result, SchemaVersion, TableUid, Version};
use parking_lot::RwLock;
use query::source::{ScanColumn, SelectedTable, TableBatches, TableFilter, TableUids, TagCondition};
use store::{FoundTables, TableDirectory, value_array};

use crate::arrays::{evaluate_predicate, names};
use crate::propose::no_stable;
use crate::state::{Matching, VnodeState, Zone};

/// Tables read per acquisition of the state lock.
pub(super) const TABLES_PER_LOCK: usize = 4_096;
/// A lookup of at least this many tables of a zone makes it keep their tags.
const KEYED_TABLES_MIN: usize = if cfg!(test) { 2 } else { 256 };

/// Looks up tables as of one version.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    state: Arc<RwLock<VnodeState>>,
    version: Version,
    stable: TableUid,
    /// Schema version of the super table.
    schema: SchemaVersion,
}

impl Directory {
    /// A directory as of the applied version. `current` is the locked content of `state`.
    pub(crate) fn new(state: &Arc<RwLock<VnodeState>>, current: &VnodeState, stable: TableUid) -> Self {
        let schema =
            current.current_schema(stable).map_or_else(SchemaVersion::default, |schema| schema.version);
        Self { state: Arc::clone(state), version: current.applied(), stable, schema }
    }

    fn tables(&self, uids: &[TableUid]) -> Result<Vec<SelectedTable>> {
        let state = self.state.read();
        let tables: Vec<_> =
            uids.iter().filter_map(|uid| state.table_at(*uid, self.version, self.schema)).collect();
        state.tables.check()?;
        Ok(tables)
    }

    /// Takes the leading `uids` that are in one zone and have no history, or else the first. Adds them to `found` if the
    /// zone has their tags at `places`, and otherwise returns them.
    fn push_from_zone<'a>(
        &self,
        state: &VnodeState,
        uids: &mut &'a [Option<TableUid>],
        places: &[usize],
        found: &mut FoundTables,
    ) -> Result<&'a [Option<TableUid>]> {
        let (all, tables) = (*uids, &state.tables);
        let zone = all.first().and_then(|uid| tables.zone_with(self.stable, (*uid)?));
        let unchanged = all.iter().map_while(|uid| uid.filter(|uid| !tables.has_history(*uid)));
        let positions = zone.map(|zone| zone.positions(unchanged)).unwrap_or_default();
        let taken = uids.split_off(..positions.len().max(1)).invariant("each position has a uid")?;
        let keyed = places.iter().map(|place| {
            let tags = (positions.len() >= KEYED_TABLES_MIN).then(|| tables.raw_tags());
            let (keyed, created_at) = zone?.keyed(self.schema, *place, tags)?;
            (created_at <= self.version && !positions.is_empty()).then_some(keyed)
        });
        let Some(keyed) = keyed.collect::<Option<Vec<_>>>() else { return Ok(taken) };
        found.push_keyed(&positions, &keyed)?;
        Ok(&[])
    }
}

impl TableDirectory for Directory {
    fn find(&self, uids: &[Option<TableUid>], found: &mut FoundTables) -> Result<()> {
        let places = found.keyed_places();
        found.reserve(uids.len());
        for mut chunk in uids.chunks(TABLES_PER_LOCK) {
            let state = self.state.read();
            let mut tags = state.tables.raw_tags();
            // Returns `None` if the table did not exist.
            let mut push = |uid: TableUid, found: &mut FoundTables| -> Option<Result<()>> {
                Some(if !found.has_tags() {
                    found.push(state.tables.name_at(uid, self.version)?, &[])
                } else if let Some(child) = tags.read(uid)
                    && child.schema == self.schema
                    && child.created_at <= self.version
                    && !state.tables.has_history(uid)
                {
                    found.push_encoded(child.name, |place| tags.value(place))
                } else {
                    let table = state.table_at(uid, self.version, self.schema)?;
                    found.push(&table.name, &table.tags)
                })
            };
            while !chunk.is_empty() {
                let one_by_one = match &places {
                    Some(places) => self.push_from_zone(&state, &mut chunk, places, found)?,
                    None => std::mem::take(&mut chunk),
                };
                for uid in one_by_one {
                    match uid.and_then(|uid| push(uid, found)) {
                        Some(pushed) => pushed?,
                        None => found.push_hidden(),
                    }
                }
            }
            state.tables.check()?;
        }
        Ok(())
    }
}

/// Tables that may match a filter.
pub(crate) struct Candidates {
    directory: Directory,
    tables: Tables,
    /// Tag ids in schema order.
    tags: Vec<ColumnId>,
}

enum Tables {
    /// An explicit list, in uid order.
    Named(Vec<TableUid>),
    /// Zones of the tag index, to be searched with the filter's tag conditions.
    Zones(Vec<Arc<Zone>>),
}

impl Candidates {
    /// Builds the tag index for a filter zone by zone, before the scan takes the state lock.
    pub(crate) fn prepare(state: &RwLock<VnodeState>, stable: TableUid, filter: Option<&TableFilter>) {
        let conditions = conditions(filter);
        if conditions.is_empty()
            || filter.is_some_and(|filter| filter.names.is_some() || filter.within.is_some())
        {
            return;
        }
        for at in 0.. {
            // `Self::of` meets an error again, and reports it.
            if !matches!(state.read().zone(stable, at, conditions), Ok(Some(_))) {
                return;
            }
        }
    }

    /// The children of a super table, narrowed to the filter's table names and permitted tables if it has any.
    /// `directory` must be as of `state`.
    pub(crate) fn of(
        directory: Directory,
        state: &VnodeState,
        stable: TableUid,
        filter: Option<&TableFilter>,
    ) -> Result<Self> {
        let tags = tag_ids(state, stable)?;
        let tables = match (filter.and_then(|filter| filter.names.as_ref()), within(filter)) {
            (Some(names), _) => {
                let found = names.iter().filter_map(|name| state.tables.find(name));
                let mut found: Vec<_> =
                    found.filter(|table| table.stable == Some(stable)).map(|table| table.uid).collect();
                found.retain(|table| is_permitted(*table, filter));
                found.sort_unstable();
                found.dedup();
                Tables::Named(found)
            }
            // The index would evaluate the conditions for the values of all tables.
            (None, Some(within)) => {
                let mut children = state.tables.finder(stable);
                Tables::Named(within.as_slice().iter().copied().filter(|uid| children.has(*uid)).collect())
            }
            (None, None) => {
                let conditions = conditions(filter);
                let zones = (0..).map_while(|at| state.zone(stable, at, conditions).transpose());
                Tables::Zones(zones.collect::<Result<_>>()?)
            }
        };
        state.tables.check()?;
        Ok(Self { directory, tables, tags })
    }

    /// One child of the super table `owner`, or a normal table, which is its own owner.
    pub(crate) fn single(
        directory: Directory,
        state: &VnodeState,
        table: TableUid,
        owner: TableUid,
        filter: Option<&TableFilter>,
    ) -> Result<Self> {
        let tags = if table == owner { Vec::new() } else { tag_ids(state, owner)? };
        let tables = Tables::Named(Vec::from_iter(is_permitted(table, filter).then_some(table)));
        Ok(Self { directory, tables, tags })
    }

    /// The order of the tags of each table.
    pub(super) fn tag_ids(&self) -> &[ColumnId] {
        &self.tags
    }

    /// The version of the schema that has those tags.
    pub(super) const fn schema_version(&self) -> SchemaVersion {
        self.directory.schema
    }

    /// Yields the matching tables in chunks, in uid order. `filter` must be the one that the candidates were built
    /// with.
    pub(crate) fn passing(
        self,
        filter: Option<TableFilter>,
    ) -> impl Iterator<Item = Result<Vec<SelectedTable>>> + Send {
        let Matching { tables, is_exact } = self.matching(filter.as_ref());
        let filter = filter.filter(|_| !is_exact);
        (0..tables.len()).step_by(TABLES_PER_LOCK).map(move |start| -> Result<Vec<SelectedTable>> {
            let chunk = tables.get(start..tables.len().min(start + TABLES_PER_LOCK));
            let tables = self.directory.tables(chunk.invariant("a chunk lies within the tables")?)?;
            match &filter {
                Some(filter) => passing(tables, filter, &self.tags),
                None => Ok(tables),
            }
        })
    }

    /// Like [`Self::passing`], but decodes only `columns`. `None` if the filter's predicate has to be evaluated.
    pub(crate) fn batches(
        self,
        filter: Option<&TableFilter>,
        columns: &[ScanColumn],
        schema: &SchemaRef,
    ) -> Option<TableBatches> {
        let Matching { tables, is_exact } = self.matching(filter);
        if !is_exact {
            return None;
        }
        let (columns, schema) = (columns.to_vec(), Arc::clone(schema));
        Some(Box::new((0..tables.len()).step_by(TABLES_PER_LOCK).map(move |start| {
            let uids = tables.iter().skip(start).take(TABLES_PER_LOCK).copied().map(Some);
            self.batch(&uids.collect::<Vec<_>>(), &columns, &schema)
        })))
    }

    fn batch(
        &self,
        uids: &[Option<TableUid>],
        columns: &[ScanColumn],
        schema: &SchemaRef,
    ) -> Result<RecordBatch> {
        let place = |column: &ScanColumn| self.tags.iter().position(|tag| *column == ScanColumn::Tag(*tag));
        let failed =
            |e: ArrowError| Error::internal("cannot build the columns of a list of tables").caused_by(e);
        let places: Vec<usize> = columns.iter().filter_map(place).collect();
        let mut found = FoundTables::new(&places).with_names(columns.contains(&ScanColumn::Tbname));
        self.directory.find(uids, &mut found)?;
        let mut arrays: Vec<ArrayRef> = Vec::with_capacity(columns.len());
        for (column, field) in columns.iter().zip(schema.fields()) {
            arrays.push(match place(column).and_then(|place| found.tag(place)) {
                Some(tag) => tag.repeated_values(field.data_type())?,
                None if *column == ScanColumn::Tbname => {
                    names(found.names()?.into_iter(), field.data_type())?
                }
                None => new_null_array(field.data_type(), uids.len()),
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(uids.len()));
        let batch =
            RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options).map_err(failed)?;
        if found.widths().iter().all(Option::is_some) {
            return Ok(batch);
        }
        let exists = BooleanArray::from(found.widths().iter().map(Option::is_some).collect::<Vec<_>>());
        filter_record_batch(&batch, &exists).map_err(failed)
    }

    /// Like [`Self::passing`], but returns only uids.
    pub(crate) fn matching_uids(self, filter: Option<TableFilter>) -> Result<Vec<TableUid>> {
        let Matching { tables, is_exact } = self.matching(filter.as_ref());
        if is_exact {
            return Ok(tables);
        }
        let mut uids = Vec::new();
        for chunk in self.passing(filter) {
            uids.extend(chunk?.iter().map(|table| table.uid));
        }
        Ok(uids)
    }

    /// Like [`Self::matching_uids`], with `passes` in place of the filter's predicate.
    pub(super) fn deciding_with(
        self,
        filter: &TableFilter,
        passes: &dyn Fn(&SelectedTable) -> bool,
    ) -> Result<Vec<TableUid>> {
        let Matching { tables, is_exact } = self.matching(Some(filter));
        if is_exact && filter.tags_suffice {
            return Ok(tables);
        }
        let mut uids = Vec::new();
        for chunk in tables.chunks(TABLES_PER_LOCK) {
            uids.extend(
                self.directory.tables(chunk)?.iter().filter(|table| passes(table)).map(|table| table.uid),
            );
        }
        Ok(uids)
    }

    /// Applies the tag index. Unless the result is exact, the predicate must still be evaluated.
    fn matching(&self, filter: Option<&TableFilter>) -> Matching {
        let mut matching = Matching { tables: Vec::new(), is_exact: filter.is_none_or(|f| f.tags_suffice) };
        match &self.tables {
            Tables::Named(uids) => {
                Matching { tables: uids.clone(), is_exact: filter.is_none_or(|f| f.predicate.is_none()) }
            }
            Tables::Zones(zones) => {
                for zone in zones {
                    let Matching { tables, is_exact } = zone.matching(conditions(filter));
                    matching.tables.extend(tables);
                    matching.is_exact &= is_exact;
                }
                matching
            }
        }
    }
}

/// Those of `tables` for which the predicate of `filter` is true.
fn passing(
    tables: Vec<SelectedTable>,
    filter: &TableFilter,
    tags: &[ColumnId],
) -> Result<Vec<SelectedTable>> {
    let Some(predicate) = &filter.predicate else { return Ok(tables) };
    let batch = tag_batch(&tables, filter, tags)?;
    let mask = evaluate_predicate(predicate.as_ref(), &batch).map_err(query::from_datafusion)?;
    invariant::ensure(mask.len() == tables.len(), "a filter has a result for each table")?;
    let passing = tables.into_iter().zip(mask.iter()).filter(|(_, passes)| *passes == Some(true));
    Ok(passing.map(|(table, _)| table).collect())
}

fn tag_ids(state: &VnodeState, stable: TableUid) -> Result<Vec<ColumnId>> {
    let stable = state.stables.get(stable).ok_or_else(|| no_stable(stable))?;
    Ok(stable.schema.tags.iter().map(|tag| tag.id).collect())
}

fn within(filter: Option<&TableFilter>) -> Option<&TableUids> {
    filter?.within.as_ref()
}

fn is_permitted(table: TableUid, filter: Option<&TableFilter>) -> bool {
    within(filter).is_none_or(|tables| tables.contains(table))
}

fn conditions(filter: Option<&TableFilter>) -> &[TagCondition] {
    filter.map(|filter| filter.tags.as_slice()).unwrap_or_default()
}

fn tag_batch(tables: &[SelectedTable], filter: &TableFilter, tag_ids: &[ColumnId]) -> Result<RecordBatch> {
    let mut columns: Vec<ArrayRef> = Vec::with_capacity(filter.columns.len());
    for (column, field) in filter.columns.iter().zip(filter.schema.fields()) {
        columns.push(match column {
            ScanColumn::Tbname => names(tables.iter().map(|table| &*table.name), field.data_type())?,
            ScanColumn::Tag(id) => {
                let at = tag_ids.iter().position(|tag| tag == id);
                value_array(field.data_type(), tables.iter().map(|table| table.tags.get(at?)))
            }
            ScanColumn::Column(_) => return Err(Error::internal("table filter refers to a data column")),
        });
    }
    let options = RecordBatchOptions::new().with_row_count(Some(tables.len()));
    RecordBatch::try_new_with_options(Arc::clone(&filter.schema), columns, &options)
        .map_err(|e| Error::internal("cannot build the tag columns for a table filter").caused_by(e))
}
