//! Finds the result columns that say what a row is about, as opposed to what was measured.

use compute::operator::scan::VnodeTable;
use compute::source::ScanColumn;
use datafusion::common::Column;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, TableScan};

/// Whether column `index` of `plan` is a copy of a tag, of `tbname` or of a grouping key.
pub(super) fn is_label(plan: &LogicalPlan, index: usize) -> bool {
    let selects = |list: &[Expr], input: &LogicalPlan| {
        list.get(index).and_then(copied_column).is_some_and(|column| has_label(input, column))
    };
    match plan {
        LogicalPlan::TableScan(scan) => {
            matches!(scanned_column(scan, index), Some(ScanColumn::Tag(_) | ScanColumn::Tbname))
        }
        LogicalPlan::Projection(projection) => selects(&projection.expr, &projection.input),
        LogicalPlan::Distinct(Distinct::On(distinct)) => selects(&distinct.select_expr, &distinct.input),
        LogicalPlan::Aggregate(groups) => index + groups.aggr_expr.len() < groups.schema.fields().len(),
        LogicalPlan::SubqueryAlias(alias) => is_label(&alias.input, index),
        LogicalPlan::Subquery(lateral) => is_label(&lateral.subquery, index),
        LogicalPlan::Union(union) => union.inputs.iter().any(|input| is_label(input, index)),
        // The others keep the names of the columns that they pass on.
        _ => {
            let column = plan.schema().iter().nth(index).map(Column::from);
            column.is_some_and(|column| plan.inputs().into_iter().any(|input| has_label(input, &column)))
        }
    }
}

/// As [`is_label`], for a column given by its name.
pub(super) fn has_label(plan: &LogicalPlan, column: &Column) -> bool {
    plan.schema().maybe_index_of_column(column).is_some_and(|index| is_label(plan, index))
}

fn scanned_column(scan: &TableScan, index: usize) -> Option<ScanColumn> {
    let index = scan.projection.as_ref().map_or(Some(index), |projection| projection.get(index).copied())?;
    let provider = source_as_provider(&scan.source).ok()?;
    provider.downcast_ref::<VnodeTable>()?.columns.get(index).copied()
}

fn copied_column(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Alias(alias) => copied_column(&alias.expr),
        Expr::Cast(cast) => copied_column(&cast.expr),
        other => other.try_as_col(),
    }
}
