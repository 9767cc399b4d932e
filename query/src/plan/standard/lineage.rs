//! Traces a result column to the table column that it is a copy of.

use datafusion::common::Column;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};

use super::source::{Source, SourceColumn};

/// The table column whose values column `index` of `plan` has unchanged.
pub(super) fn origin<'s>(
    plan: &LogicalPlan,
    index: usize,
    sources: &'s [Source],
) -> Option<&'s SourceColumn> {
    let of_expr = |expr: &Expr, input: &LogicalPlan| {
        origin(input, input.schema().maybe_index_of_column(column_of(expr)?)?, sources)
    };
    match plan {
        LogicalPlan::TableScan(scan) => Source::scanned(sources, scan)?.columns.get(index),
        LogicalPlan::Projection(projection) => of_expr(projection.expr.get(index)?, &projection.input),
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            of_expr(distinct.select_expr.get(index)?, &distinct.input)
        }
        LogicalPlan::SubqueryAlias(alias) => origin(&alias.input, index, sources),
        LogicalPlan::Subquery(lateral) => origin(&lateral.subquery, index, sources),
        LogicalPlan::Union(union) => {
            let mut origins = union.inputs.iter().map(|input| origin(input, index, sources));
            let first = origins.next()??;
            origins.all(|other| other.is_some_and(|other| other.declared == first.declared)).then_some(first)
        }
        LogicalPlan::Filter(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Window(_)
        | LogicalPlan::Extension(_)
        | LogicalPlan::Aggregate(_)
        | LogicalPlan::Distinct(Distinct::All(_)) => {
            // These keep the names of the columns that they pass on.
            let column = Expr::Column(Column::from(plan.schema().iter().nth(index)?));
            plan.inputs().into_iter().find_map(|input| of_expr(&column, input))
        }
        _ => None,
    }
}

fn column_of(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Alias(alias) => column_of(&alias.expr),
        other => other.try_as_col(),
    }
}
