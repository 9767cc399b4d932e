//! Aggregations by table. The rows of a table come from one vnode, so where its name is among the keys no group has rows of
//! two, and what a vnode's rows come to is finished beside them. Others have to bring the states of all vnodes together
//! first.

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::{
    Boundedness, ChildrenPropertiesMode, EmissionType, ReplaceChildrenOptions,
};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties,
};

use crate::operator::once::Once;
use crate::operator::runs::scanned;
use crate::operator::sums::fed;
use crate::source::ScanColumn;

/// Finishes aggregations by table vnode by vnode. It has to stand before the rule that brings rows of one key together.
#[derive(Debug)]
pub(crate) struct GroupTables;

impl PhysicalOptimizerRule for GroupTables {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let by_table = node.downcast_ref::<AggregateExec>().filter(|last| is_by_table(last));
            let by_table = by_table.map(|last| TableAggregate::over(last, Arc::clone(last.input())));
            Ok(match by_table.transpose()? {
                Some(by_table) => Transformed::yes(Arc::new(by_table) as Arc<dyn ExecutionPlan>),
                None => Transformed::no(node),
            })
        })
        .data()
    }

    fn name(&self) -> &str {
        "GroupTables"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether `last` finishes an aggregation of a scan's rows of which the table's name is a key.
fn is_by_table(last: &AggregateExec) -> bool {
    let partial = last.input().downcast_ref::<AggregateExec>();
    let Some(partial) = partial.filter(|partial| matches!(partial.mode(), AggregateMode::Partial)) else {
        return false;
    };
    let keys = partial.group_expr();
    let is_plain = matches!(last.mode(), AggregateMode::FinalPartitioned)
        && !keys.has_grouping_set()
        && last.limit_options().is_none();
    let Some(columns) = scanned(partial.input()).filter(|_| is_plain) else { return false };
    let is_name = |key: &Arc<dyn PhysicalExpr>| {
        // As text it still tells tables apart.
        let text = key.downcast_ref::<CastExpr>().filter(|cast| cast.cast_type().is_string());
        let column = text.map_or(key, CastExpr::expr).downcast_ref::<Column>();
        column.and_then(|column| *columns.get(column.index())?) == Some(ScanColumn::Tbname)
    };
    keys.expr().iter().any(|(key, _)| is_name(key))
}

/// The last step of an aggregation, of each partition by itself.
#[derive(Debug)]
struct TableAggregate {
    last: AggregateExec,
    properties: Arc<PlanProperties>,
}

impl TableAggregate {
    fn over(last: &AggregateExec, input: Arc<dyn ExecutionPlan>) -> DfResult<Self> {
        let partitions = input.properties().partitioning.partition_count();
        let last = finishing(last, input)?;
        let properties = PlanProperties::new(
            EquivalenceProperties::new(last.schema()),
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Final,
            Boundedness::Bounded,
        );
        Ok(Self { last, properties: Arc::new(properties) })
    }
}

/// The last step over all of `input`.
fn finishing(last: &AggregateExec, input: Arc<dyn ExecutionPlan>) -> DfResult<AggregateExec> {
    AggregateExec::try_new(
        AggregateMode::Final,
        last.group_expr().clone(),
        last.aggr_expr().to_vec(),
        last.filter_expr().to_vec(),
        input,
        last.input_schema(),
    )
}

impl DisplayAs for TableAggregate {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ByTable: ")?;
        self.last.fmt_as(t, f)
    }
}

impl ExecutionPlan for TableAggregate {
    fn name(&self) -> &str {
        "TableAggregate"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![self.last.input()]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        self.last.apply_expressions(f)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("an aggregation has one input") };
        Ok(Arc::new(match options.children_properties {
            ChildrenPropertiesMode::Keep => {
                Self { last: fed(&self.last, input)?, properties: Arc::clone(&self.properties) }
            }
            ChildrenPropertiesMode::Recompute => Self::over(&self.last, input)?,
        }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let states = self.last.input().execute(partition, Arc::clone(&context))?;
        fed(&self.last, Once::plan(states)?)?.execute(0, context)
    }
}
