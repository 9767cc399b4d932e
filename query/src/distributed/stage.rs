//! Cuts a plan into stages.
//!
//! A stage has one task for each partition that it replaces, in the same order. The operators above it therefore keep
//! the partitioning and ordering that they were planned with.

use std::sync::Arc;

use compute::operator::scan::VnodeScan;
use compute::source::VnodeSource;
use compute::tree::Tree as _;
use datafusion::common::{Result as DfResult, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion_distributed::{NetworkBoundary as _, NetworkCoalesceExec, Stage};
use model::DnodeId;

use super::fragment::Fragment;
use super::task::{StageTasks, TaskExec};

/// Whether `plan` scans a vgroup on another node that passes `test`.
pub(super) fn scans_node(plan: &Arc<dyn ExecutionPlan>, test: &dyn Fn(DnodeId) -> bool) -> DfResult<bool> {
    plan.any_node(&mut |node| {
        let vnodes = node.downcast_ref::<VnodeScan>().map(VnodeScan::vnodes).unwrap_or_default();
        Ok(vnodes.iter().filter_map(|vnode| vnode.remote()).any(|remote| test(remote.dnode)))
    })
}

fn any_remote(vnodes: &[Arc<dyn VnodeSource>]) -> bool {
    vnodes.iter().any(|vnode| vnode.remote().is_some())
}

pub(super) struct Splitter<'a> {
    /// 32 hexadecimal digits.
    query_id: &'a str,
    coordinator: DnodeId,
    context: &'a Arc<TaskContext>,
    stages: usize,
}

impl<'a> Splitter<'a> {
    pub(super) fn new(query_id: &'a str, coordinator: DnodeId, context: &'a Arc<TaskContext>) -> Self {
        Self { query_id, coordinator, context, stages: 0 }
    }

    /// Replaces each largest fragment that reads a remote vgroup with a stage.
    pub(super) fn split(&mut self, plan: &Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
        if let Some((fragment, vnodes)) = Fragment::of(plan)? {
            return if any_remote(vnodes) { self.stage(fragment, vnodes) } else { Ok(Arc::clone(plan)) };
        }
        if plan.children().is_empty() {
            return Ok(Arc::clone(plan));
        }
        let inputs = plan.children().into_iter().map(|input| self.split(input)).collect::<DfResult<_>>()?;
        Arc::clone(plan).replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
    }

    fn stage(
        &mut self,
        fragment: Fragment,
        vnodes: &[Arc<dyn VnodeSource>],
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let tasks = StageTasks::new(fragment, vnodes.to_vec(), self.coordinator, Arc::clone(self.context))?;
        let boundary = NetworkCoalesceExec::try_new(TaskExec::stage(tasks)?, vnodes.len(), 1)?;
        // The library's planner would assign these ids, but it also removes stages that have only one task.
        self.stages += 1;
        let mut stage = boundary.input_stage().clone();
        if let Stage::Local(stage) = &mut stage {
            stage.query_id =
                self.query_id.parse().map_err(|_| internal_datafusion_err!("invalid query id"))?;
            stage.num = self.stages;
        }
        Ok(boundary.with_input_stage(stage)?)
    }
}
