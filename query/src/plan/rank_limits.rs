//! Plans "the first N rows of each partition", which SQL writes as a filter on `row_number()` or `rank()`.

use std::sync::Arc;

use arrow_schema::{DataType, SortOptions};
use compute::function::selector::is_number;
use compute::operator::aggregate::RankLimit;
use compute::operator::node::OperatorNode;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, Result as DfResult, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable as _, LogicalPlan, Operator, Projection, SortExpr, Window,
};

use crate::plan::over::WindowBuffer;

/// The first `rows` rows of each partition, by the first key of ORDER BY.
struct Ranking {
    partition: Vec<Expr>,
    order: SortExpr,
    rows: usize,
}

/// Puts a [`RankLimit`] below each such window. `plan` must be optimized already, so that the filter is next to it.
pub(crate) fn limit_ranks(plan: LogicalPlan) -> DfResult<LogicalPlan> {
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
    column.cloned().zip(rows.ok().filter(|rows| (1..=RankLimit::ROWS_MAX).contains(rows)))
}

fn limited(plan: LogicalPlan, bounds: &[(Column, usize)]) -> DfResult<Transformed<LogicalPlan>> {
    match &plan {
        _ if selects_columns(&plan) => plan.rewrite_children(&mut |input| limited(input, bounds)),
        LogicalPlan::Window(window) if let Some(ranking) = Ranking::of(window, bounds) => {
            plan.rewrite_children(&mut |input| ranking.below_sort(input))
        }
        _ => Ok(Transformed::no(plan)),
    }
}

fn selects_columns(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Projection(all) if all.expr.iter().all(|expr| expr.try_as_col().is_some()))
}

/// Whether `plan` is the node that sorts for a window of the dialect, or some of its columns.
fn is_buffer(plan: &LogicalPlan) -> bool {
    OperatorNode::runs::<WindowBuffer>(plan)
        || (selects_columns(plan) && plan.inputs().into_iter().all(is_buffer))
}

impl Ranking {
    /// `None` if the window has a second function, which would miss the dropped rows.
    fn of(window: &Window, bounds: &[(Column, usize)]) -> Option<Self> {
        let [call] = window.window_expr.as_slice() else { return None };
        let Expr::WindowFunction(call) = call.clone().unalias() else { return None };
        let input = window.input.schema();
        let is_rank =
            |column: &Column| window.schema.maybe_index_of_column(column) == Some(input.fields().len());
        let order =
            call.params.order_by.first().filter(|_| matches!(call.fun.name(), "row_number" | "rank"))?;
        // Keys are evaluated twice.
        let is_repeatable = |key: &Expr| {
            let has_subquery = key.any_node(&mut |part| Ok(matches!(part, Expr::ScalarSubquery(_))));
            !key.is_volatile() && has_subquery.is_ok_and(|has_subquery| !has_subquery)
        };
        let applies = is_number(&order.expr.get_type(input.as_ref()).ok()?)
            && call.params.partition_by.iter().chain([&order.expr]).all(is_repeatable);
        let rows = bounds.iter().find(|(column, _)| is_rank(column))?.1;
        applies.then(|| Self { partition: call.params.partition_by.clone(), order: order.clone(), rows })
    }

    /// Limits `input`, which is that of the window.
    fn below_sort(&self, input: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
        if OperatorNode::runs::<WindowBuffer>(&input) {
            input.rewrite_children(&mut |rows| self.limit(rows).map(Transformed::yes))
        } else if is_buffer(&input) {
            input.rewrite_children(&mut |buffer| self.below_sort(buffer))
        } else {
            self.limit(input).map(Transformed::yes)
        }
    }

    fn limit(&self, input: LogicalPlan) -> DfResult<LogicalPlan> {
        let columns: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
        let mut all = columns.clone();
        let mut index = |key: &Expr| {
            key.try_as_col().and_then(|column| input.schema().maybe_index_of_column(column)).unwrap_or_else(
                || {
                    let name = format!("__rank_{}", all.len());
                    all.push(key.clone().alias(name));
                    all.len() - 1
                },
            )
        };
        let limit = Arc::new(RankLimit {
            keys: self.partition.iter().map(&mut index).collect(),
            order: index(&self.order.expr),
            options: SortOptions { descending: !self.order.asc, nulls_first: self.order.nulls_first },
            rows: self.rows,
        });
        if all.len() == columns.len() {
            return OperatorNode::plan(input, Vec::new(), limit);
        }
        let project = |exprs, input| Projection::try_new(exprs, Arc::new(input)).map(LogicalPlan::Projection);
        project(columns, OperatorNode::plan(project(all, input)?, Vec::new(), limit)?)
    }
}
