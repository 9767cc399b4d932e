//! Traces physical expressions back to the columns of a vnode scan.

use std::sync::Arc;

use arrow_schema::DataType;
use datafusion::physical_expr::expressions::{CaseExpr, CastExpr, Column, IsNotNullExpr, Literal};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use model::ColumnId;

use crate::operator::scan::VnodeScan;
use crate::operator::steps::StepsExec;
use crate::source::ScanColumn;

/// The scan column behind each output column of `plan`. `None` unless `plan` only filters and projects one scan, and
/// appends steps to it.
pub(super) fn scan_columns(plan: &Arc<dyn ExecutionPlan>) -> Option<Vec<Option<ScanColumn>>> {
    if let Some(scan) = plan.downcast_ref::<VnodeScan>() {
        return scan.gives_rows().then(|| scan.columns().iter().copied().map(Some).collect());
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let columns = scan_columns(filter.input())?;
        return Some(match filter.projection() {
            Some(kept) => kept.iter().map(|at| columns.get(*at).copied().flatten()).collect(),
            None => columns,
        });
    }
    if let Some(steps) = plan.downcast_ref::<StepsExec>() {
        let mut columns = scan_columns(steps.input())?;
        columns.resize(plan.schema().fields().len(), None);
        return Some(columns);
    }
    let projection = plan.downcast_ref::<ProjectionExec>()?;
    let columns = scan_columns(projection.input())?;
    let column = |expr: &Arc<dyn PhysicalExpr>| *columns.get(expr.downcast_ref::<Column>()?.index())?;
    Some(projection.expr().iter().map(|projected| column(&projected.expr)).collect())
}

/// Whether `expr` is a deterministic function of constants and of subexpressions that `accept` approves.
/// `accept` is called top-down and returns `None` to descend.
pub(super) fn depends_only_on(
    expr: &Arc<dyn PhysicalExpr>,
    accept: &dyn Fn(&Arc<dyn PhysicalExpr>) -> Option<bool>,
) -> bool {
    if expr.is::<Literal>() {
        return true;
    }
    accept(expr).unwrap_or_else(|| {
        let parts = expr.children();
        !parts.is_empty()
            && !expr.is_volatile_node()
            && parts.into_iter().all(|part| depends_only_on(part, accept))
    })
}

/// Whether `expr` depends only on tags and the table name.
pub(super) fn is_constant_per_table(expr: &Arc<dyn PhysicalExpr>, columns: &[ScanColumn]) -> bool {
    depends_only_on(expr, &|part| {
        let column = part.downcast_ref::<Column>()?;
        Some(columns.get(column.index()).is_some_and(|c| !matches!(c, ScanColumn::Column(_))))
    })
}

/// Whether `expr` is the primary timestamp, optionally cast to ticks.
pub(super) fn is_time(expr: &Arc<dyn PhysicalExpr>, columns: &[ScanColumn]) -> bool {
    let ticks = expr.downcast_ref::<CastExpr>().filter(|cast| *cast.cast_type() == DataType::Int64);
    let inner = ticks.map_or(expr, CastExpr::expr);
    matches!(data_column(inner, columns), Some((ColumnId::TIMESTAMP, _)))
}

/// The id and scan index of the data column that `expr` refers to.
pub(super) fn data_column(expr: &Arc<dyn PhysicalExpr>, columns: &[ScanColumn]) -> Option<(ColumnId, usize)> {
    let place = expr.downcast_ref::<Column>()?.index();
    match columns.get(place)? {
        ScanColumn::Column(id) => Some((*id, place)),
        _ => None,
    }
}

/// Matches `CASE WHEN x IS NOT NULL THEN time END`, the key of FIRST(x) and LAST(x), and returns `x`.
pub(crate) fn non_null_operand<'a>(
    key: &'a Arc<dyn PhysicalExpr>,
    time: &Arc<dyn PhysicalExpr>,
) -> Option<&'a Arc<dyn PhysicalExpr>> {
    let case = key.downcast_ref::<CaseExpr>()?;
    let [(when, then)] = case.when_then_expr() else { return None };
    if case.expr().is_some() || case.else_expr().is_some() || then != time {
        return None;
    }
    Some(when.downcast_ref::<IsNotNullExpr>()?.arg())
}
