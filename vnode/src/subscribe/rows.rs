//! Builds the input of a topic's expressions from the rows of a write.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_array::types::Int32Type;
use arrow_array::{
    Array, ArrayRef, DictionaryArray, Int32Array, RecordBatch, RecordBatchOptions, StringArray,
    new_null_array,
};
use arrow_schema::{DataType, SchemaRef};
use arrow_select::take::take;
use model::{ColumnId, Error, Result, TableUid, Value, Version, invariant};
use query::source::ScanColumn;
use query::topic::CompiledTopic;
use store::conversion::convert;
use store::{RowBlock, value_array};

use crate::arrays::names;
use crate::state::{TableAt, VnodeState};

/// A table of a write as it was at the write's version.
#[derive(Clone, Debug)]
pub(super) struct RunTable {
    pub(super) name: Arc<str>,
    /// The super table, or the table itself.
    pub(super) owner: TableUid,
    tags: Arc<[Value]>,
    /// The ids of `tags`. `None` for a normal table.
    tag_ids: Option<Arc<[ColumnId]>>,
}

impl RunTable {
    fn tag(&self, id: ColumnId) -> Option<&Value> {
        let at = self.tag_ids.as_ref()?.iter().position(|known| *known == id)?;
        self.tags.get(at)
    }
}

/// The tables as they were at `version`; `None` for one that the vnode has forgotten, whose rows are then skipped.
pub(super) fn tables_at(state: &VnodeState, version: Version, uids: &[TableUid]) -> Vec<Option<RunTable>> {
    let mut known = BTreeMap::new();
    let find = |uid: &TableUid| {
        let TableAt { name, stable, tags, .. } = state.tables.at(*uid, version)?;
        let tag_ids = stable.and_then(|stable| {
            let ids =
                || Some(Arc::<[_]>::from_iter(state.tags_at(stable, tags.schema)?.iter().map(|tag| tag.id)));
            known.entry((stable, tags.schema)).or_insert_with(ids).clone()
        });
        Some(RunTable { name, owner: stable.unwrap_or(*uid), tags: tags.values, tag_ids })
    };
    uids.iter().map(find).collect()
}

/// Like [`tables_at`], but also `None` for tables that have since been dropped. As in a query, their rows are not
/// visible.
pub(super) fn live_tables_at(
    state: &VnodeState,
    version: Version,
    uids: &[TableUid],
) -> Vec<Option<RunTable>> {
    let is_live = |uid: &TableUid| state.tables.exists(*uid);
    let tables = tables_at(state, version, uids).into_iter().zip(uids);
    tables.map(|(table, uid)| table.filter(|_| is_live(uid))).collect()
}

/// One row for each table, with the tags and names that a filter needs.
pub(super) fn label_batch(
    tables: &[&RunTable],
    columns: &[ScanColumn],
    schema: &SchemaRef,
) -> Result<RecordBatch> {
    let columns = columns.iter().zip(schema.fields()).map(|(column, field)| match column {
        ScanColumn::Tag(id) => Ok(value_array(field.data_type(), tables.iter().map(|table| table.tag(*id)))),
        ScanColumn::Tbname => names(tables.iter().map(|table| &*table.name), field.data_type()),
        ScanColumn::Column(_) => Ok(new_null_array(field.data_type(), tables.len())),
    });
    batch(schema, columns.collect::<Result<_>>()?, tables.len())
}

fn batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)
        .map_err(|e| Error::internal("cannot build the rows of a topic").caused_by(e))
}

/// The input of a query topic: the block's columns, and the tags and name of each row's table. Columns that the write
/// omitted are NULL.
pub(super) fn query_input(
    topic: &CompiledTopic,
    block: &RowBlock,
    tables: &[Option<RunTable>],
    reads: impl Fn(TableUid) -> bool,
) -> Result<RecordBatch> {
    invariant::ensure(tables.len() == block.runs.len(), "each run has a table")?;
    input_of(topic, block, &SelectedRuns::new(block, tables, reads))
}

/// Whether a topic reads the tags or the names of tables.
pub(super) fn reads_labels(topic: &CompiledTopic) -> bool {
    topic.required().iter().any(|column| !matches!(column, ScanColumn::Column(_)))
}

/// Like [`query_input`] for all rows of the block, without looking up their tables. The topic must not
/// [read labels](reads_labels).
pub(super) fn unlabeled_input(topic: &CompiledTopic, block: &RowBlock) -> Result<RecordBatch> {
    let rows = block.runs.last().map_or(0, |run| usize::try_from(run.end).unwrap_or(usize::MAX));
    input_of(topic, block, &SelectedRuns { tables: Vec::new(), ranges: Vec::new(), rows, is_all: true })
}

fn input_of(topic: &CompiledTopic, block: &RowBlock, selected: &SelectedRuns<'_>) -> Result<RecordBatch> {
    let schema = topic.input_schema();
    let columns = topic.required().iter().zip(schema.fields()).map(|(column, field)| match column {
        ScanColumn::Column(id) => selected.column(block, *id, field.data_type()),
        ScanColumn::Tag(id) => {
            let values = value_array(field.data_type(), selected.tables.iter().map(|table| table.tag(*id)));
            take(&values, &selected.keys(), None)
                .map_err(|e| Error::internal("cannot build the tag columns of a topic").caused_by(e))
        }
        ScanColumn::Tbname => selected.names(field.data_type()),
    });
    batch(&schema, columns.collect::<Result<_>>()?, selected.rows)
}

/// Concatenates ranges of rows, each given as a start and a length.
pub(super) fn concat_ranges(values: &ArrayRef, ranges: &[(usize, usize)]) -> Result<ArrayRef> {
    if let [(start, len)] = ranges {
        return Ok(values.slice(*start, *len));
    }
    let slices: Vec<_> = ranges.iter().map(|(start, len)| values.slice(*start, *len)).collect();
    let slices: Vec<&dyn Array> = slices.iter().map(AsRef::as_ref).collect();
    arrow_select::concat::concat(&slices)
        .map_err(|e| Error::internal("cannot build the rows of a topic").caused_by(e))
}

/// The runs of a block that are read.
struct SelectedRuns<'a> {
    tables: Vec<&'a RunTable>,
    /// Start and length of each run in the block.
    ranges: Vec<(usize, usize)>,
    rows: usize,
    is_all: bool,
}

impl<'a> SelectedRuns<'a> {
    fn new(block: &RowBlock, tables: &'a [Option<RunTable>], reads: impl Fn(TableUid) -> bool) -> Self {
        let mut selected = Self { tables: Vec::new(), ranges: Vec::new(), rows: 0, is_all: true };
        let mut start = 0;
        for (run, table) in block.runs.iter().zip(tables) {
            let end = usize::try_from(run.end).unwrap_or(usize::MAX);
            match table {
                Some(table) if reads(run.table) => {
                    let len = end.saturating_sub(start);
                    selected.tables.push(table);
                    selected.ranges.push((start, len));
                    selected.rows += len;
                }
                _ => selected.is_all = false,
            }
            start = end;
        }
        selected
    }

    fn column(&self, block: &RowBlock, id: ColumnId, data_type: &DataType) -> Result<ArrayRef> {
        let found = block.columns.iter().find(|(found, _)| *found == id).map(|(_, values)| values);
        let Some(values) = found else { return Ok(new_null_array(data_type, self.rows)) };
        let values = if self.is_all { Arc::clone(values) } else { concat_ranges(values, &self.ranges)? };
        // The topic has an older type than the rows only if the column has been dropped, and then it may read as NULL.
        convert(&values, data_type)
    }

    /// For each row, the index of its table.
    fn keys(&self) -> Int32Array {
        let runs = (0_i32..).zip(&self.ranges);
        runs.flat_map(|(number, (_, len))| std::iter::repeat_n(number, *len)).collect()
    }

    fn names(&self, data_type: &DataType) -> Result<ArrayRef> {
        let values: ArrayRef =
            Arc::new(StringArray::from_iter_values(self.tables.iter().map(|table| &*table.name)));
        let fault = |e| Error::internal("cannot build the tbname column of a topic").caused_by(e);
        if matches!(data_type, DataType::Dictionary(..)) {
            let dictionary = DictionaryArray::<Int32Type>::try_new(self.keys(), values);
            return Ok(Arc::new(dictionary.map_err(fault)?));
        }
        take(&values, &self.keys(), None).map_err(fault)
    }
}
