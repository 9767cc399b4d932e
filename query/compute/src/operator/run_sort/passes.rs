//! Sorts a large scan in passes, each of which reads only the tables of the next few keys.
//!
//! The keys are functions of tags and names, so the list of tables gives their order. No pass has to hold the rows of
//! another, and only a key that alone exceeds query memory is spilled.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use arrow::row::{RowConverter, SortField};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::sorting::{Order, Sorting};
use crate::error::Invariant as _;
use crate::function::Compiled;
use crate::memory::QueryMemory;
use crate::operator::cooperative::YieldExec;
use crate::operator::node::Batches;
use crate::operator::scan::VnodeScan;
use crate::source::SelectedTable;
use crate::tree::Tree as _;

type Expr = Arc<dyn PhysicalExpr>;

/// A pass aims at this many bytes, or at this part of a small memory budget.
const PASS_BYTES: usize = 16 << 20;
const PASS_BUDGET_PART: usize = 8;
/// A pass has at most this many times the tables of the previous one, which may have had few rows.
const GROWTH_MAX: usize = 4;
/// More tables take too long to list and order.
const TABLES_MAX: u64 = 1 << 18;

/// A sort in passes.
pub(super) struct Passes {
    order: Order,
    input: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    /// The scan of `input`, frozen, so that a changed tag cannot move a table to another pass.
    scan: VnodeScan,
    /// The names of the tables that no pass has read, by key.
    groups: VecDeque<Vec<String>>,
    /// The next pass takes keys until it has this many tables.
    tables: usize,
}

impl Passes {
    /// `None` unless `input` only filters and projects a scan of several local tables.
    pub(super) fn of(
        order: &Order,
        input: &Arc<dyn ExecutionPlan>,
        context: &Arc<TaskContext>,
    ) -> DfResult<Option<Self>> {
        let (mut keys, mut fields) = (Vec::new(), Vec::new());
        for key in order.keys() {
            fields.push(SortField::new_with_options(key.expr.data_type(&input.schema())?, key.options));
            keys.push(key.expr);
        }
        let Some((scan, keys)) = traced(input, keys)? else { return Ok(None) };
        if !scan.listable_tables().is_some_and(|tables| (2..=TABLES_MAX).contains(&tables)) {
            return Ok(None);
        }
        let Some(scan) = scan.frozen(context)? else { return Ok(None) };
        // A key may fail for a table that has no rows, so the rows decide.
        let Ok(groups) = grouped(&scan, &scan.tables()?, &keys, fields) else { return Ok(None) };
        let (order, input, context) = (order.clone(), Arc::clone(input), Arc::clone(context));
        Ok(Some(Self { order, input, context, scan, groups, tables: 1 }))
    }

    /// All rows in order. Each pass starts when the rows of the previous one have been taken.
    pub(super) fn sorted(self) -> Batches {
        let passes = stream::try_unfold(self, |mut passes| async move {
            let rows = passes.next_pass().await?;
            Ok::<_, DataFusionError>(rows.map(|rows| (rows, passes)))
        });
        passes.try_flatten().boxed()
    }

    async fn next_pass(&mut self) -> DfResult<Option<Batches>> {
        let Some(mut names) = self.groups.pop_front() else { return Ok(None) };
        while names.len() < self.tables
            && let Some(more) = self.groups.pop_front()
        {
            names.extend(more);
        }
        let aim_bytes = PASS_BYTES.min(QueryMemory::of(&self.context).budget_bytes() / PASS_BUDGET_PART);
        let mut sorting = Sorting::start(&self.order, self.input_of(&names)?, Arc::clone(&self.context))?;
        let fitting = match sorting.fill(usize::MAX).await? {
            Some(bytes) => names.len().saturating_mul(aim_bytes) / bytes.max(1),
            None => names.len() / GROWTH_MAX,
        };
        self.tables = fitting.min(names.len() * GROWTH_MAX);
        sorting.finish().await.map(Some)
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

/// The names of `tables` by key, in the sort order that `fields` give. `keys` are over the columns of `scan`.
fn grouped(
    scan: &VnodeScan,
    tables: &[SelectedTable],
    keys: &[Expr],
    fields: Vec<SortField>,
) -> DfResult<VecDeque<Vec<String>>> {
    let read: Vec<usize> = keys.iter().flat_map(collect_columns).map(|column| column.index()).collect();
    let labels = scan.labels(tables, &read)?;
    let columns = keys.iter().map(|key| key.evaluate(&labels)?.into_array(tables.len()));
    let rows = RowConverter::new(fields)?.convert_columns(&columns.collect::<DfResult<Vec<_>>>()?)?;
    let mut groups = BTreeMap::<&[u8], Vec<String>>::new();
    for (table, key) in tables.iter().zip(&rows) {
        groups.entry(key.data()).or_default().push(table.name.to_string());
    }
    Ok(groups.into_values().collect())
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
