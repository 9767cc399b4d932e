//! Refuses small plans that would take DataFusion exponential time.
//!
//! A filter that is pushed below a projection gets a copy of the expression of each column that it names, so nested
//! subqueries multiply it. A cast of an operator inspects its operand twice, so each nested one doubles the work.

use std::collections::BTreeMap;

use compute::error::{from_datafusion, to_datafusion};
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::{Expr, LogicalPlan};
use model::{Code, Error, Result};

/// Expression nodes that pushdown may copy into one filter.
const INLINED_MAX: usize = 1 << 18;
/// Casts of operators inside one another.
const NESTED_CASTS_MAX: usize = 18;

/// The cost of an expression in which each column is replaced by the expression that computes it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Cost {
    /// Nodes other than the root.
    nodes: usize,
    /// Those of them that come from columns.
    inlined: usize,
    nested_casts: usize,
}

/// The costs of a plan's computed columns. Columns with the same name share the highest cost.
type Costs = BTreeMap<String, Cost>;

pub(super) fn check(plan: &LogicalPlan) -> Result<()> {
    column_costs(plan).map(drop).map_err(from_datafusion)
}

fn too_complex(reason: &str) -> DataFusionError {
    let error = Error::text(Code::Syntax, format!("query too complex: {reason}"))
        .hint("use fewer levels of nested expressions and subqueries");
    to_datafusion(error)
}

fn column_costs(plan: &LogicalPlan) -> DfResult<Costs> {
    plan.walk_subqueries(&mut |subquery| column_costs(subquery).map(|_| TreeNodeRecursion::Continue))?;
    let mut below = Costs::new();
    for input in plan.inputs() {
        let costs = column_costs(input)?;
        if let LogicalPlan::Union(union) = plan {
            for (output, field) in union.schema.fields().iter().zip(input.schema().fields()) {
                raise(&mut below, output.name(), costs.get(field.name()).copied().unwrap_or_default());
            }
        } else {
            costs.iter().for_each(|(name, cost)| raise(&mut below, name, *cost));
        }
    }
    computed_costs(plan, below)
}

/// Checks the expressions of one node, given the costs of its inputs' columns.
fn computed_costs(plan: &LogicalPlan, below: Costs) -> DfResult<Costs> {
    let mut costs = Vec::new();
    plan.walk_expressions(&mut |expr| {
        costs.push(expr_cost(expr, &below)?);
        Ok(TreeNodeRecursion::Continue)
    })?;
    let inlined_columns = match plan {
        LogicalPlan::Projection(_) => costs.len(),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.len(),
        LogicalPlan::Limit(_) => 0,
        LogicalPlan::Filter(_) | LogicalPlan::Join(_)
            if costs.iter().any(|cost| cost.inlined > INLINED_MAX) =>
        {
            return Err(too_complex("a condition repeats the expressions of its subqueries too often"));
        }
        _ => return Ok(below),
    };
    let mut computed = Costs::new();
    for (field, cost) in plan.schema().fields().iter().zip(costs).take(inlined_columns) {
        raise(&mut computed, field.name(), cost);
    }
    Ok(computed)
}

fn raise(costs: &mut Costs, name: &str, cost: Cost) {
    if cost != Cost::default() {
        let known = costs.entry(name.to_owned()).or_default();
        known.nodes = known.nodes.max(cost.nodes);
        known.nested_casts = known.nested_casts.max(cost.nested_casts);
    }
}

fn expr_cost(expr: &Expr, columns: &Costs) -> DfResult<Cost> {
    match expr {
        Expr::Column(column) => {
            let cost = columns.get(&column.name).copied().unwrap_or_default();
            return Ok(Cost { inlined: cost.nodes, ..cost });
        }
        Expr::Alias(alias) => return expr_cost(&alias.expr, columns),
        _ => {}
    }
    let mut cost = Cost::default();
    expr.walk_children(&mut |child| {
        let child = expr_cost(child, columns)?;
        cost.nodes = cost.nodes.saturating_add(child.nodes).saturating_add(1);
        cost.inlined = cost.inlined.saturating_add(child.inlined);
        cost.nested_casts = cost.nested_casts.max(child.nested_casts);
        Ok(TreeNodeRecursion::Continue)
    })?;
    match expr {
        // A call remembers its type, and does not inspect its arguments again.
        Expr::ScalarFunction(_) => cost.nested_casts = 0,
        Expr::Cast(cast) if cost.nodes > 1 && !matches!(*cast.expr, Expr::Cast(_)) => cost.nested_casts += 1,
        _ => {}
    }
    if cost.nested_casts > NESTED_CASTS_MAX {
        return Err(too_complex("conversions between types are nested too deeply"));
    }
    Ok(cost)
}
