//! Joins the batches of the probe side with a [`Table`].

use std::sync::Arc;

use arrow::array::UInt32Array;
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::take;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{Schema, SchemaRef};
use datafusion::common::{JoinType, Result as DfResult};
use datafusion::physical_plan::ExecutionPlan as _;
use datafusion::physical_plan::joins::HashJoinExec;
use futures::{StreamExt as _, stream};

use super::columns::output_columns;
use super::table::{NO_ROW, Table, encoded_type};
use crate::error::Invariant as _;
use crate::operator::aggregate::run_length::dictionary_expr::InputColumns;
use crate::operator::aggregate::run_length::local_groups::{Layout, LocalGroups, Splitter};
use crate::operator::aggregate::run_length::operands::{Operands, OperandsBuilder, Sampled};
use crate::operator::aggregate::run_length::runs::row_number;
use crate::operator::node::Batches;

/// Joins one partition.
pub(super) struct Prober {
    operands: Operands,
    keys: Sampled,
    splitter: Splitter,
    output: Arc<Output>,
}

impl Prober {
    /// `columns` are those of the probe side. Rows that are copied come in batches of at most `batch_rows`.
    pub(super) fn new(join: &HashJoinExec, columns: InputColumns, batch_rows: usize) -> DfResult<Self> {
        let build_columns = join.left().schema().fields().len();
        let sources: Vec<_> =
            output_columns(join).iter().map(|index| index.checked_sub(build_columns)).collect();
        let (planned, mut fields) = (join.schema(), Vec::new());
        for (source, field) in sources.iter().zip(planned.fields()) {
            let data_type = match source {
                Some(index) => columns.actual.field(*index).data_type().clone(),
                None => encoded_type(field.data_type()),
            };
            fields.push(field.as_ref().clone().with_data_type(data_type));
        }
        let is_outer = *join.join_type() == JoinType::Right;
        let schema = Arc::new(Schema::new(fields));
        let output = Arc::new(Output { schema, sources, is_outer, batch_rows: batch_rows.max(1) });
        let exprs: Vec<_> = join.on().iter().map(|(_, key)| Arc::clone(key)).collect();
        let mut operands = OperandsBuilder::new(columns);
        let keys = operands.keys(&exprs)?;
        Ok(Self { operands: operands.finish(), keys, splitter: Splitter::default(), output })
    }

    /// The schema of the joined batches, which have dictionaries.
    pub(super) fn schema(&self) -> SchemaRef {
        Arc::clone(&self.output.schema)
    }

    pub(super) fn probe(&mut self, table: &Arc<Table>, batch: RecordBatch) -> DfResult<Batches> {
        if batch.num_rows() == 0 {
            return Ok(stream::empty().boxed());
        }
        let rows = self.operands.evaluate(&batch)?;
        let groups = self.splitter.split(&self.keys.sources(&rows), rows.len());
        let keys = self.keys.values(&rows, groups.as_ref().map(LocalGroups::firsts))?;
        let matches = table.first_matches(&keys)?;
        if !self.output.is_outer && matches.iter().all(|first| *first == NO_ROW) {
            return Ok(stream::empty().boxed());
        }
        let has_misses = matches.contains(&NO_ROW);
        let keeps_rows = (self.output.is_outer || !has_misses)
            && matches.iter().all(|first| table.next_match(*first) == NO_ROW);
        let matches = match groups {
            Some(groups) => spread(&groups.layout, &matches),
            None => matches,
        };
        if keeps_rows {
            let build_rows = if has_misses { with_nulls(matches) } else { UInt32Array::from(matches) };
            return Ok(stream::iter([self.output.batch(table, &build_rows, &batch, None)]).boxed());
        }
        let (table, output) = (Arc::clone(table), Arc::clone(&self.output));
        Ok(stream::iter(Pairs { table, output, batch, matches, row: 0 }).boxed())
    }
}

/// Repeats the match of each group for each of its rows.
fn spread(layout: &Layout, matches: &[u32]) -> Vec<u32> {
    match layout {
        Layout::Runs(ends) => {
            let mut rows = Vec::with_capacity(ends.last().copied().unwrap_or(0));
            ends.iter().zip(matches).for_each(|(end, first)| rows.resize(*end, *first));
            rows
        }
        Layout::Scattered(groups) => groups.iter().map(|group| matches[usize::from(*group)]).collect(),
    }
}

/// `rows` with NULL in place of [`NO_ROW`].
fn with_nulls(rows: Vec<u32>) -> UInt32Array {
    let nulls = NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), |index| rows[index] != NO_ROW));
    let rows: Vec<u32> = rows.into_iter().map(|row| if row == NO_ROW { 0 } else { row }).collect();
    UInt32Array::new(rows.into(), (nulls.null_count() > 0).then_some(nulls))
}

/// The shape of the joined batches.
struct Output {
    schema: SchemaRef,
    /// The index of each column on the probe side. `None` takes the next column of the table.
    sources: Vec<Option<usize>>,
    /// Whether a row without a match is kept.
    is_outer: bool,
    batch_rows: usize,
}

impl Output {
    /// Pairs `build_rows` of `table` with `probe_rows` of `probe`, or with all its rows.
    fn batch(
        &self,
        table: &Table,
        build_rows: &UInt32Array,
        probe: &RecordBatch,
        probe_rows: Option<&UInt32Array>,
    ) -> DfResult<RecordBatch> {
        let (mut build, mut columns) = (table.columns.iter(), Vec::with_capacity(self.sources.len()));
        for source in &self.sources {
            columns.push(match (source, probe_rows) {
                (Some(index), None) => Arc::clone(probe.column(*index)),
                (Some(index), Some(rows)) => take(probe.column(*index), rows, None)?,
                (None, _) => {
                    take(build.next().invariant("a table has its output columns")?, build_rows, None)?
                }
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(build_rows.len()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?)
    }
}

/// The output for a batch of which some rows are dropped or repeated.
struct Pairs {
    table: Arc<Table>,
    output: Arc<Output>,
    batch: RecordBatch,
    /// The next match of each row.
    matches: Vec<u32>,
    /// The first row that is not finished.
    row: usize,
}

impl Iterator for Pairs {
    type Item = DfResult<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let (mut probe_rows, mut build_rows) = (Vec::<u32>::new(), Vec::<u32>::new());
        while probe_rows.len() < self.output.batch_rows {
            let Some(found) = self.matches.get_mut(self.row) else { break };
            if *found != NO_ROW || self.output.is_outer {
                probe_rows.push(row_number(self.row));
                build_rows.push(*found);
            }
            *found = self.table.next_match(*found);
            self.row += usize::from(*found == NO_ROW);
        }
        if probe_rows.is_empty() {
            return None;
        }
        let probe_rows = UInt32Array::from(probe_rows);
        Some(self.output.batch(&self.table, &with_nulls(build_rows), &self.batch, Some(&probe_rows)))
    }
}
