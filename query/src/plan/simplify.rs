//! DataFusion's simplification of expressions, without the cases in which it changes the answer.
//!
//! It merges `a IN (..) AND a IN (..)` and similar pairs as sets, which ignores NULL and items that are not constants.
//! An alias around each list hides the pair from that rule.

use std::sync::Arc;

use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::simplify_expressions::{ExprSimplifier, SimplifyExpressions};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

const GUARD: &str = "guard#";

/// Wraps [`SimplifyExpressions`], and has its name.
#[derive(Debug, Default)]
pub(crate) struct Simplify(SimplifyExpressions);

impl OptimizerRule for Simplify {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        let found = plan.walk_expressions(&mut |expr| {
            Ok(if has_several_lists(expr)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        if found != TreeNodeRecursion::Stop {
            return self.0.rewrite(plan, config);
        }
        let schema = match &plan {
            LogicalPlan::TableScan(scan) => {
                DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?
            }
            other => merge_schema(&other.inputs()),
        };
        let context =
            SimplifyContext::builder().with_schema(Arc::new(schema)).with_config_options(config.options());
        // The sides of a join key must keep their order.
        let simplifier =
            ExprSimplifier::new(context.build()).with_canonicalize(!matches!(plan, LogicalPlan::Join(_)));
        let names = NamePreserver::new(&plan);
        let mut simplify_named = |expr: Expr| -> DfResult<Transformed<Expr>> {
            let name = names.save(&expr);
            Ok(Transformed::yes(name.restore(simplified(&simplifier, expr)?)))
        };
        plan.rewrite_expressions(&mut |expr| match expr {
            // Each key of a grouping set is a column.
            Expr::GroupingSet(_) => expr.rewrite_children(&mut simplify_named),
            _ => simplify_named(expr),
        })
    }
}

/// Simplifies one expression.
pub(super) fn simplified(simplifier: &ExprSimplifier, expr: Expr) -> DfResult<Expr> {
    if !has_several_lists(&expr)? {
        return simplifier.simplify(expr);
    }
    let guarded = expr.rewrite_up(&mut |part| guard(part).map(Transformed::yes))?.data;
    simplifier.simplify(guarded)?.rewrite_up(&mut |part| Ok(unguard(part, |_| true))).data()
}

/// Whether `expr` is an IN list, or may be simplified to one.
fn may_be_list(expr: &Expr) -> bool {
    matches!(expr, Expr::InList(_) | Expr::Not(_) | Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }))
}

fn has_several_lists(expr: &Expr) -> DfResult<bool> {
    let mut lists = 0;
    expr.any_node(&mut |part| {
        lists += usize::from(may_be_list(part));
        Ok(lists > 1)
    })
}

/// Hides `expr` if it may be a list. Its operands are shown again where the rules are right.
fn guard(expr: Expr) -> DfResult<Expr> {
    let is_shown: fn(&Expr) -> bool = match &expr {
        _ if !may_be_list(&expr) => return Ok(expr),
        Expr::Not(_) => |_| true,
        Expr::InList(_) => |_| false,
        _ => |operand| match operand {
            Expr::InList(list) => !list.negated,
            other => !matches!(other, Expr::Not(_)),
        },
    };
    Ok(expr.rewrite_children(&mut |operand| Ok(unguard(operand, is_shown)))?.data.alias(GUARD))
}

fn unguard(expr: Expr, is_shown: fn(&Expr) -> bool) -> Transformed<Expr> {
    match expr {
        Expr::Alias(alias) if alias.name == GUARD && is_shown(&alias.expr) => Transformed::yes(*alias.expr),
        other => Transformed::no(other),
    }
}
