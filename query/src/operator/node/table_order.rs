//! Removes the sort below an operator whose partitions are tables.
//!
//! A vnode can deliver its tables one by one, each in time order, and a table lives in one vnode. Reading the vnodes one
//! after the other therefore keeps the rows of every table together.

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _};
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use model::ColumnId;

use super::concat::ConcatExec;
use super::exec::OperatorExec;
use crate::operator::scan::VnodeScan;
use crate::source::ScanColumn;

/// Must run before `EnsureRequirements`, which would add the sort.
#[derive(Debug)]
pub(crate) struct ScanInTableOrder;

impl PhysicalOptimizerRule for ScanInTableOrder {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let Some(exec) = node.downcast_ref::<OperatorExec>().filter(|exec| accepts_table_order(exec))
            else {
                return Ok(Transformed::no(node));
            };
            let input = Arc::clone(&exec.input).transform_up(|node| {
                let ordered = node.downcast_ref::<VnodeScan>().map(VnodeScan::in_table_order);
                Ok(match ordered {
                    Some(scan) => Transformed::yes(Arc::new(scan) as Arc<dyn ExecutionPlan>),
                    None => Transformed::no(node),
                })
            })?;
            let exec = OperatorExec::new(ConcatExec::over(input.data), None, Arc::clone(&exec.operator));
            Ok(Transformed::yes(Arc::new(exec) as Arc<dyn ExecutionPlan>))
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

/// The scan column that `expr` over the output of `plan` is a copy of. `plan` may only filter and project.
fn origin<'p>(
    plan: &'p Arc<dyn ExecutionPlan>,
    expr: &Arc<dyn PhysicalExpr>,
) -> Option<(&'p VnodeScan, ScanColumn)> {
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
    let projection = plan.downcast_ref::<ProjectionExec>()?;
    origin(projection.input(), &projection.expr().get(index)?.expr)
}
