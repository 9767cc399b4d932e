//! Changes of the cluster: the statements, and the leader's task that makes the cluster match the state.
//!
//! A statement only records what is wanted. [`run`] derives all remaining work from the state, so the work continues after
//! a crash or on another leader.

mod causes;
mod databases;
mod drop_dnode;
mod drop_vgroup;
mod leader_plan;
mod leaders;
mod mnodes;
mod moves;
mod plan;
mod register;
mod server_databases;
mod statements;
#[cfg(test)]
mod tests;
mod upgrade;
mod view;
mod vnode_steps;
mod wait;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use model::cold::ColdCollect as _;
use model::{DnodeId, Error, Result, VgroupId};
use tokio::time::sleep;
use tracing::{debug, info, warn};

pub(super) use drop_dnode::drop_transaction;
pub(super) use vnode_steps::{create_vgroup, replace_vgroup, split_vgroup};

use super::Inner;
use super::jobs::bounded;
use crate::state::{ClusterCommand, Command, MnodeState};

/// How often the leader looks for dnodes that came online, and retries a step that failed.
const POLL: Duration = Duration::from_millis(250);
/// How often the leader asks whether retired vgroups are drained.
const RETIRED_POLL: Duration = Duration::from_secs(2);
/// Vgroups that are asked at once.
const CALLS_AT_ONCE: usize = 16;

/// Runs on the leader until it is dropped or the mnode closes.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut stop = inner.stop.subscribe();
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        _ = async { tokio::join!(manage_dnodes(&inner), moves::run(&inner), leaders::run(&inner), server_databases::run(&inner), drop_retired(&inner)) } => {}
    }
}

async fn manage_dnodes(inner: &Inner) {
    let mut is_confirmed = false;
    let mut shortage = mnodes::Shortage::default();
    let mut changes = inner.notices.changes();
    loop {
        changes.mark_unchanged();
        let is_cluster = inner.read(|state| state.cluster_id().is_some());
        if is_cluster {
            let updated = inner.update_members(is_confirmed).await;
            is_confirmed =
                updated.inspect_err(|error| report("cannot update the mnode group", error)).is_ok();
            inner.read(|state| shortage.warn_if_due(state));
        }
        tokio::select! {
            _ = changes.changed() => {}
            () = sleep(POLL), if is_cluster => {}
        }
    }
}

async fn drop_retired(inner: &Inner) {
    let mut changes = inner.notices.changes();
    loop {
        changes.mark_unchanged();
        let retired: Vec<VgroupId> = inner.read(|state| {
            let databases = state.catalog().databases();
            databases.flat_map(|database| &database.info.splits.retired).map(|r| r.vgroup).collect()
        });
        if retired.is_empty() {
            let _ = changes.changed().await;
            continue;
        }
        // Waiting first lets requests that were routed by the old layout finish.
        sleep(RETIRED_POLL).await;
        let forget = async |vgroup| {
            if let Err(error) = inner.forget_if_drained(vgroup).await {
                report("cannot drop a retired vgroup", &error.about(format_args!("vgroup={vgroup}")));
            }
        };
        futures::stream::iter(retired).for_each_concurrent(CALLS_AT_ONCE, forget).await;
    }
}

impl Inner {
    async fn submit_cluster(&self, command: ClusterCommand) -> Result<()> {
        self.submit(&Command::Cluster(command)).await.map(drop)
    }

    fn can_apply(&self, command: ClusterCommand) -> bool {
        self.read(|state| state.check(&Command::Cluster(command)).is_ok())
    }

    /// Adds missing mnodes, makes the Raft membership follow the state, and removes drained dnodes.
    ///
    /// A half-finished change can look complete in the Raft status, so the status is trusted only if it `is_confirmed` by
    /// an earlier success in this term.
    async fn update_members(&self, is_confirmed: bool) -> Result<()> {
        self.add_missing_mnodes().await?;
        let status = self.group.status().borrow().clone();
        for dnode in self.view(|view| view.leaving()).into_iter().filter(|id| !status.voters.contains(id)) {
            if self.can_apply(ClusterCommand::RemoveDnode { dnode }) {
                self.submit_cluster(ClusterCommand::RemoveDnode { dnode }).await?;
                info!(%dnode, "dnode dropped");
            }
        }
        let (voters, learners) = self.view(|view| {
            let voters = view.next_voters(&status.voters);
            let others = view.state.dnodes().map(|dnode| dnode.id).filter(|id| !voters.contains(id));
            let learners: Vec<DnodeId> = others.collect();
            (voters, learners)
        });
        if is_confirmed && set(&voters) == set(&status.voters) && set(&learners) == set(&status.learners) {
            return Ok(());
        }
        self.group.set_members(&voters, &learners).await
    }

    async fn forget_if_drained(&self, vgroup: VgroupId) -> Result<()> {
        let forget = |drained| ClusterCommand::ForgetRetired { vgroup, drained, final_state: None };
        let drained = !self.can_apply(forget(false));
        if drained && !(self.can_apply(forget(true)) && bounded(self.vnodes.is_drained(vgroup)).await?) {
            return Ok(());
        }
        let final_state = if self.read(MnodeState::has_kafka_partitions) {
            let asked = bounded(self.vnodes.final_state(vgroup)).await;
            // A vgroup that nothing reads is dropped even while it is offline.
            if drained { Some(asked?) } else { asked.ok() }
        } else {
            None
        };
        self.submit_cluster(ClusterCommand::ForgetRetired { vgroup, drained, final_state }).await?;
        info!(%vgroup, "retired vgroup dropped");
        Ok(())
    }
}

fn set(ids: &[DnodeId]) -> BTreeSet<DnodeId> {
    ids.iter().copied().cold_collect()
}

/// Logs a step that will be retried. Retryable errors are normal while a replica catches up or a leader changes.
fn report(what: &str, error: &Error) {
    if error.code().may_retry() {
        debug!(%error, "{what}; will retry");
    } else {
        warn!(%error, "{what}; will retry");
    }
}
