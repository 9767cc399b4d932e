//! Removes the sort below an operator whose partitions are tables, and replaces a sort by tags with a cheaper one.
//!
//! A vnode can deliver its tables one by one, each in time order, and a table lives in one vnode. Reading the vnodes one
//! after the other therefore keeps the rows of every table together.

use std::any::Any;
use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use model::ColumnId;

use super::concat::ConcatExec;
use super::exec::OperatorExec;
use crate::float_order::key_operand;
use crate::operator::aggregate::RankLimit;
use crate::operator::barrier::Barrier;
use crate::operator::join::MergeJoinExec;
use crate::operator::partition::PartitionLimit;
use crate::operator::run_sort::RunSortExec;
use crate::operator::scan::VnodeScan;
use crate::operator::steps::StepsExec;
use crate::source::ScanColumn;
use crate::tree::Tree as _;

/// Must run before `EnsureRequirements`, which would add the sort.
#[derive(Debug)]
pub struct ScanInTableOrder;

impl PhysicalOptimizerRule for ScanInTableOrder {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.rewrite_up(&mut |node| {
            if let Some(exec) = node.downcast_ref::<OperatorExec>().filter(|exec| accepts_table_order(exec)) {
                let input = ConcatExec::over(in_table_order(&exec.input)?);
                let exec = OperatorExec::new(input, None, Arc::clone(&exec.operator));
                return Ok(Transformed::yes(Arc::new(exec) as Arc<dyn ExecutionPlan>));
            }
            if let Some(limit) = node.downcast_ref::<OperatorExec>().and_then(limit_of_tables) {
                return node.rewrite_children(&mut |input| {
                    let exec = OperatorExec::new(input, None, Arc::new(limit.clone()));
                    Ok(Transformed::yes(Arc::new(exec) as Arc<dyn ExecutionPlan>))
                });
            }
            if node.is::<OperatorExec>() {
                return sort_partitions_by_runs(node);
            }
            if node.is::<MergeJoinExec>() || node.is::<BoundedWindowAggExec>() {
                return sort_inputs_by_runs(node);
            }
            if node.is::<WindowAggExec>() {
                return sort_partitions_by_runs(node)?.transform_data(keep_one_partition);
            }
            if node.is::<OutputRequirementExec>() {
                return sort_result_by_runs(node);
            }
            Ok(Transformed::no(node))
        })
        .data()
    }

    fn name(&self) -> &str {
        "ScanInTableOrder"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The rows that `exec` needs, if it keeps the first ones of each table. Rows of several tables may tie, and then
/// their order of arrival decides, which a [`RankLimit`] does not keep.
fn limit_of_tables(exec: &OperatorExec) -> Option<RankLimit> {
    let PartitionLimit { keys, limit, .. } =
        (exec.operator.as_ref() as &dyn Any).downcast_ref::<PartitionLimit>()?;
    let limit = limit.as_ref()?;
    let rows = usize::try_from(limit.offset.checked_add(limit.count?)?).ok()?;
    let (partition, order) = exec.sort.as_ref()?.split_at_checked(keys.len())?;
    let time = order.first()?;
    let column = |expr: &Arc<dyn PhysicalExpr>| origin(&exec.input, expr).map(|(_, column)| column);
    let applies = (1..=RankLimit::ROWS_MAX).contains(&rows)
        && partition.iter().any(|key| column(&key.expr) == Some(ScanColumn::Tbname))
        && column(&time.expr) == Some(ScanColumn::Column(ColumnId::TIMESTAMP));
    let order = time.expr.downcast_ref::<Column>()?.index();
    applies.then(|| RankLimit { keys: keys.clone(), order, options: time.options, rows })
}

/// `plan` with its scan delivering table by table.
pub(in crate::operator) fn in_table_order(plan: &Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
    let ordered = Arc::clone(plan).rewrite_up(&mut |node| {
        Ok(match node.downcast_ref::<VnodeScan>().map(VnodeScan::in_table_order) {
            Some(scan) => Transformed::yes(Arc::new(scan) as Arc<dyn ExecutionPlan>),
            None => Transformed::no(node),
        })
    });
    ordered.data()
}

/// Puts a [`RunSortExec`] above each input of `node` that is required in the order of tags and time.
fn sort_inputs_by_runs(node: Arc<dyn ExecutionPlan>) -> DfResult<Transformed<Arc<dyn ExecutionPlan>>> {
    let (mut inputs, mut is_changed) = (Vec::new(), false);
    for (input, required) in node.children().into_iter().zip(node.required_input_ordering()) {
        let sort = required.map(|required| LexOrdering::from(required.into_single()));
        let sort = sort.filter(|sort| is_by_tags_and_time(input, sort));
        is_changed |= sort.is_some();
        inputs.push(match sort {
            Some(sort) => RunSortExec::over(in_table_order(input)?, sort),
            None => Arc::clone(input),
        });
    }
    if !is_changed {
        return Ok(Transformed::no(node));
    }
    let recompute = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    node.replace_children(inputs, recompute).map(Transformed::yes)
}

/// As [`sort_inputs_by_runs`] for a `window` or an operator, which may need no order within its partitions.
fn sort_partitions_by_runs(window: Arc<dyn ExecutionPlan>) -> DfResult<Transformed<Arc<dyn ExecutionPlan>>> {
    let sort =
        window.required_input_ordering().pop().flatten().map(|sort| LexOrdering::from(sort.into_single()));
    let is_by_tags = |sort: &LexOrdering| {
        window.children().iter().all(|input| sort.iter().all(|key| is_of_table(input, &key.expr)))
    };
    let Some(sort) = sort.filter(is_by_tags) else { return sort_inputs_by_runs(window) };
    window.rewrite_children(&mut |input| {
        Ok(Transformed::yes(RunSortExec::by_keys(in_table_order(&input)?, sort.clone())))
    })
}

/// A `WindowAggExec` with PARTITION BY stops requiring one input partition when DataFusion rebuilds it. A later step
/// may then remove the merge below it, and each vgroup would get its own results. A barrier keeps the merge.
fn keep_one_partition(node: Arc<dyn ExecutionPlan>) -> DfResult<Transformed<Arc<dyn ExecutionPlan>>> {
    let is_exposed = node.downcast_ref::<WindowAggExec>().is_some_and(|window| {
        window.window_expr().iter().any(|call| !call.partition_by().is_empty()) && !is_merged(window.input())
    });
    if !is_exposed {
        return Ok(Transformed::no(node));
    }
    node.rewrite_children(&mut |input| {
        Ok(Transformed::yes(
            Arc::new(OperatorExec::new(input, None, Arc::new(Barrier))) as Arc<dyn ExecutionPlan>
        ))
    })
}

/// Whether `plan` has one partition whatever the optimizer does.
fn is_merged(plan: &Arc<dyn ExecutionPlan>) -> bool {
    match plan.downcast_ref::<ProjectionExec>() {
        Some(projection) => is_merged(projection.input()),
        None => plan.is::<OperatorExec>() || plan.is::<RunSortExec>(),
    }
}

/// Replaces the last sort of a query if its input comes table by table from an operator. Earlier sorts are left alone,
/// because `EnsureRequirements` may remove them.
fn sort_result_by_runs(root: Arc<dyn ExecutionPlan>) -> DfResult<Transformed<Arc<dyn ExecutionPlan>>> {
    root.rewrite_children(&mut |node| {
        let Some(sort) = node.downcast_ref::<SortExec>() else { return Ok(Transformed::no(node)) };
        let is_in_runs = is_by_tags_and_time(sort.input(), sort.expr())
            && sort.input().any_node(&mut |node| Ok(node.is::<ConcatExec>()))?;
        if !is_in_runs || sort.fetch().is_some() {
            return Ok(Transformed::no(node));
        }
        Ok(Transformed::yes(RunSortExec::over(Arc::clone(sort.input()), sort.expr().clone())))
    })
}

/// Whether `plan` reads one scan, and `sort` is by some of its tags or the table name, and then by its timestamp.
fn is_by_tags_and_time(plan: &Arc<dyn ExecutionPlan>, sort: &LexOrdering) -> bool {
    let Some((time, keys)) = sort.split_last() else { return false };
    let is_time =
        origin(plan, &time.expr).is_some_and(|(_, column)| column == ScanColumn::Column(ColumnId::TIMESTAMP));
    is_time
        && !time.options.descending
        && !keys.is_empty()
        && keys.iter().all(|key| is_of_table(plan, &key.expr))
}

/// Whether `expr` is a tag or the table name, as it is or cast.
fn is_of_table(plan: &Arc<dyn ExecutionPlan>, expr: &Arc<dyn PhysicalExpr>) -> bool {
    match expr.downcast_ref::<CastExpr>() {
        Some(cast) => is_of_table(plan, cast.expr()),
        None => origin(plan, expr).is_some_and(|(_, column)| !matches!(column, ScanColumn::Column(_))),
    }
}

/// Whether the operator reads one scan, its partitions are the tables, and it needs each of them in storage order.
fn accepts_table_order(exec: &OperatorExec) -> bool {
    let Some((keys, order)) =
        exec.sort.as_ref().and_then(|sort| sort.split_at_checked(exec.operator.partition_keys()))
    else {
        return false;
    };
    let keys: Option<Vec<_>> = keys.iter().map(|key| origin(&exec.input, &key.expr)).collect();
    let keys = keys.unwrap_or_default();
    let Some((scan, _)) = keys.first() else { return false };
    let is_by_table = keys.iter().all(|(_, column)| !matches!(column, ScanColumn::Column(_)))
        && keys.iter().any(|(_, column)| *column == ScanColumn::Tbname);
    // The primary key is unique within a table, so later sort keys have no effect.
    let primary_key = [ColumnId::TIMESTAMP].into_iter().chain(scan.composite_key());
    is_by_table
        && order.iter().zip(primary_key).all(|(sort, id)| {
            let column = origin(&exec.input, &sort.expr).map(|(_, column)| column);
            !sort.options.descending && column == Some(ScanColumn::Column(id))
        })
}

/// The scan column that `expr` over the output of `plan` is a copy of. `plan` may only filter, project, and run
/// operators that read table by table and keep that order.
fn origin<'p>(
    plan: &'p Arc<dyn ExecutionPlan>,
    expr: &Arc<dyn PhysicalExpr>,
) -> Option<(&'p VnodeScan, ScanColumn)> {
    if let Some(operand) = key_operand(expr.as_ref()) {
        return origin(plan, operand).filter(|(_, column)| matches!(column, ScanColumn::Tag(_)));
    }
    match expr.downcast_ref::<CastExpr>() {
        // As text the table name still tells tables apart.
        Some(cast) if cast.cast_type().is_string() => {
            origin(plan, cast.expr()).filter(|(_, column)| *column == ScanColumn::Tbname)
        }
        _ => column_origin(plan, expr.downcast_ref::<Column>()?.index()),
    }
}

fn column_origin(plan: &Arc<dyn ExecutionPlan>, index: usize) -> Option<(&VnodeScan, ScanColumn)> {
    if let Some(scan) = plan.downcast_ref::<VnodeScan>() {
        return Some((scan, *scan.columns().get(index).filter(|_| scan.gives_rows())?));
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let index = match filter.projection() {
            Some(kept) => *kept.get(index)?,
            None => index,
        };
        return column_origin(filter.input(), index);
    }
    if let Some(steps) = plan.downcast_ref::<StepsExec>() {
        return column_origin(steps.input(), index);
    }
    if let Some(exec) = plan.downcast_ref::<OperatorExec>() {
        let tables = exec.input.downcast_ref::<ConcatExec>().filter(|_| exec.operator.keeps_order())?;
        return column_origin(&tables.input, index);
    }
    let projection = plan.downcast_ref::<ProjectionExec>()?;
    origin(projection.input(), &projection.expr().get(index)?.expr)
}
