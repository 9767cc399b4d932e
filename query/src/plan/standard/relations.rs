//! Hides the [functional dependencies](crate::plan::dependencies) of subqueries in FROM from DataFusion's SQL planner.
//! It would add the dependent columns to GROUP BY, and take rows with equal window keys as distinct.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::common::Result as DfResult;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{LogicalPlan, SubqueryAlias};
use sqlparser::ast::TableFactor;

use crate::plan::dependencies::{has_any, hidden};

#[derive(Debug, Default)]
pub(super) struct Relations {
    /// Whether the next call is for a relation that this planner has just passed back to DataFusion.
    is_passed_back: AtomicBool,
}

impl RelationPlanner for Relations {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        if self.is_passed_back.fetch_not(Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        let plan = match context.plan(relation)? {
            LogicalPlan::SubqueryAlias(named) if has_any(&named.input) => LogicalPlan::SubqueryAlias(
                SubqueryAlias::try_new(Arc::new(hidden(named.input)?), named.alias)?,
            ),
            other => other,
        };
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}
