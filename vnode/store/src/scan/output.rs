//! Turns the data columns of a scan into its output batches, by adding the names and tags of their tables.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use arrow_schema::{DataType, Schema, SchemaRef};
use model::invariant::Invariant as _;
use model::{Error, Precision, Result, TableUid};
use query::source::ScanColumn;

use super::dictionary::conform;
use super::plan::{BATCH_BYTES, BATCH_ROWS, ScanPlan};
use super::tag_columns::{RowTables, TableValues};
use crate::rows::{FoundTables, MergedBatch, Projection, Run, Selection};

/// The most tables whose names and tags are loaded at once. A file or memtable may have a million.
const TABLES_MAX: usize = 2 * BATCH_ROWS;
/// The most bytes that their tags may have, by their declared types.
const TAGS_BYTES_MAX: usize = 4 * BATCH_BYTES;
/// Tables are loaded ahead once 1/n as many were needed, so that a scan that ends early does not pay for it.
const PRELOAD_DIVISOR: usize = 8;

/// Where an output column comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// An index into the projection.
    Column(usize),
    /// An index into the tags.
    Tag(usize),
    Tbname,
    Null,
}

/// Builds the output batches of one scan.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) schema: SchemaRef,
    origins: Vec<Origin>,
    /// For each leading column of the projection that batches carry, whether it is output as a dictionary.
    dictionaries: Vec<bool>,
    /// Indexes of the tags that are read.
    tags: Vec<usize>,
    needs_tables: bool,
    /// The tables that were loaded last, and their uids in ascending order.
    loaded: (Arc<Tables>, Vec<TableUid>),
    expected: Expected,
}

/// The tables of the current file that were not loaded ahead yet.
#[derive(Debug)]
struct Expected {
    /// In ascending order.
    tables: VecDeque<TableUid>,
    /// The most tables to load ahead.
    tables_max: usize,
    lookups: usize,
}

/// The names and tags of some tables, which are identified by their position.
#[derive(Debug, Default)]
pub(super) struct Tables {
    /// Indexed by output column; `None` for data columns.
    columns: Vec<Option<TableValues>>,
    /// Bytes of each table's tags; `None` if the table is hidden.
    widths: Vec<Option<usize>>,
}

/// Rows whose tables are loaded.
#[derive(Debug)]
pub(super) struct TableBatch {
    pub(super) rows: MergedBatch,
    tables: Arc<Tables>,
    /// The position in `tables` and the end row of each run. `None` if the last column has each row's position.
    runs: Option<Vec<(usize, usize)>>,
}

impl Output {
    /// Adds the data columns that `plan` outputs to `projection`. Batches carry all columns that it then has.
    pub(super) fn new(plan: &ScanPlan, precision: Precision, projection: &mut Projection) -> Self {
        let origin = |column: &ScanColumn| match column {
            ScanColumn::Tbname => Origin::Tbname,
            ScanColumn::Tag(id) => {
                plan.schema.tags.iter().position(|tag| tag.id == *id).map_or(Origin::Null, Origin::Tag)
            }
            ScanColumn::Column(id) => match plan.schema.column_by_id(*id) {
                Some((_, def)) => Origin::Column(projection.add(*id, def.data_type.arrow(precision))),
                None => Origin::Null,
            },
        };
        let origins: Vec<Origin> = plan.columns.iter().map(origin).collect();
        let (mut dictionaries, mut tags) = (vec![false; projection.columns.len()], Vec::new());
        for (origin, field) in origins.iter().zip(plan.output.fields()) {
            match (origin, field.data_type()) {
                (Origin::Column(at), DataType::Dictionary(..)) => {
                    dictionaries.get_mut(*at).into_iter().for_each(|keeps| *keeps = true);
                }
                (Origin::Tag(at), _) => tags.push(*at),
                _ => {}
            }
        }
        let declared = tags.iter().filter_map(|at| plan.schema.tags.get(*at));
        let declared: usize = declared.map(|tag| tag.data_type.row_bytes() as usize).sum();
        let declared = declared.min(model::limits::TAG_BYTES_MAX);
        let reads_tables = !tags.is_empty() || origins.contains(&Origin::Tbname);
        let tables_max = TABLES_MAX.min(TAGS_BYTES_MAX / declared.max(1));
        Self {
            schema: Arc::clone(&plan.output),
            origins,
            dictionaries,
            tags,
            needs_tables: reads_tables || matches!(plan.tables, Selection::All(Some(_))),
            loaded: Default::default(),
            expected: Expected { tables: VecDeque::new(), tables_max, lookups: 0 },
        }
    }

    /// The number of leading columns of the projection that batches carry. Only filters read the others.
    pub(super) fn data_columns(&self) -> usize {
        self.dictionaries.len()
    }

    /// Whether the column at this index of the projection is output as a dictionary.
    pub(super) fn keeps_dictionary(&self, at: usize) -> bool {
        self.dictionaries.get(at) == Some(&true)
    }

    /// Whether batches must say which table each row belongs to.
    pub(super) fn needs_tables(&self) -> bool {
        self.needs_tables
    }

    fn needs_names(&self) -> bool {
        self.origins.contains(&Origin::Tbname)
    }

    /// The output schema with all columns nullable.
    pub(super) fn nullable_schema(&self) -> SchemaRef {
        let fields = self.schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// Announces the tables of the next rows. Loading many at once lets their batches share the dictionaries of the
    /// tags, and may serve later files too.
    pub(super) fn expect(&mut self, tables: impl ExactSizeIterator<Item = TableUid>) {
        self.expected.tables.clear();
        if self.needs_tables {
            self.expected.tables.extend(tables);
        }
    }

    /// Looks up the table of each run, and drops the rows of tables that are not in the directory.
    pub(super) fn resolve(&mut self, mut rows: MergedBatch, selection: &Selection) -> Result<TableBatch> {
        if !self.needs_tables {
            return Ok(TableBatch { rows, tables: Arc::clone(&self.loaded.0), runs: Some(Vec::new()) });
        }
        let mut runs = self.positions(&rows.runs);
        if runs.is_none() {
            let mut uids: Vec<TableUid> = rows.runs.iter().map(|run| run.table).collect();
            self.expected.add_to(&mut uids);
            // The stable sort merges two sorted halves in linear time.
            uids.sort();
            uids.dedup();
            self.loaded = (self.tables(&selection.lookup(&uids, &self.tags, self.needs_names())?)?, uids);
            runs = self.positions(&rows.runs);
        }
        let (tables, uids) = &self.loaded;
        if runs.iter().flatten().any(|(at, _)| tables.width(*at).is_none()) {
            rows =
                rows.retain(|table| uids.binary_search(&table).is_ok_and(|at| tables.width(at).is_some()))?;
            runs = self.positions(&rows.runs);
        }
        let runs = runs.invariant("the tables of a batch are loaded")?;
        Ok(TableBatch { rows, tables: Arc::clone(tables), runs: Some(runs) })
    }

    /// The position among the loaded tables and the end row of each run; `None` if a table is not loaded.
    fn positions(&self, runs: &[Run]) -> Option<Vec<(usize, usize)>> {
        let (uids, mut next) = (&self.loaded.1, 0);
        let mut positions = Vec::with_capacity(runs.len());
        for run in runs {
            let at = if uids.get(next) == Some(&run.table) {
                next
            } else {
                uids.binary_search(&run.table).ok()?
            };
            next = at + 1;
            positions.push((at, run.end));
        }
        Some(positions)
    }

    /// Loads the tables of a memtable by their numbers. Returns `None` if one is hidden, or if the values would take
    /// more memory than the rows.
    pub(super) fn numbered_tables(
        &self,
        numbers: &[Option<TableUid>],
        selection: &Selection,
    ) -> Result<Option<Arc<Tables>>> {
        if !self.needs_tables {
            return Ok(Some(Arc::default()));
        }
        if numbers.iter().flatten().count() > TABLES_MAX {
            return Ok(None);
        }
        let found = selection.lookup(numbers, &self.tags, self.needs_names())?;
        let widths =
            found.widths().iter().zip(found.names()?).map(|(tags, name)| Some(name.len().max((*tags)?)));
        let is_narrow = |width: usize| width <= BATCH_BYTES / BATCH_ROWS;
        let all_fit =
            numbers.iter().zip(widths).all(|(uid, width)| uid.is_none() || width.is_some_and(is_narrow));
        all_fit.then(|| self.tables(&found)).transpose()
    }

    fn tables(&self, found: &FoundTables) -> Result<Arc<Tables>> {
        let mut columns = Vec::with_capacity(self.origins.len());
        for (origin, field) in self.origins.iter().zip(self.schema.fields()) {
            columns.push(match origin {
                Origin::Tag(at) => {
                    let tag = found.tag(*at).invariant("each output tag is looked up")?;
                    Some(TableValues::tags(tag, field.data_type())?)
                }
                Origin::Tbname => Some(TableValues::names(found)?),
                Origin::Column(_) | Origin::Null => None,
            });
        }
        Ok(Arc::new(Tables { columns, widths: found.widths().to_vec() }))
    }

    /// Builds a batch of `schema`, which is the output schema or [its nullable form](Self::nullable_schema).
    pub(super) fn batch(&self, schema: &SchemaRef, batch: &TableBatch) -> Result<RecordBatch> {
        let TableBatch { rows, tables, runs } = batch;
        let row_tables = match runs {
            Some(runs) => Some(RowTables::Runs(runs)),
            None => rows.columns.last().and_then(|numbers| numbers.as_primitive_opt()).map(RowTables::Rows),
        };
        let column = |(at, (origin, data_type)): (usize, (&Origin, &DataType))| -> Result<ArrayRef> {
            match origin {
                Origin::Column(at) => {
                    conform(rows.columns.get(*at).invariant("a batch has each output column")?, data_type)
                }
                Origin::Tag(_) | Origin::Tbname => {
                    let values = tables.columns.get(at).and_then(Option::as_ref);
                    let (values, row_tables) =
                        values.zip(row_tables).invariant("the tables of a batch are loaded")?;
                    values.expand(row_tables, data_type)
                }
                Origin::Null => Ok(new_null_array(data_type, rows.rows)),
            }
        };
        let types = schema.fields().iter().map(|field| field.data_type());
        let columns = self.origins.iter().zip(types).enumerate().map(column).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options);
        batch.map_err(|e| Error::internal("scan batch does not match the output schema").caused_by(e))
    }
}

impl Expected {
    /// Adds the tables that are worth loading ahead to `uids`, which are those of a batch.
    fn add_to(&mut self, uids: &mut Vec<TableUid>) {
        self.lookups += uids.len();
        let (all, count) = (self.tables.len(), self.tables.len().min(self.tables_max));
        let [first, last] =
            [uids.first(), uids.last()].map(|uid| self.tables.partition_point(|table| Some(table) < uid));
        // After a selective filter, one batch may span more tables than can be loaded.
        let is_sparse = count < all && last.saturating_sub(first) > uids.len() * PRELOAD_DIVISOR;
        if !is_sparse && self.lookups.saturating_mul(PRELOAD_DIVISOR) >= count {
            let start = first.min(all - count);
            uids.extend(self.tables.drain(..start + count).skip(start));
        }
    }
}

impl Tables {
    fn width(&self, at: usize) -> Option<usize> {
        self.widths.get(at).copied().flatten()
    }
}

impl TableBatch {
    /// Rows whose last column has the position of each row's table in `tables`, if any table column is output.
    pub(super) fn numbered(rows: MergedBatch, tables: Arc<Tables>) -> Self {
        Self { rows, tables, runs: None }
    }

    /// Keeps the first rows, whose tags expand to at most `bytes`, and returns the others. At least one row stays.
    pub(super) fn split_off(&mut self, mut bytes: usize) -> Option<Self> {
        let runs = self.runs.as_mut()?;
        let mut start = 0;
        let (at, cut) = runs.iter().enumerate().find_map(|(at, (table, end))| {
            let width = self.tables.width(*table).unwrap_or_default();
            let Some(left) = bytes.checked_sub(width.saturating_mul(end - start)) else {
                return Some((at, (start + bytes / width).max(1)));
            };
            (bytes, start) = (left, *end);
            None
        })?;
        let rows = self.rows.rows - cut;
        if rows == 0 {
            return None;
        }
        let rest = runs.iter().skip(at).filter(|(_, end)| *end > cut).map(|(table, end)| (*table, end - cut));
        let rest = Some(rest.collect());
        runs.truncate(if cut == start { at } else { at + 1 });
        runs.last_mut().into_iter().for_each(|(_, end)| *end = cut);
        let columns = self.rows.columns.iter().map(|column| column.slice(cut, rows)).collect();
        self.rows.columns.iter_mut().for_each(|column| *column = column.slice(0, cut));
        (self.rows.rows, self.rows.runs) = (cut, Vec::new());
        let rows = MergedBatch { columns, runs: Vec::new(), rows };
        Some(Self { rows, tables: Arc::clone(&self.tables), runs: rest })
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::Int64Array;
    use arrow_array::types::Int64Type;

    use super::*;

    #[test]
    fn the_tables_of_a_large_file_are_loaded_ahead_in_parts() {
        let mut expected = Expected { tables: (0..250).map(TableUid).collect(), tables_max: 80, lookups: 0 };
        let mut ahead = |batch: &[u64]| {
            let mut uids: Vec<TableUid> = batch.iter().copied().map(TableUid).collect();
            expected.add_to(&mut uids);
            let added = &uids[batch.len()..];
            added.first().map(|first| (first.0, added.len()))
        };
        assert_eq!(ahead(&[0, 1, 2, 3, 4]), None);
        assert_eq!(ahead(&[5, 6, 7, 8, 9]), Some((5, 80)));
        assert_eq!(ahead(&[84, 85]), Some((85, 80)));
        assert_eq!(ahead(&[170, 200]), None);
        assert_eq!(ahead(&[240, 241]), Some((170, 80)));
        assert_eq!(ahead(&[3]), None);
    }

    #[test]
    fn wide_tags_split_a_batch() {
        let widths = [100, 5_000, 5];
        let tables = Arc::new(Tables { columns: Vec::new(), widths: widths.map(Some).to_vec() });
        let columns: Vec<ArrayRef> = vec![Arc::new(Int64Array::from_iter_values(0..300))];
        let rows = MergedBatch { columns, runs: Vec::new(), rows: 300 };
        let mut batch = TableBatch { rows, tables, runs: Some(vec![(0, 10), (1, 12), (2, 300)]) };
        assert!(batch.split_off(20_000).is_none());
        let (mut next, mut sizes, mut found) = (Some(batch), Vec::new(), Vec::new());
        while let Some(mut part) = next {
            next = part.split_off(500);
            let mut tables = Vec::new();
            part.runs.iter().flatten().for_each(|(table, end)| tables.resize(*end, *table));
            assert_eq!((tables.len(), part.rows.columns[0].len()), (part.rows.rows, part.rows.rows));
            sizes.push(part.rows.rows);
            found.extend(
                part.rows.columns[0].as_primitive::<Int64Type>().values().iter().copied().zip(tables),
            );
        }
        assert_eq!(sizes, [5, 5, 1, 1, 100, 100, 88]);
        assert!(
            found.into_iter().eq((0..300).map(|row| (row, usize::from(row >= 10) + usize::from(row >= 12))))
        );
    }
}
