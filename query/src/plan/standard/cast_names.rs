//! Tells a cast apart from its operand.
//!
//! DataFusion identifies grouping keys and aggregates by name, and a cast has the name of its operand. So `GROUP BY v,
//! v::text` and `sum(v), sum(v::float)` collide. Such a query is planned again with a temporary alias on each cast.

use std::collections::HashSet;
use std::ops::ControlFlow;

use compute::tree::PlanTree as _;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Expr, LogicalPlan};
use model::Error;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{self, Query, Value};

use super::syntax::operator;

/// The operator that gives `left` an alias.
pub(super) const NAMED: &str = "NAMED";
const PREFIX: &str = "cast#";

/// Whether two grouping keys of one aggregation have the same name.
pub(super) fn has_collision(plan: &LogicalPlan) -> bool {
    let walked = plan.walk_with_subqueries(&mut |node| {
        let LogicalPlan::Aggregate(aggregate) = node else { return Ok(TreeNodeRecursion::Continue) };
        let keys = grouping_set_to_exprlist(&aggregate.group_expr)?;
        let names: HashSet<String> = keys.iter().map(|key| key.schema_name().to_string()).collect();
        Ok(if names.len() < keys.len() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(walked, Ok(TreeNodeRecursion::Stop))
}

/// Puts [`NAMED`] around every cast that is not one of a literal.
pub(super) fn mark(query: &mut Query) {
    // The hook never fails.
    let _ = visit_mut(NodeMut::Query(query), &mut Marker);
}

struct Marker;

impl VisitorMut for Marker {
    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        if matches!(expr, ast::Expr::Cast { expr: operand, .. } if !matches!(**operand, ast::Expr::Value(_)))
        {
            let cast = std::mem::replace(expr, ast::Expr::value(Value::Null));
            *expr = operator(cast, NAMED, ast::Expr::value(Value::Null));
        }
        ControlFlow::Continue(())
    }
}

/// `cast` with an alias that includes its type.
pub(super) fn named(cast: Expr) -> Expr {
    let Expr::Cast(to) = &cast else { return cast };
    let name = format!("{PREFIX}({} AS {})", to.expr.schema_name(), to.field.data_type());
    cast.alias(name)
}

/// Removes the alias of [`named`].
pub(super) fn unnamed(expr: Expr) -> Expr {
    match expr {
        Expr::Alias(alias) if alias.name.starts_with(PREFIX) => *alias.expr,
        other => other,
    }
}
