//! Sorts a large scan in passes, each of which reads only the tables of the next few keys.
//!
//! The keys are functions of tags and names, so the list of tables gives their order. No pass has to hold the rows of
//! another, and only a key that alone exceeds query memory is spilled.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{ArrayRef, UInt64Array};
use arrow::compute::take_record_batch;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Code, Error};

use super::sorting::{Order, Sorting};
use crate::error::{Invariant as _, to_datafusion};
use crate::function::Compiled;
use crate::memory::QueryMemory;
use crate::operator::cooperative::YieldExec;
use crate::operator::node::Batches;
use crate::operator::scan::VnodeScan;
use crate::source::SelectedTable;
use crate::tree::Tree as _;

type Expr = Arc<dyn PhysicalExpr>;
/// The values of all keys in Arrow's row format, whose bytes compare in the sort order.
type Key = Vec<u8>;

/// A pass aims at this many bytes, or at this part of a small memory budget.
const PASS_BYTES: usize = 16 << 20;
const PASS_BUDGET_PART: usize = 8;
/// A pass has at most this many times the tables of the previous one, which may have had few rows.
const GROWTH_MAX: usize = 4;
/// The list of tables is not reserved in query memory.
const TABLES_MAX: u64 = 1 << 18;

/// The input of a sort that can be read in passes.
pub(super) struct Passes {
    order: Order,
    input: Arc<dyn ExecutionPlan>,
    /// The scan of `input`, pinned.
    scan: VnodeScan,
    /// The keys over the columns of `scan`.
    scan_keys: Vec<Expr>,
    encoder: Arc<Encoder>,
}

impl Passes {
    /// `None` unless `input` only filters and projects a scan of several local tables.
    pub(super) fn of(order: &Order, input: &Arc<dyn ExecutionPlan>) -> DfResult<Option<Self>> {
        let (mut keys, mut fields) = (Vec::new(), Vec::new());
        for key in order.keys() {
            fields.push(SortField::new_with_options(key.expr.data_type(&input.schema())?, key.options));
            keys.push(key.expr);
        }
        let Some((scan, scan_keys)) = traced(input, keys.clone())? else { return Ok(None) };
        if !scan.listable_tables().is_some_and(|tables| (2..=TABLES_MAX).contains(&tables)) {
            return Ok(None);
        }
        let scan = (1..scan.vnodes().len()).fold(scan.pinned(0), |scan, partition| scan.pinned(partition));
        let encoder = Arc::new(Encoder { keys, converter: RowConverter::new(fields)? });
        Ok(Some(Self { order: order.clone(), input: Arc::clone(input), scan, scan_keys, encoder }))
    }

    /// All rows in order. Each pass starts when the rows of the previous one have been taken.
    pub(super) fn sorted(self, context: Arc<TaskContext>) -> DfResult<Batches> {
        // This fixes the snapshots before the tables are listed, so that the list has every table with rows.
        for partition in 0..self.scan.vnodes().len() {
            drop(self.scan.execute(partition, Arc::clone(&context))?);
        }
        let tables = self.scan.tables()?;
        let Ok(groups) = self.grouped(&tables) else {
            // A key may fail for a table that has no rows, so the rows decide.
            let sorting = Sorting::start(&self.order, self.input, context)?;
            return Ok(stream::once(sorting.finish()).try_flatten().boxed());
        };
        let bytes = PASS_BYTES.min(QueryMemory::of(&context).budget_bytes() / PASS_BUDGET_PART);
        let run = Run { passes: self, context, groups, bytes, tables: 1 };
        let passes = stream::try_unfold(run, |mut run| async move {
            let rows = run.next_pass().await?;
            Ok::<_, DataFusionError>(rows.map(|rows| (rows, run)))
        });
        Ok(passes.try_flatten().boxed())
    }

    /// The keys in order, each with the names of its tables.
    fn grouped(&self, tables: &[SelectedTable]) -> DfResult<VecDeque<(Key, Vec<String>)>> {
        let read: Vec<usize> = self.scan_keys.iter().flat_map(collect_columns).map(|c| c.index()).collect();
        let keys = self.encoder.encode(&self.scan_keys, &self.scan.labels(tables, &read)?)?;
        let mut groups = BTreeMap::<Key, Vec<String>>::new();
        for (table, key) in tables.iter().zip(&keys) {
            groups.entry(key.data().to_vec()).or_default().push(table.name.to_string());
        }
        Ok(groups.into_iter().collect())
    }

    /// The input with only the tables called `names`.
    fn input_of(&self, names: &[String]) -> DfResult<Arc<dyn ExecutionPlan>> {
        let narrowed = Arc::clone(&self.input).rewrite_up(&mut |node| {
            Ok(if node.is::<VnodeScan>() {
                Transformed::yes(Arc::new(self.scan.among(names)) as Arc<dyn ExecutionPlan>)
            } else {
                Transformed::no(node)
            })
        });
        narrowed.data()
    }
}

struct Run {
    passes: Passes,
    context: Arc<TaskContext>,
    /// Those that no pass has read.
    groups: VecDeque<(Key, Vec<String>)>,
    /// The aim for the rows of a pass.
    bytes: usize,
    /// The next pass takes keys until it has this many tables.
    tables: usize,
}

impl Run {
    async fn next_pass(&mut self) -> DfResult<Option<Batches>> {
        let Some((first, mut names)) = self.groups.pop_front() else { return Ok(None) };
        let mut last = first.clone();
        while names.len() < self.tables
            && let Some((key, more)) = self.groups.pop_front()
        {
            last = key;
            names.extend(more);
        }
        let input = self.passes.input_of(&names)?;
        let mut sorting = Sorting::start(&self.passes.order, input, Arc::clone(&self.context))?;
        let fitting = match sorting.fill(usize::MAX).await? {
            Some(bytes) => names.len().saturating_mul(self.bytes) / bytes.max(1),
            None => names.len() / GROWTH_MAX,
        };
        self.tables = fitting.min(names.len() * GROWTH_MAX);
        let (encoder, keys) = (Arc::clone(&self.passes.encoder), first..=last);
        let rows = sorting.finish().await?;
        Ok(Some(rows.map(move |batch| encoder.checked(batch?, &keys)).boxed()))
    }
}

struct Encoder {
    /// Over the input of the sort.
    keys: Vec<Expr>,
    converter: RowConverter,
}

impl Encoder {
    fn encode(&self, keys: &[Expr], batch: &RecordBatch) -> DfResult<Rows> {
        let columns = keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
        Ok(self.converter.convert_columns(&columns.collect::<DfResult<Vec<ArrayRef>>>()?)?)
    }

    /// Fails unless the rows of `sorted` have `expected` keys. Tags are not part of a snapshot, so one can change after
    /// its table was listed. Its rows would then be out of order.
    fn checked(&self, sorted: RecordBatch, expected: &RangeInclusive<Key>) -> DfResult<RecordBatch> {
        let Some(last) = sorted.num_rows().checked_sub(1) else { return Ok(sorted) };
        let ends = take_record_batch(&sorted, &UInt64Array::from(vec![0, last as u64]))?;
        let keys = self.encode(&self.keys, &ends)?;
        if keys.iter().all(|key| expected.contains(&key.data().to_vec())) {
            return Ok(sorted);
        }
        let error = Error::text(Code::Conflict, "a tag was changed while the query sorted by it");
        Err(to_datafusion(error.hint("run the query again")))
    }
}

/// The scan of `plan`, and `keys` over its columns. `None` if `plan` does more than filter and project it.
fn traced(plan: &Arc<dyn ExecutionPlan>, keys: Vec<Expr>) -> DfResult<Option<(&VnodeScan, Vec<Expr>)>> {
    let plan = YieldExec::below(plan);
    if plan.fetch().is_some() {
        return Ok(None);
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let source = |column: &Column| {
            let expr = &projection.expr().get(column.index())?.expr;
            Some(Arc::clone(Compiled::source(expr).unwrap_or(expr)))
        };
        return traced(projection.input(), substituted(keys, &source)?);
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let source = |column: &Column| {
            let index = match filter.projection() {
                Some(kept) => *kept.get(column.index())?,
                None => column.index(),
            };
            Some(Arc::new(Column::new(column.name(), index)) as Expr)
        };
        return traced(filter.input(), substituted(keys, &source)?);
    }
    Ok(plan.downcast_ref::<VnodeScan>().map(|scan| (scan, keys)))
}

fn substituted(keys: Vec<Expr>, source: &dyn Fn(&Column) -> Option<Expr>) -> DfResult<Vec<Expr>> {
    let substitute = |key: Expr| {
        let key = key.rewrite_up(&mut |part| {
            let Some(column) = part.downcast_ref::<Column>() else { return Ok(Transformed::no(part)) };
            source(column).invariant("a key reads columns of its input").map(Transformed::yes)
        });
        key.data()
    };
    keys.into_iter().map(substitute).collect()
}
