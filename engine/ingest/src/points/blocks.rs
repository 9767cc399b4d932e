//! Turns a chunk into write blocks: one for each vgroup, super table and set of fields.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::buffer::Buffer;
use hashbrown::{HashMap, HashTable};
use model::{Code, ColumnId, DataType, Error, Precision, Result, StableInfo, VgroupId};
use proto::write::{TableName, TableRun, WriteBlock};

use super::cache::Target;
use super::changed_tags::NewTable;
use super::chunk::{Chunk, ChunkContext, GENERATED_TICK, Series, SeriesTable, UncachedSeries};
use super::measurement::Measurement;
use super::point::PointError;
use super::rejections::Rejections;
use super::replaced::Replaced;
use super::rows::{Cells, Row, RowValues, fixed_array};
use super::series::name_taken;

/// The least distance between generated timestamps, so that programs that read microseconds can tell them apart.
const GENERATED_STEP_NS: i64 = 1_000;

/// What a chunk writes.
#[derive(Debug)]
pub struct ChunkPlan {
    /// One for each vgroup that gets rows.
    pub parts: Vec<VgroupPart>,
    /// The points that are not written.
    pub rejections: Rejections,
    /// The values of written points that later points in the same tick replace.
    pub replaced: Replaced,
    /// The tables that get rows with generated timestamps, and how many.
    pub generated: Vec<(String, usize)>,
    /// The numbers of the points to decode again once the parts are written. One of them has a tag that its table is created
    /// without, and can set it only then. The later points of that table wait too, so that they stay in order.
    pub deferred: Vec<usize>,
    /// The named tables that the parts create.
    pub new_tables: Vec<NewTable>,
}

/// The rows of a chunk for one vgroup.
#[derive(Debug, Default)]
pub struct VgroupPart {
    /// The vgroup.
    pub vgroup: VgroupId,
    /// Two rows have the same table and timestamp only if one could not hold their values.
    pub blocks: Vec<WriteBlock>,
    /// The ascending indexes of the blocks whose timestamps are only proposals, which the vgroup's leader makes unique.
    pub generated: Vec<usize>,
    /// The numbers of the points, in no order.
    pub points: Vec<usize>,
}

impl Chunk {
    /// Builds the blocks, once no schema needs a change and the tables are looked up.
    ///
    /// # Errors
    /// Only internal ones.
    pub fn into_plan(mut self) -> Result<ChunkPlan> {
        if self.is_changed() {
            return Err(Error::internal("the points need a schema change"));
        }
        let (mut deferred, new_tables) = (Vec::new(), self.new_tables());
        let tables = self.assign_tables(&mut deferred);
        self.reject_expired(&tables);
        // A stable sort, so that later points win. It takes linear time if each table has one row.
        self.rows.sort_by_key(|row| (row.owner, row.tick));
        let database = &self.context.database;
        let mut parts: Vec<_> =
            database.vgroups.iter().map(|&vgroup| VgroupPart { vgroup, ..VgroupPart::default() }).collect();
        // By vgroup, round and layout. The rows of round 0 have their final timestamps.
        let mut blocks: HashMap<(usize, u32, usize), BlockRows> =
            HashMap::with_capacity(self.measurements.len());
        let (mut generated, mut replaced) = (Vec::new(), Replaced::default());
        for rows in self.rows.chunk_by(|a, b| (a.owner, a.tick) == (b.owner, b.tick)) {
            let [earlier @ .., last] = rows else { continue };
            let Table { measurement, target } = &tables[last.owner];
            parts[target.vgroup_index].points.extend(rows.iter().map(|row| row.point));
            if last.tick == GENERATED_TICK {
                add_generated(&self.context, &self.received_ticks, target, rows, &mut blocks);
                generated.push((target.table.name.clone(), rows.len()));
                continue;
            }
            if !earlier.is_empty() {
                let needed = &self.measurements[*measurement].needed;
                replaced.add(rows, &self.remainders, &self.cells, needed, database.options.precision);
            }
            let mut push = |values: RowValues| {
                blocks.entry((target.vgroup_index, 0, values.layout)).or_default().push(
                    &target.table,
                    last.tick,
                    values,
                );
            };
            if earlier.iter().all(|row| row.values.layout == last.values.layout) {
                push(last.values);
            } else {
                let schema = &self.measurements[*measurement].needed.schema().columns;
                self.cells.merge(rows, *measurement, schema).into_iter().for_each(push);
            }
        }
        let cells = &self.cells;
        let blocks = blocks.into_iter().map(|((slot, round, layout), rows)| {
            ((slot, round, cells.layout(layout).measurement, layout), rows)
        });
        for ((slot, round, measurement, layout), rows) in BTreeMap::from_iter(blocks) {
            let stable = stable_of(&self.measurements[measurement])?;
            let part = &mut parts[slot];
            part.generated.extend((round > 0).then_some(part.blocks.len()));
            part.blocks.push(rows.finish(stable, cells, layout, database.options.precision)?);
        }
        parts.retain(|part| !part.blocks.is_empty());
        Ok(ChunkPlan { parts, rejections: self.rejections, replaced, generated, deferred, new_tables })
    }

    fn new_tables(&self) -> Vec<NewTable> {
        let (mut names, mut tables) = (BTreeSet::new(), Vec::new());
        for Series { measurement, table } in &self.series {
            if let SeriesTable::Uncached(series) = table
                && let Some(name) = series.search.new_name()
                && let Some(stable) = self.measurements[*measurement].needed.stored()
                && names.insert(name)
            {
                let (stable, tags) = (Arc::clone(stable), series.tags.clone());
                tables.push(NewTable { name: name.to_owned(), stable, tags, offset: series.offset });
            }
        }
        tables
    }

    /// Makes each row refer to its table instead of its series, and rejects the rows that have none. Rows that must wait
    /// for their table move to `deferred`.
    fn assign_tables(&mut self, deferred: &mut Vec<usize>) -> Vec<Table> {
        let mut tables = Tables { list: Vec::new(), by_name: HashTable::with_capacity(self.series.len()) };
        let assign = |Series { measurement: index, table }| {
            let measurement = &self.measurements[index];
            let target = match table {
                SeriesTable::Cached(target) => Ok(target),
                SeriesTable::Uncached(series) => new_target(&self.context, measurement, *series),
            };
            let table = target.and_then(|target| tables.assign(Table { measurement: index, target }));
            table.map_err(|error| Box::new((error, index)))
        };
        let assigned: Vec<_> = self.series.drain(..).map(assign).collect();
        let mut waiting = BTreeSet::<usize>::new();
        self.rows.retain_mut(|row| match &assigned[row.owner] {
            Ok(Assigned { table, adds_tag }) if *adds_tag || waiting.contains(table) => {
                waiting.insert(*table);
                deferred.push(row.point);
                false
            }
            Ok(Assigned { table, .. }) => {
                row.owner = *table;
                true
            }
            Err(refusal) => {
                let (error, measurement) = &**refusal;
                let table = self.measurements[*measurement].needed.name();
                self.rejections.push(PointError::new(error.clone(), row.offset).in_table(table));
                false
            }
        });
        tables.list
    }

    /// Rejects the rows that are past the KEEP of the table that they were assigned.
    fn reject_expired(&mut self, tables: &[Table]) {
        let (options, now_ns) = (&self.context.database.options, self.context.now_ns);
        if !options.has_shorter_keeps() {
            return;
        }
        self.rows.retain(|row| {
            let given = (row.tick != GENERATED_TICK).then_some(row.tick);
            let Some(tick) = given.or_else(|| self.received_ticks.get(&row.point).copied()) else {
                return true;
            };
            let Table { measurement, target } = &tables[row.owner];
            let needed = &self.measurements[*measurement].needed;
            let (stable, policy) = (
                needed.stored().map(|stable| stable.uid),
                self.context.policy_in(&self.measurements[*measurement]),
            );
            let Err(error) = options.check_table_tick(stable, &target.table.name, Some(policy), tick, now_ns)
            else {
                return true;
            };
            self.rejections.push(PointError::new(error, row.offset).in_table(needed.name()));
            false
        });
    }
}

/// Proposes rising timestamps for the rows of one table. The leader assigns them block by block, so a change of columns
/// starts a later round, which keeps the rows in order. A row in `received_ticks` proposes that tick instead.
fn add_generated(
    context: &ChunkContext,
    received_ticks: &BTreeMap<usize, i64>,
    target: &Target,
    rows: &[Row],
    blocks: &mut HashMap<(usize, u32, usize), BlockRows>,
) {
    let precision = context.database.options.precision;
    let (mut tick, step) =
        (precision.ticks_from_ns(context.now_ns), precision.ticks_from_ns(GENERATED_STEP_NS).max(1));
    for (round, run) in (1..).zip(rows.chunk_by(|a, b| a.values.layout == b.values.layout)) {
        for Row { values, point, .. } in run {
            blocks.entry((target.vgroup_index, round, values.layout)).or_default().push(
                &target.table,
                received_ticks.get(point).copied().unwrap_or(tick),
                *values,
            );
            tick = tick.saturating_add(step);
        }
    }
}

fn stable_of(measurement: &Measurement) -> Result<&Arc<StableInfo>> {
    measurement.needed.stored().ok_or_else(|| Error::internal("the measurement has no super table"))
}

/// The target of an uncached series. It is cached if the table exists, so series that occur only once are not.
fn new_target(
    context: &ChunkContext,
    measurement: &Measurement,
    series: UncachedSeries,
) -> Result<Arc<Target>> {
    let stable = stable_of(measurement)?;
    let table = series.search.finish()?;
    if !table.exists && (context.stable)(&table.name).is_some_and(|found| found.info.name == table.name) {
        return Err(
            Error::with(Code::TableExists, &table.name).hint("a super table has this name: choose another")
        );
    }
    let name = if table.exists {
        TableName::new(table.name, None)
    } else {
        let tags = series.tags.into_iter().map(|(position, value)| (stable.schema.tags[position].id, value));
        let (ids, values) = tags.unzip();
        TableName::with_tags(table.name, ids, values)
    };
    let target = context.cache.target(&context.database, stable, series.folded_from, name, series.digest)?;
    if table.exists && table.is_exclusive {
        context.cache.insert(series.key, Arc::clone(&target));
    }
    Ok(target)
}

struct Table {
    measurement: usize,
    target: Arc<Target>,
}

/// Distinct tables in order of appearance. Several series texts can name one table, such as by another tag order.
struct Tables {
    list: Vec<Table>,
    by_name: HashTable<usize>,
}

/// The table of a series.
struct Assigned {
    /// An index into [`Tables::list`].
    table: usize,
    /// Whether an earlier series creates the table without one of this series' tags.
    adds_tag: bool,
}

impl Tables {
    fn assign(&mut self, table: Table) -> Result<Assigned> {
        let Self { list, by_name } = self;
        let name = &table.target.table.name;
        let entry = by_name.entry(
            table.target.name_hash,
            |&index| list[index].target.table.name == *name,
            |&index| list[index].target.name_hash,
        );
        let index = *entry.or_insert(list.len()).get();
        let adds_tag = match list.get(index) {
            Some(first) if first.measurement != table.measurement => return Err(name_taken(name)),
            Some(first) => match (&first.target.table.tag_ids, &table.target.table.tag_ids) {
                (Some(created), Some(given)) => given.iter().any(|id| !created.contains(id)),
                _ => false,
            },
            None => {
                list.push(table);
                false
            }
        };
        Ok(Assigned { table: index, adds_tag })
    }
}

#[derive(Default)]
struct BlockRows {
    ticks: Vec<i64>,
    values: Vec<RowValues>,
    runs: Vec<TableRun>,
}

impl BlockRows {
    fn push(&mut self, table: &Arc<TableName>, tick: i64, values: RowValues) {
        self.ticks.push(tick);
        self.values.push(values);
        let end = self.runs.last().map_or(0, |run| run.end) + 1;
        match self.runs.last_mut() {
            Some(run) if Arc::ptr_eq(&run.table, table) => run.end = end,
            _ => self.runs.push(TableRun { table: Arc::clone(table), end }),
        }
    }

    fn finish(
        mut self,
        stable: &StableInfo,
        cells: &Cells,
        layout: usize,
        precision: Precision,
    ) -> Result<WriteBlock> {
        self.ticks.shrink_to_fit();
        let ticks = fixed_array(DataType::Timestamp, precision, Buffer::from_vec(self.ticks), None)?;
        let supplied = &cells.layout(layout).columns;
        let mut columns = Vec::with_capacity(1 + supplied.len());
        columns.push((ColumnId::TIMESTAMP, ticks));
        for (position, &column) in supplied.iter().enumerate() {
            let column = &stable.schema.columns[column];
            columns.push((column.id, cells.array(&self.values, position, column.data_type, precision)?));
        }
        Ok(WriteBlock { stable: Some(stable.uid), columns, runs: self.runs })
    }
}
