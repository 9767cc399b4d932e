//! Tells a cast apart from its operand.
//!
//! DataFusion identifies grouping keys and aggregates by name, and a cast has the name of its operand. So `GROUP BY v,
//! v::text` and `sum(v), sum(v::float)` collide. Such a query is planned again with a temporary alias on each cast.
//! Names also omit parentheses, so `sum(a - (b - c)), sum(a - b - c)` gets an alias on those.

use std::collections::HashSet;
use std::ops::ControlFlow;

use compute::tree::PlanTree as _;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use model::Error;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{self, Query, Value};

use super::syntax_nodes::{operator, take};

/// The operator that gives `left` an alias.
pub(super) const NAMED: &str = "NAMED";
const PREFIX: &str = "cast#";

/// Whether two grouping keys of one aggregation have the same name.
pub(super) fn has_collision(plan: &LogicalPlan) -> bool {
    let walked = plan.walk_with_subqueries(&mut |node| {
        let keys = match node {
            LogicalPlan::Aggregate(aggregate) => grouping_set_to_exprlist(&aggregate.group_expr)?,
            LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.on_expr.iter().collect(),
            _ => return Ok(TreeNodeRecursion::Continue),
        };
        let names: HashSet<String> = keys.iter().map(|key| key.schema_name().to_string()).collect();
        Ok(if names.len() < keys.len() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(walked, Ok(TreeNodeRecursion::Stop))
}

/// What gets an alias.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Marks {
    /// Every cast that is not one of a literal.
    Casts,
    /// Also every operator in parentheses that is an operand.
    CastsAndParentheses,
}

/// `query` with [`NAMED`] around the parts that `marks` selects.
pub(super) fn marked(query: &Query, mut marks: Marks) -> Query {
    let mut query = query.clone();
    // The hook never fails.
    let _ = visit_mut(NodeMut::Query(&mut query), &mut marks);
    query
}

impl VisitorMut for Marks {
    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        let mark = |expr: &mut ast::Expr| *expr = operator(take(expr), NAMED, ast::Expr::value(Value::Null));
        let operands = match expr {
            ast::Expr::Cast { expr: operand, .. } if !matches!(**operand, ast::Expr::Value(_)) => {
                mark(expr);
                Vec::new()
            }
            _ if *self == Self::Casts => Vec::new(),
            ast::Expr::BinaryOp { left, right, .. } => vec![left, right],
            ast::Expr::UnaryOp { expr, .. } => vec![expr],
            _ => Vec::new(),
        };
        for operand in operands {
            if matches!(&**operand, ast::Expr::Nested(inner)
                if matches!(**inner, ast::Expr::BinaryOp { .. } | ast::Expr::UnaryOp { .. }))
            {
                mark(operand);
            }
        }
        ControlFlow::Continue(())
    }
}

/// `expr` with an alias that has parentheses, and the type of a cast.
pub(super) fn named(expr: Expr) -> Expr {
    let name = match &expr {
        Expr::Cast(to) => format!("{PREFIX}({} AS {})", to.expr.schema_name(), to.field.data_type()),
        Expr::Literal(..) => return expr,
        other => format!("{PREFIX}({})", other.schema_name()),
    };
    expr.alias(name)
}

/// Removes the alias of [`named`].
pub(super) fn unnamed(expr: Expr) -> Expr {
    match expr {
        Expr::Alias(alias) if alias.name.starts_with(PREFIX) => *alias.expr,
        other => other,
    }
}
