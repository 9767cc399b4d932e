//! Changes a group's members: add as learner, catch up, promote, remove.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::cold::ColdCollect as _;
use model::{Code, DnodeId, Error, Result};
use openraft::{ChangeMembers, EmptyNode};

use crate::core::Core;
use crate::replica::Replica;
use crate::types::{MembershipExt, membership_of};

/// How long one call waits for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

impl Replica {
    pub(crate) async fn set_members(
        self: &Arc<Self>,
        voters: &[DnodeId],
        learners: &[DnodeId],
    ) -> Result<()> {
        let ids =
            |nodes: &[DnodeId]| nodes.iter().map(|node| u64::from(node.0)).cold_collect::<BTreeSet<_>>();
        let (node, voters) = (self.shared.node, ids(voters));
        let all = &voters | &ids(learners);
        let has_others = all != BTreeSet::from([node]);
        if voters.is_empty() || (self.network().is_none() && has_others) {
            let group = self.shared.group;
            return Err(Error::with(Code::InvalidPlacement, format_args!("group={group} voters={voters:?}")));
        }
        let core = if has_others { self.growing().await? } else { self.leading().await? };
        let _one_at_a_time = self.step("another change is running", self.changing_members.lock()).await?;
        let committed = || self.shared.progress.lock().membership == *self.shared.members();
        self.step("the previous change is not committed", self.await_metrics(&core, committed)).await?;
        let nodes = || self.shared.members().nodes().map(|(id, _)| *id).cold_collect::<BTreeSet<_>>();
        let missing = &all - &nodes();
        if !missing.is_empty() {
            self.change(
                &core,
                ChangeMembers::AddNodes(missing.into_iter().map(|id| (id, EmptyNode {})).cold_collect()),
            )
            .await?;
        }
        if !voters.contains(&node) {
            return self.hand_over(&core, voters).await;
        }
        self.set_voters(&core, voters).await?;
        let extra = &nodes() - &all;
        if !extra.is_empty() {
            self.change(&core, ChangeMembers::RemoveNodes(extra)).await?;
        }
        self.refresh();
        // A deposed leader may find nothing to change in a membership that is out of date.
        self.read_barrier().await
    }

    /// Makes one of `voters` the leader, which then removes this node.
    async fn hand_over(&self, core: &Core, voters: BTreeSet<u64>) -> Result<()> {
        let successors = || {
            let members = self.shared.members();
            let is_fit =
                |id: &u64| members.membership().has_voter(*id) && self.shared.liveness.lock().is_ready(*id);
            voters.iter().copied().filter(is_fit).collect::<Vec<_>>()
        };
        if successors().is_empty() {
            self.set_voters(core, voters.iter().copied().chain([self.shared.node]).cold_collect()).await?;
        }
        let leader = self.transfer_to_one_of(core, &successors()).await?;
        Err(Error::not_leader(self.shared.group, Some(leader)))
    }

    async fn set_voters(&self, core: &Core, voters: BTreeSet<u64>) -> Result<()> {
        let (node, members) = (self.shared.node, self.shared.members());
        if *members.get_joint_config() == [voters.clone()] {
            return Ok(());
        }
        // Without a working majority of the new voters, the change could neither commit nor be undone.
        let goal = self.shared.progress.lock().applied;
        let is_fit =
            |id| id == node || (core.matched(id) >= goal && self.shared.liveness.lock().is_ready(id));
        let target = membership_of(voters.iter().copied());
        let are_fit = || {
            target.has_quorum(is_fit)
                && voters.iter().all(|id| members.membership().has_voter(*id) || is_fit(*id))
        };
        let fit = async {
            while !are_fit() {
                tokio::time::sleep(crate::liveness::TICK / 10).await;
            }
        };
        self.step("the new voters have not caught up", fit).await?;
        self.change(core, ChangeMembers::ReplaceAllVoters(voters)).await
    }

    async fn change(&self, core: &Core, change: ChangeMembers<u64, EmptyNode>) -> Result<()> {
        let changed =
            self.step("the change is not committed", core.raft.change_membership(change, true)).await?;
        self.refresh();
        match changed {
            Ok(_) => Ok(()),
            Err(error) if error.forward_to_leader().is_some() => Err(self.not_leader()),
            Err(error) => Err(self.incomplete(&error.to_string())),
        }
    }

    async fn step<T>(&self, what: &str, work: impl Future<Output = T>) -> Result<T> {
        self.while_serving(STEP_TIMEOUT, work).await?.ok_or_else(|| self.incomplete(what))
    }

    fn incomplete(&self, why: &str) -> Error {
        Error::text(
            Code::Conflict,
            format!("membership change is incomplete: {why} group={}", self.shared.group),
        )
        .hint("try again; SHOW DNODES shows which nodes are offline")
    }
}
