//! Plans "the first N rows of each partition", which SQL writes as a filter on `row_number()` or `rank()`.

use std::sync::Arc;

use arrow_schema::{DataType, SortOptions};
use compute::function::selector::is_number;
use compute::operator::node::OperatorNode;
use compute::operator::rank_limit::RankLimit;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, Result as DfResult, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Window};

/// With a larger N, a batch loses too few rows.
const ROWS_MAX: usize = 500;

/// Puts a [`RankLimit`] below each such window. `plan` must be optimized already, so that the filter is next to it.
pub(super) fn limit_ranks(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| {
        let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
        let bounds: Vec<_> =
            split_conjunction(&filter.predicate).into_iter().filter_map(upper_bound).collect();
        node.rewrite_children(&mut |input| limited(input, &bounds))
    });
    rewritten.data()
}

/// The column and the N of `column <= N`, `column < N` or `column = N`.
fn upper_bound(condition: &Expr) -> Option<(Column, usize)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq | Operator::Lt | Operator::LtEq, right }) =
        condition
    else {
        return None;
    };
    let column = match left.as_ref() {
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Int64 => cast.expr.try_as_col(),
        other => other.try_as_col(),
    };
    let rows = match *right.as_literal()? {
        ScalarValue::Int64(rows) => usize::try_from(rows?),
        ScalarValue::UInt64(rows) => usize::try_from(rows?),
        _ => return None,
    };
    column.cloned().zip(rows.ok().filter(|rows| (1..=ROWS_MAX).contains(rows)))
}

fn limited(plan: LogicalPlan, bounds: &[(Column, usize)]) -> DfResult<Transformed<LogicalPlan>> {
    match &plan {
        LogicalPlan::Projection(projection)
            if projection.expr.iter().all(|expr| expr.try_as_col().is_some()) =>
        {
            plan.rewrite_children(&mut |input| limited(input, bounds))
        }
        LogicalPlan::Window(window) if let Some(limit) = limit_of(window, bounds) => {
            plan.rewrite_children(&mut |input| {
                OperatorNode::plan(input, Vec::new(), Arc::new(limit.clone())).map(Transformed::yes)
            })
        }
        _ => Ok(Transformed::no(plan)),
    }
}

/// `None` if the window has a second function, which would miss the dropped rows.
fn limit_of(window: &Window, bounds: &[(Column, usize)]) -> Option<RankLimit> {
    let [call] = window.window_expr.as_slice() else { return None };
    let Expr::WindowFunction(call) = call.clone().unalias() else { return None };
    let input = window.input.schema();
    let is_rank = |column: &Column| window.schema.maybe_index_of_column(column) == Some(input.fields().len());
    let index = |expr: &Expr| input.maybe_index_of_column(expr.try_as_col()?);
    let order = call.params.order_by.first().filter(|_| matches!(call.fun.name(), "row_number" | "rank"))?;
    Some(RankLimit {
        keys: call.params.partition_by.iter().map(index).collect::<Option<_>>()?,
        order: index(&order.expr).filter(|order| is_number(input.field(*order).data_type()))?,
        options: SortOptions { descending: !order.asc, nulls_first: order.nulls_first },
        rows: bounds.iter().find(|(column, _)| is_rank(column))?.1,
    })
}
