//! The physical plan of a merge join.

use std::fmt;
use std::sync::Arc;

use arrow_schema::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, DataFusionError, Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, UserDefinedLogicalNode};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalSortExpr,
    create_physical_expr,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning, PhysicalExpr,
    PlanProperties,
};

use super::Matching;
use super::input::{Input, key_converter};
use super::merge::Merge;
use super::node::{JoinSide, MergeJoinNode};
use super::output::Output;
use crate::memory::QueryMemory;

/// Turns a merge join into its physical plan. Returns `None` for any other node.
pub fn plan_merge_join(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Arc<dyn ExecutionPlan>],
    session: &dyn Session,
    planning: &PhysicalPlanningContext,
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let Some(MergeJoinNode { join, schema }) = node.as_any().downcast_ref() else { return Ok(None) };
    let [driving, other] = inputs else { return internal_err!("a join has two inputs") };
    let physical = |expr: &Expr, schema: &DFSchema| {
        create_physical_expr(expr, schema, session.execution_props(), planning)
    };
    let side = |side: &JoinSide, plan: &Arc<dyn ExecutionPlan>| -> DfResult<Side> {
        let schema = side.plan.schema();
        let all =
            |exprs: &[Expr]| exprs.iter().map(|expr| physical(expr, schema)).collect::<DfResult<Vec<_>>>();
        let (keys, time, order) = (all(&side.keys)?, physical(&side.time, schema)?, all(&side.order)?);
        Ok(Side { plan: Arc::clone(plan), keys, time, order })
    };
    let (driving, other) = (side(&join.driving, driving)?, side(&join.other, other)?);
    let residual = join.residual.as_ref().map(|expr| physical(expr, schema)).transpose()?;
    let properties = properties(&driving, Arc::clone(schema.inner()));
    Ok(Some(Arc::new(MergeJoinExec { driving, other, matching: join.matching, residual, properties })))
}

#[derive(Clone, Debug)]
struct Side {
    plan: Arc<dyn ExecutionPlan>,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    time: Arc<dyn PhysicalExpr>,
    order: Vec<Arc<dyn PhysicalExpr>>,
}

impl Side {
    fn ordering(&self) -> impl Iterator<Item = PhysicalSortExpr> {
        self.keys.iter().chain(&self.order).cloned().map(PhysicalSortExpr::new_default)
    }

    fn open(&self, context: &Arc<TaskContext>) -> DfResult<Input> {
        let stream = self.plan.execute(0, Arc::clone(context))?;
        Ok(Input { stream, keys: self.keys.clone(), time: Arc::clone(&self.time) })
    }
}

/// The driving columns keep their positions, so their sort expressions also apply to the output.
fn properties(driving: &Side, schema: SchemaRef) -> Arc<PlanProperties> {
    let mut equivalence = EquivalenceProperties::new(Arc::clone(&schema));
    equivalence.add_ordering(driving.ordering());
    for (index, field) in schema.fields().iter().enumerate().rev().take(2) {
        equivalence.add_ordering([PhysicalSortExpr::new_default(Arc::new(Column::new(field.name(), index)))]);
    }
    let partitioning = Partitioning::UnknownPartitioning(1);
    Arc::new(PlanProperties::new(equivalence, partitioning, EmissionType::Incremental, Boundedness::Bounded))
}

/// Requires each input as one partition, sorted by its keys and time.
#[derive(Clone, Debug)]
pub(crate) struct MergeJoinExec {
    driving: Side,
    other: Side,
    matching: Matching,
    residual: Option<Arc<dyn PhysicalExpr>>,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for MergeJoinExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Matching { first, last_inclusive, keep, is_semi } = self.matching;
        let bound =
            |ticks: Option<i64>| ticks.map_or_else(|| "unbounded".to_owned(), |ticks| ticks.to_string());
        let (first, last, keys) = (bound(first), bound(last_inclusive), self.driving.keys.len());
        write!(f, "MergeJoinExec: offsets=[{first}, {last}], keep={keep:?}, keys={keys}, semi={is_semi}")
    }
}

impl ExecutionPlan for MergeJoinExec {
    fn name(&self) -> &str {
        "MergeJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        [&self.driving, &self.other]
            .map(|side| LexOrdering::new(side.ordering()).map(OrderingRequirements::from))
            .into()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.driving.plan, &self.other.plan]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        let sides = [&self.driving, &self.other].into_iter();
        let exprs = sides.flat_map(|side| side.keys.iter().chain([&side.time]).chain(&side.order));
        for expr in exprs.chain(&self.residual) {
            if f(expr)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Ok([driving, other]) = <[_; 2]>::try_from(children) else {
            return internal_err!("a join has two inputs");
        };
        let mut join = Arc::unwrap_or_clone(self);
        (join.driving.plan, join.other.plan) = (driving, other);
        Ok(Arc::new(join))
    }

    fn execute(&self, _partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let converter = key_converter(&self.driving.keys, &self.driving.plan.schema())?;
        let output = Output::new(self.schema(), self.residual.clone(), context.session_config().batch_size());
        let memory = QueryMemory::of(&context).reservation("rows of a join window");
        let (driving, other) = (self.driving.open(&context)?, self.other.open(&context)?);
        let merge = Merge::new(driving, other, converter, self.matching, output, memory);
        let stream = futures::stream::try_unfold(merge, |mut merge| async move {
            Ok::<_, DataFusionError>(merge.next().await?.map(|batch| (batch, merge)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream)))
    }
}
