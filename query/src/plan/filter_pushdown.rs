//! DataFusion's filter pushdown, without the cases in which it changes the answer.

use compute::expr::binary;
use compute::tree::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, lit};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// Wraps [`PushDownFilter`], and has its name.
#[derive(Debug, Default)]
pub(crate) struct FilterPushdown(PushDownFilter);

impl OptimizerRule for FilterPushdown {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        if must_stay(&plan) { Ok(Transformed::no(plan)) } else { self.0.rewrite(canonical(plan)?, config) }
    }
}

/// Writes the comparisons of adjacent filters as `column < constant`, with a constant that is not NULL. DataFusion
/// keeps only the strictest one for each column, and misjudges other forms.
fn canonical(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let LogicalPlan::Filter(mut filter) = plan else { return Ok(plan) };
    let predicate = filter.predicate.rewrite_up(&mut |part| {
        let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | Gt | GtEq | Lt | LtEq), right }) = &part
        else {
            return Ok(Transformed::no(part));
        };
        Ok(match (&**left, &**right, op.swap()) {
            (Expr::Column(_), Expr::Literal(value, _), _) | (Expr::Literal(value, _), Expr::Column(_), _)
                if value.is_null() =>
            {
                Transformed::yes(lit(ScalarValue::Boolean(None)))
            }
            (constant @ Expr::Literal(..), column @ Expr::Column(_), Some(op)) => {
                Transformed::yes(binary(column.clone(), op, constant.clone()))
            }
            _ => Transformed::no(part),
        })
    });
    filter.predicate = predicate?.data;
    if matches!(*filter.input, LogicalPlan::Filter(_)) {
        filter.input = canonical(filter.input.as_ref().clone())?.into();
    }
    Ok(LogicalPlan::Filter(filter))
}

/// Whether `plan` is a filter that must stay above its input. DataFusion merges adjacent filters and pushes them in one
/// step, so all of them count.
fn must_stay(mut plan: &LogicalPlan) -> bool {
    let mut conditions = Vec::new();
    while let LogicalPlan::Filter(filter) = plan {
        conditions.extend(split_conjunction(&filter.predicate));
        plan = &filter.input;
    }
    // A condition without columns removes all input rows or none, but these operators can return rows for no input.
    let returns_rows_for_no_input = match plan {
        LogicalPlan::Aggregate(aggregate) => {
            matches!(aggregate.group_expr.as_slice(), [] | [Expr::GroupingSet(_), ..])
        }
        LogicalPlan::Extension(_) => true,
        LogicalPlan::Window(_) | LogicalPlan::Distinct(_) => false,
        _ => return false,
    };
    // A random condition would remove parts of groups.
    conditions.iter().any(|expr| expr.is_volatile() || (returns_rows_for_no_input && !expr.any_column_refs()))
}
