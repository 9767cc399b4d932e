//! The part of a plan that runs beside a vnode: a scan and the operators above it that work on each vnode separately.

use std::sync::Arc;

use compute::function::encode_udf;
use compute::operator::aggregate::StrategyKind;
use compute::operator::cooperative::{InsertYields, YieldExec};
use compute::operator::scan::{Reading, ScanParts, VnodeScan};
use compute::operator::spill::{SpillExec, UseSpilling};
use compute::operator::steps::StepsExec;
use compute::source::{TableUids, VnodeSource};
use compute::tree::Tree as _;
use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule as _;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use model::ColumnId;
use serde::{Deserialize, Serialize};

use super::codec::{
    decode_operator, decode_schema, encode_bounds, encode_operator, encode_schema, encode_within, malformed,
};
use super::request::WireScanRequest;

/// A chain of operators over one scan, without its yield and spill nodes.
#[derive(Debug)]
pub(super) struct Fragment {
    scan: ScanParts,
    /// Bottom up.
    operators: Vec<Arc<dyn ExecutionPlan>>,
}

type Sources = [Arc<dyn VnodeSource>];

impl Fragment {
    /// `plan` as a fragment, with the vnodes of its scan. `None` if part of it must run on the coordinator.
    pub(super) fn of(plan: &Arc<dyn ExecutionPlan>) -> DfResult<Option<(Self, &Sources)>> {
        let mut operators = Vec::new();
        let mut node = SpillExec::inner(YieldExec::below(plan));
        loop {
            if let Some(scan) = node.downcast_ref::<VnodeScan>() {
                operators.reverse();
                return Ok(Some((Self { scan: scan.parts(), operators }, scan.vnodes())));
            }
            let &[input] = node.children().as_slice() else { return Ok(None) };
            if !is_per_partition(node, input) || needs_coordinator(node)? {
                return Ok(None);
            }
            operators.push(Arc::clone(node));
            node = SpillExec::inner(YieldExec::below(input));
        }
    }

    pub(super) const fn of_scan(scan: ScanParts) -> Self {
        Self { scan, operators: Vec::new() }
    }

    /// A plan with one partition and fresh state, which reads `vnode`.
    pub(super) fn plan(&self, vnode: Arc<dyn VnodeSource>) -> DfResult<Arc<dyn ExecutionPlan>> {
        let mut plan: Arc<dyn ExecutionPlan> = Arc::new(VnodeScan::from_parts(self.scan.clone(), vnode)?);
        for operator in &self.operators {
            let recompute = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
            plan = Arc::clone(operator).replace_children(vec![plan], recompute)?.reset_state()?;
        }
        executable(plan)
    }

    /// With `within`, the decoded plan reads only those tables.
    pub(super) fn encode(&self, within: Option<&TableUids>) -> DfResult<Vec<u8>> {
        let operator = |operator: &Arc<dyn ExecutionPlan>| match StrategyKind::of(operator) {
            Some((kind, aggregate)) => Ok((Some(kind), encode_operator(Arc::new(aggregate.clone()))?)),
            None => Ok((None, encode_operator(Arc::clone(operator))?)),
        };
        let ScanParts { request, output, reading, ordering, tag_ids, fetch } = &self.scan;
        let bounds = request.bounds.iter().map(|bounds| Ok((None, encode_bounds(bounds)?)));
        let of_scan = within.into_iter().map(|tables| Ok((None, encode_within(tables)?))).chain(bounds);
        let wire = WireFragment {
            request: WireScanRequest::encode(request)?,
            output: encode_schema(output)?,
            reading: *reading,
            ordering: ordering.clone(),
            tag_ids: tag_ids.to_vec(),
            fetch: *fetch,
            operators: of_scan.chain(self.operators.iter().map(operator)).collect::<DfResult<_>>()?,
        };
        postcard::to_vec(&wire).map_err(malformed)
    }

    /// As [`Self::plan`] of the fragment that `bytes` encode.
    pub(super) fn decode_plan(
        bytes: &[u8],
        vnode: Arc<dyn VnodeSource>,
        context: &TaskContext,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let wire: WireFragment = postcard::from_bytes(bytes).map_err(malformed)?;
        let scan = ScanParts {
            request: wire.request.decode(context)?,
            output: decode_schema(&wire.output)?,
            reading: wire.reading,
            ordering: wire.ordering,
            tag_ids: wire.tag_ids.into(),
            fetch: wire.fetch,
        };
        let mut plan: Arc<dyn ExecutionPlan> = Arc::new(VnodeScan::from_parts(scan, vnode)?);
        for (strategy, operator) in wire.operators {
            plan = decode_operator(&operator, plan, context)?;
            if let Some(strategy) = strategy {
                plan = strategy.apply(plan)?;
            }
        }
        executable(plan)
    }
}

/// Restores the nodes that a fragment omits.
fn executable(plan: Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
    let config = ConfigOptions::default();
    InsertYields.optimize(UseSpilling.optimize(plan, &config)?, &config)
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireFragment {
    request: WireScanRequest,
    output: Vec<u8>,
    reading: Reading,
    ordering: Vec<usize>,
    tag_ids: Vec<ColumnId>,
    fetch: Option<usize>,
    operators: Vec<(Option<StrategyKind>, Vec<u8>)>,
}

/// Whether each partition of `node` depends only on the same partition of `input`.
fn is_per_partition(node: &Arc<dyn ExecutionPlan>, input: &Arc<dyn ExecutionPlan>) -> bool {
    let partitions = |plan: &Arc<dyn ExecutionPlan>| plan.properties().partitioning.partition_count();
    let is_known = node.is::<FilterExec>()
        || node.is::<ProjectionExec>()
        || node.is::<AggregateExec>()
        || node.is::<SortExec>()
        || node.is::<LocalLimitExec>()
        || node.is::<GlobalLimitExec>()
        || node.is::<StepsExec>()
        || StrategyKind::of(node).is_some();
    is_known && partitions(node) == partitions(input)
}

/// Whether `node` would lose something on its way to another node.
fn needs_coordinator(node: &Arc<dyn ExecutionPlan>) -> DfResult<bool> {
    let aggregate = StrategyKind::of(node).map(|(_, aggregate)| aggregate).or_else(|| node.downcast_ref());
    // The encoding omits that the optimizer has reversed the order of a call.
    let mut found =
        aggregate.is_some_and(|aggregate| aggregate.aggr_expr().iter().any(|call| call.is_reversed()));
    node.apply_expressions(&mut |expr| {
        found |= expr.any_node(&mut |part| Ok(is_local(part)))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// `RAND(seed)` is one sequence for the whole statement, and each task would start it again. Only the coordinator has
/// the result of a subquery.
fn is_local(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.is_volatile_node()
        || expr.is::<ScalarSubqueryExpr>()
        || expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| encode_udf(call.fun()).is_err())
}
