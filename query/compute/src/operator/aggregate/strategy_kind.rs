//! Names an aggregation's strategy, so that another node can apply it again.

use std::sync::Arc;

use datafusion::common::{Result as DfResult, internal_err};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use serde::{Deserialize, Serialize};

use super::exec::{Strategy, StrategyExec};
use super::per_vnode::PerVnode;
use super::run_length::{RunLength, by_runs};
use super::scan_pushdown::{PUSH_INTO_SCAN, ScanPushdown};

/// The aggregation strategies, as they are named in a plan fragment.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum StrategyKind {
    /// See [`FINALIZE_PER_VNODE`](super::FINALIZE_PER_VNODE).
    PerVnode,
    /// See [`RUN_LENGTH`](super::RUN_LENGTH).
    RunLength,
    /// See [`PUSH_INTO_SCAN`](super::PUSH_INTO_SCAN).
    ScanPushdown,
}

impl StrategyKind {
    /// The strategy of `node` and the aggregation that it computes, if `node` has one.
    pub fn of(node: &Arc<dyn ExecutionPlan>) -> Option<(Self, &AggregateExec)> {
        (Self::PerVnode.matching::<PerVnode>(node))
            .or_else(|| Self::RunLength.matching::<RunLength>(node))
            .or_else(|| Self::ScanPushdown.matching::<ScanPushdown>(node))
    }

    fn matching<S: Strategy>(self, node: &Arc<dyn ExecutionPlan>) -> Option<(Self, &AggregateExec)> {
        node.downcast_ref::<StrategyExec<S>>().map(|node| (self, &node.aggregate))
    }

    /// Reverses [`Self::of`].
    pub fn apply(self, node: Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(aggregate) = node.downcast_ref::<AggregateExec>() else {
            return internal_err!("{} is not an aggregation", node.name());
        };
        Ok(match self {
            Self::PerVnode => StrategyExec::plan(aggregate.clone(), PerVnode),
            Self::RunLength => by_runs(aggregate.clone()),
            Self::ScanPushdown => (PUSH_INTO_SCAN.rewrite)(aggregate)?.unwrap_or(node),
        })
    }
}
