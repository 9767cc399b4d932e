//! Keeps DataFusion from relying on its functional dependencies.
//!
//! It takes a column that is unique on one side of a join as a key of any later GROUP BY that includes it. Its rules
//! would then drop sort keys, grouping keys, DISTINCT and joins.

use std::sync::Arc;

use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Dependency, FunctionalDependencies, Result as DfResult};
use datafusion::logical_expr::{Distinct, LogicalPlan, Projection};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;
/// Whether a rule would read the dependencies of this input of this operator.
type Reads = fn(&LogicalPlan, &LogicalPlan) -> bool;

/// `rule`, wrapped if it reads dependencies.
pub(crate) fn without_dependencies(rule: Rule) -> Rule {
    let reads: Reads = match rule.name() {
        "eliminate_duplicated_expr" => |node, input| matches!(node, LogicalPlan::Sort(_)) && has_any(input),
        "replace_distinct_aggregate" => {
            |node, input| matches!(node, LogicalPlan::Distinct(Distinct::All(_))) && has_any(input)
        }
        "optimize_projections" => |node, input| matches!(node, LogicalPlan::Aggregate(_)) && has_any(input),
        // A join has no unique key, so adjacent joins stay adjacent.
        "eliminate_join" => |node, input| {
            matches!(node, LogicalPlan::Join(_))
                && input.schema().functional_dependencies().iter().any(|own| own.mode == Dependency::Single)
        },
        _ => return rule,
    };
    Arc::new(WithoutDependencies { rule, reads })
}

pub(super) fn has_any(plan: &LogicalPlan) -> bool {
    !plan.schema().functional_dependencies().is_empty()
}

/// `plan` under a projection that has no dependencies. The optimizer's last rule removes the projection.
pub(super) fn hidden(plan: Arc<LogicalPlan>) -> DfResult<LogicalPlan> {
    let schema =
        plan.schema().as_ref().clone().with_functional_dependencies(FunctionalDependencies::empty())?;
    Ok(LogicalPlan::Projection(Projection::new_from_schema(plan, Arc::new(schema))))
}

/// Has the name of its rule.
#[derive(Debug)]
struct WithoutDependencies {
    rule: Rule,
    reads: Reads,
}

impl WithoutDependencies {
    fn is_affected(&self, node: &LogicalPlan) -> bool {
        node.inputs().into_iter().any(|input| (self.reads)(node, input))
    }

    fn hide(&self, node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
        if !self.is_affected(&node) {
            return Ok(Transformed::no(node));
        }
        let original = node.clone();
        node.rewrite_children(&mut |input| match (self.reads)(&original, &input) {
            true => hidden(Arc::new(input)).map(Transformed::yes),
            false => Ok(Transformed::no(input)),
        })
    }
}

impl OptimizerRule for WithoutDependencies {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        let plan = if self.apply_order().is_none() {
            // The rule walks the whole plan by itself.
            let found = plan.walk_with_subqueries(&mut |node| {
                Ok(if self.is_affected(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
            })?;
            match found {
                TreeNodeRecursion::Stop => plan.rewrite_up_with_subqueries(&mut |node| self.hide(node))?.data,
                _ => plan,
            }
        } else if matches!(plan, LogicalPlan::Sort(_)) && self.is_affected(&plan) {
            // The physical plan drops repeated keys too.
            return Ok(Transformed::no(plan));
        } else {
            self.hide(plan)?.data
        };
        self.rule.rewrite(plan, config)
    }
}
