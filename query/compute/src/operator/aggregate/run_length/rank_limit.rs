//! Drops rows that cannot be among the first N of their partition, so that a ranking sorts only the others.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, UInt32Array};
use arrow::compute::{cast, take, take_arrays};
use arrow::record_batch::RecordBatch;
use arrow_schema::{SchemaRef, SortOptions};
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::dictionary_expr::{InputColumns, decoded};
use super::group_table::GroupTable;
use super::input::open_each;
use super::leaders::{Leaders, Leading};
use super::operands::{Operands, OperandsBuilder};
use super::runs::row_number;
use crate::memory::{QueryMemory, Reservation, Spillable};
use crate::operator::barrier::Barrier;
use crate::operator::node::{Batches, Operator, Running};

/// Held rows are tested again when they have doubled, and grown by this many.
const PRUNE_ROWS_MIN: usize = 16_384;

/// Keeps at least the first `rows` rows of each partition, with ties. The input needs no order.
#[derive(Clone, Debug)]
pub struct RankLimit {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The first column of ORDER BY, which is a number or a timestamp.
    pub order: usize,
    /// The direction of that column, and the place of NULL.
    pub options: SortOptions,
    /// From 1 to [`Self::ROWS_MAX`].
    pub rows: usize,
}

impl RankLimit {
    /// With a larger N, too few rows are dropped.
    pub const ROWS_MAX: usize = 10_000;
}

impl Operator for RankLimit {
    fn describe(&self) -> String {
        let Self { keys, order, options, rows } = self;
        format!("RankLimit: keys={keys:?}, order={order} {options}, rows={rows}")
    }

    /// The work is done here, so that each partition of the input has its own task.
    fn open(&self, input: &Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> DfResult<Batches> {
        open_each(input, &context, &|(batches, columns)| {
            Ok(Candidates::new(self.clone(), columns, QueryMemory::of(&context).spillable())?.of(batches))
        })
    }

    fn start(&self, _memory: Reservation) -> Box<dyn Running> {
        Box::new(Barrier)
    }

    fn may_add_nulls(&self) -> bool {
        false
    }
}

/// The rows of one input that no N others have beaten so far. When memory runs out, it emits them and starts again.
pub(super) struct Candidates {
    limit: RankLimit,
    columns: InputColumns,
    operands: Operands,
    table: GroupTable,
    leaders: Leaders,
    held: Vec<Held>,
    held_rows: usize,
    held_bytes: usize,
    /// `held_rows` after the latest pruning.
    pruned_rows: usize,
    read_rows: usize,
    memory: Spillable,
    /// Set once a full memory had most of the rows that were read.
    passes_through: bool,
}

/// Some rows of a batch, without dictionaries.
struct Held {
    columns: Vec<ArrayRef>,
    groups: Vec<usize>,
    keys: Vec<i64>,
}

impl Candidates {
    pub(super) fn new(limit: RankLimit, columns: InputColumns, memory: Spillable) -> DfResult<Self> {
        let (operands, table) = new_table(&limit.keys, &columns)?;
        Ok(Self {
            leaders: Leaders::new(limit.rows),
            limit,
            columns,
            operands,
            table,
            held: Vec::new(),
            held_rows: 0,
            held_bytes: 0,
            pruned_rows: 0,
            read_rows: 0,
            memory,
            passes_through: false,
        })
    }

    fn of(self, batches: Batches) -> Batches {
        let parts = stream::try_unfold(Some((self, batches)), |state| async move {
            let Some((mut candidates, mut batches)) = state else { return Ok::<_, DataFusionError>(None) };
            Ok(Some(match batches.try_next().await? {
                Some(batch) => (candidates.push(batch)?, Some((candidates, batches))),
                None => (candidates.finish()?, None),
            }))
        });
        parts.map_ok(|batches| stream::iter(batches.into_iter().map(Ok))).try_flatten().boxed()
    }

    /// Takes a batch that is not empty, and returns the rows that it cannot hold.
    pub(super) fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        if self.passes_through {
            return Ok(vec![batch]);
        }
        let column = decoded(batch.column(self.limit.order))?;
        let operands = self.operands.evaluate(&batch)?;
        let Leading { rows, groups, keys } =
            self.leaders.add(&column, self.limit.options, &self.table.assign(&operands)?)?;
        self.read_rows += batch.num_rows();
        if !rows.is_empty() {
            let columns = take_arrays(batch.columns(), &UInt32Array::from(rows), None)?;
            self.hold(Held {
                columns: columns.into_iter().map(plain).collect::<DfResult<_>>()?,
                groups,
                keys,
            });
        }
        if self.held_rows >= 2 * self.pruned_rows + PRUNE_ROWS_MIN {
            self.prune()?;
        }
        if self.memory.fits_partial(self.held_bytes + self.table.size() + self.leaders.size()) {
            return Ok(Vec::new());
        }
        let batches = self.finish()?;
        self.passes_through = 2 * self.pruned_rows > self.read_rows;
        (self.operands, self.table) = new_table(&self.limit.keys, &self.columns)?;
        self.leaders.clear();
        (self.held_rows, self.held_bytes, self.pruned_rows, self.read_rows) = (0, 0, 0, 0);
        self.memory.resize(0);
        Ok(batches)
    }

    /// Removes the held rows and returns those that are still admitted.
    pub(super) fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.prune()?;
        self.held.drain(..).map(|held| held.into_batch(&self.columns.planned)).collect()
    }

    fn hold(&mut self, held: Held) {
        self.held_rows += held.keys.len();
        self.held_bytes += held.columns.iter().map(|column| column.get_array_memory_size()).sum::<usize>()
            + size_of_val(held.groups.as_slice())
            + size_of_val(held.keys.as_slice());
        self.held.push(held);
    }

    fn prune(&mut self) -> DfResult<()> {
        (self.held_rows, self.held_bytes) = (0, 0);
        for held in std::mem::take(&mut self.held) {
            let rows =
                (0..held.keys.len()).filter(|row| self.leaders.admits(held.groups[*row], held.keys[*row]));
            let rows: Vec<usize> = rows.collect();
            if !rows.is_empty() {
                self.hold(held.only(&rows)?);
            }
        }
        self.pruned_rows = self.held_rows;
        Ok(())
    }
}

impl Held {
    fn only(self, rows: &[usize]) -> DfResult<Self> {
        if rows.len() == self.keys.len() {
            return Ok(self);
        }
        let indices = UInt32Array::from_iter_values(rows.iter().copied().map(row_number));
        Ok(Self {
            columns: take_arrays(&self.columns, &indices, None)?,
            groups: rows.iter().map(|row| self.groups[*row]).collect(),
            keys: rows.iter().map(|row| self.keys[*row]).collect(),
        })
    }

    fn into_batch(self, schema: &SchemaRef) -> DfResult<RecordBatch> {
        let columns =
            self.columns.iter().zip(schema.fields()).map(|(column, field)| cast(column, field.data_type()));
        Ok(RecordBatch::try_new(Arc::clone(schema), columns.collect::<Result<_, _>>()?)?)
    }
}

fn new_table(keys: &[usize], columns: &InputColumns) -> DfResult<(Operands, GroupTable)> {
    let schema = columns.planned.project(keys)?;
    let mut exprs: Vec<Arc<dyn PhysicalExpr>> = Vec::new();
    for (index, field) in keys.iter().zip(schema.fields()) {
        exprs.push(Arc::new(Column::new(field.name(), *index)));
    }
    let mut operands = OperandsBuilder::new(columns.clone());
    let table = GroupTable::of_keys(&exprs, &schema, &GroupOrdering::None, &mut operands)?;
    Ok((operands.finish(), table))
}

/// Copies the values of a dictionary, which a few rows would otherwise keep alive.
fn plain(column: ArrayRef) -> DfResult<ArrayRef> {
    match column.as_any_dictionary_opt() {
        Some(dictionary) => Ok(take(dictionary.values(), dictionary.keys(), None)?),
        None => Ok(column),
    }
}
