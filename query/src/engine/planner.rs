//! DataFusion's physical planner, extended with our nodes.
//!
//! The methods spell out the signatures of `#[async_trait]`, and create no async block. The compiler would otherwise prove for
//! each of them that a logical plan is `Sync`, which takes seconds.

use std::fmt;
use std::sync::Arc;

use compute::operator::join::plan_merge_join;
use compute::operator::node::plan_operator;
use compute::operator::steps::plan_steps;
use datafusion::catalog::Session;
use datafusion::common::Result as DfResult;
use datafusion::execution::context::QueryPlanner;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use futures::future::{BoxFuture, ready};

use crate::plan::plan_wide;

pub(super) struct Planner(DefaultPhysicalPlanner);

impl Planner {
    pub(super) fn new() -> Self {
        Self(DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(Extensions)]))
    }
}

impl fmt::Debug for Planner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Planner")
    }
}

impl QueryPlanner for Planner {
    fn create_physical_plan<'a: 'f, 'b: 'f, 'c: 'f, 'f>(
        &'a self,
        plan: &'b LogicalPlan,
        session: &'c dyn Session,
    ) -> BoxFuture<'f, DfResult<Arc<dyn ExecutionPlan>>> {
        self.0.create_physical_plan(plan, session)
    }
}

struct Extensions;

impl ExtensionPlanner for Extensions {
    fn plan_extension<'a: 'f, 'b: 'f, 'c: 'f, 'd: 'f, 'e: 'f, 'g: 'f, 'h: 'f, 'i: 'f, 'f>(
        &'a self,
        _planner: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _logical_inputs: &'d [&'e LogicalPlan],
        inputs: &'g [Arc<dyn ExecutionPlan>],
        session: &'h dyn Session,
        planning: &'i PhysicalPlanningContext,
    ) -> BoxFuture<'f, DfResult<Option<Arc<dyn ExecutionPlan>>>> {
        let planned = [plan_operator, plan_merge_join, plan_wide]
            .iter()
            .find_map(|plan| plan(node, inputs, session, planning).transpose())
            .map_or_else(|| plan_steps(node, inputs), |planned| planned.map(Some));
        Box::pin(ready(planned))
    }
}
