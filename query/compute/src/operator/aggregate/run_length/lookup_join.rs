//! Joins the rows of a scan with a small table on their way into an aggregation.
//!
//! DataFusion's hash join hashes and compares the key of every row, and copies the text of its matches. This one looks
//! up each local group of keys once ([`probe`]), and returns the text of both sides as dictionaries ([`table`]).

mod columns;
mod probe;
mod table;

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow_schema::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, JoinType, Result as DfResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};

use super::input::{self, Input};
use crate::operator::aggregate::lineage::{depends_only_on, scan_columns};
use crate::operator::aggregate::rewrite::{AggregateRule, Replacement, swap_input};
use crate::operator::cooperative::yielding;
use crate::operator::node::Batches;
use crate::source::ScanColumn;
use columns::is_text;
use probe::Prober;
use table::Table;

type Expr = Arc<dyn PhysicalExpr>;
type Plan = Arc<dyn ExecutionPlan>;
type Loaded = Result<Arc<Table>, Arc<DataFusionError>>;

/// Must run directly before [`RUN_LENGTH`](super::RUN_LENGTH).
pub const LOOKUP_JOIN: AggregateRule = AggregateRule { name: "LookupJoin", rewrite };

fn rewrite(aggregate: &AggregateExec) -> Replacement {
    let Some(input) = with_lookups(aggregate.input())? else { return Ok(None) };
    // No other aggregation reads dictionaries.
    if super::rewrite(aggregate)?.is_none() {
        return Ok(None);
    }
    Ok(Some(Arc::new(swap_input(aggregate, input)?)))
}

/// `None` unless `plan` only filters and projects a join that gains from lookups.
fn with_lookups(plan: &Plan) -> Replacement {
    let keep = || ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let (inner, columns) = (with_lookups(join.right())?, scan_columns(join.right()));
        if (inner.is_none() && columns.is_none()) || !is_suitable(join, &columns.unwrap_or_default()) {
            return Ok(None);
        }
        let probe = inner.unwrap_or_else(|| Arc::clone(join.right()));
        return LookupJoinExec::plan(join, vec![Arc::clone(join.left()), probe], keep()).map(Some);
    }
    let passes_on = plan.is::<ProjectionExec>() || (plan.is::<FilterExec>() && plan.fetch().is_none());
    let Some(input) = plan.children().pop().filter(|_| passes_on) else { return Ok(None) };
    with_lookups(input)?.map(|input| Arc::clone(plan).replace_children(vec![input], keep())).transpose()
}

/// Whether `join` is on tags or text. `columns` are the scan columns of its probe side, as far as they are known.
fn is_suitable(join: &HashJoinExec, columns: &[Option<ScanColumn>]) -> bool {
    let is_tag = |part: &Expr| {
        let source = columns.get(part.downcast_ref::<Column>()?.index());
        Some(matches!(source, Some(Some(ScanColumn::Tag(_) | ScanColumn::Tbname))))
    };
    let repeats = |(build, probe): &(Expr, Expr)| match (
        build.data_type(&join.left().schema()),
        probe.data_type(&join.right().schema()),
    ) {
        (Ok(one), Ok(other)) if one == other => {
            let is_discrete = one.is_integer() || one == DataType::Boolean;
            is_text(&one) || (is_discrete && depends_only_on(probe, &is_tag))
        }
        _ => false,
    };
    matches!(join.join_type(), JoinType::Inner | JoinType::Right)
        && *join.partition_mode() == PartitionMode::CollectLeft
        && join.filter().is_none()
        && join.fetch().is_none()
        && join.on().iter().all(repeats)
}

/// A hash join that an aggregation can [open](Self::open) with dictionaries. Any other reader gets DataFusion's join.
pub(super) struct LookupJoinExec {
    join: Arc<HashJoinExec>,
    /// The build side, which all partitions share.
    table: OnceLock<Shared<BoxFuture<'static, Loaded>>>,
    metrics: ExecutionPlanMetricsSet,
}

impl LookupJoinExec {
    fn plan(join: &HashJoinExec, inputs: Vec<Plan>, options: ReplaceChildrenOptions) -> DfResult<Plan> {
        let builder = match options.children_properties {
            ChildrenPropertiesMode::Keep => join.builder(),
            ChildrenPropertiesMode::Recompute => join.builder().recompute_properties(),
        };
        let join = Arc::new(builder.reset_state().with_new_children(inputs)?.build()?);
        Ok(Arc::new(Self { join, table: OnceLock::new(), metrics: ExecutionPlanMetricsSet::new() }))
    }

    /// The joined rows of `partition`, in the order of the probe side.
    pub(super) fn open(&self, partition: usize, context: &Arc<TaskContext>) -> DfResult<Input> {
        let (batches, columns) = input::open(self.join.right(), partition, context)?;
        let mut prober = Prober::new(&self.join, columns, context.session_config().batch_size())?;
        let (schema, is_inner) = (prober.schema(), *self.join.join_type() == JoinType::Inner);
        let table = self.table.get_or_init(|| {
            let table = Table::load(Arc::clone(&self.join), Arc::clone(context));
            table.map(|table| table.map(Arc::new).map_err(Arc::new)).boxed().shared()
        });
        let joined = table.clone().map(move |table: Loaded| -> DfResult<Batches> {
            let table = table.map_err(DataFusionError::Shared)?;
            if is_inner && table.is_empty() {
                return Ok(stream::empty().boxed());
            }
            Ok(batches.map(move |batch| prober.probe(&table, batch?)).try_flatten().boxed())
        });
        let baseline = BaselineMetrics::new(&self.metrics, partition);
        let joined = stream::once(joined)
            .try_flatten()
            .inspect_ok(move |batch| baseline.record_output(batch.num_rows()));
        let joined = yielding(Box::pin(RecordBatchStreamAdapter::new(schema, joined.boxed())));
        Ok(input::of_scan(self.join.schema(), joined))
    }
}

impl fmt::Debug for LookupJoinExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LookupJoinExec").field("join", &self.join).finish_non_exhaustive()
    }
}

impl DisplayAs for LookupJoinExec {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lookup: ")?;
        self.join.fmt_as(t, f)
    }
}

impl ExecutionPlan for LookupJoinExec {
    fn name(&self) -> &str {
        "LookupJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.join.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.join.children()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expr) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> DfResult<Plan> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Plan>,
        options: ReplaceChildrenOptions,
    ) -> DfResult<Plan> {
        Self::plan(&self.join, children, options)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        self.join.execute(partition, context)
    }
}
