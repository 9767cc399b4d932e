//! Decides when a consumer group leaves the parent of a split, which it never gets back.
//!
//! A reader with `latest` or in snapshot mode skips the parent without a commit, and the next member may want its rows. So
//! the group keeps a skipped parent until it has committed there or in a descendant.

use std::time::Duration;

use model::{Epoch, Result, VgroupId};
use tokio::time::timeout;

use super::Inner;
use super::jobs::bounded;
use crate::coordinator::database_of;
use crate::state::{GroupKey, MnodeState};
use crate::vnode_control::IdleGroup;

/// How long a subscription waits for the vnodes. Without their answers, it may read a skipped parent.
const LEAVE_WAIT: Duration = Duration::from_secs(5);

impl Inner {
    /// Whether a member of the group may still read something in `parent`.
    pub(super) async fn needs_parent(&self, key: &GroupKey, parent: VgroupId) -> Result<bool> {
        let has_backlog = || bounded(self.vnodes.has_backlog(parent, key.topic, &key.group));
        if has_backlog().await? {
            return Ok(true);
        }
        if !self.read(|state| keeps_skipped_parents(state, key))
            || self.has_committed(key, parent).await?
            || !bounded(self.vnodes.shows_records(parent, key.topic)).await?
        {
            // A first commit may have moved the group back meanwhile.
            return has_backlog().await;
        }
        for vgroup in self.read(|state| descendants(state, key, parent)) {
            // One that does not answer must not hide a commit in another.
            if matches!(self.has_committed(key, vgroup).await, Ok(true)) {
                return has_backlog().await;
            }
        }
        Ok(true)
    }

    async fn has_committed(&self, key: &GroupKey, vgroup: VgroupId) -> Result<bool> {
        let with_any_owner = [IdleGroup { key: key.clone(), epoch: Epoch(u64::MAX) }];
        Ok(bounded(self.vnodes.empty_groups(vgroup, &with_any_owner)).await?.is_empty())
    }

    /// Call before a consumer joins with `earliest`. The last member may have skipped a parent, committed in a child and
    /// left between two probes. The new one would then get the parent's old rows after newer ones.
    pub(super) async fn leave_skipped_parents(&self, group: &str, topics: &[String]) {
        let keys: Vec<GroupKey> = self.read(|state| {
            let known = topics.iter().filter_map(|name| state.catalog().topic(name).ok());
            let keys = known.map(|topic| GroupKey { topic: topic.id, group: group.to_owned() });
            keys.filter(|key| keeps_skipped_parents(state, key)).collect()
        });
        for key in &keys {
            if !matches!(timeout(LEAVE_WAIT, self.leave_skipped(key)).await, Ok(Ok(()))) {
                tracing::debug!(group, "cannot check the parents of splits before a subscription");
            }
        }
    }

    async fn leave_skipped(&self, key: &GroupKey) -> Result<()> {
        let mut asked = None;
        loop {
            let oldest = self.read(|state| {
                let group = state.group(key)?;
                let parents = self.notices.coordinator.lock().oldest_parents(state, key, group);
                Some((group.last_epoch(), parents))
            });
            let Some((epoch, parents)) = oldest.as_ref().filter(|_| oldest != asked) else { return Ok(()) };
            for &parent in parents {
                if !self.has_committed(key, parent).await? && !self.needs_parent(key, parent).await? {
                    self.notices.coordinator.lock().drained(key, *epoch, parent);
                    self.notices.look_at_membership();
                }
            }
            asked = oldest;
        }
    }
}

/// The members of a managed group all start alike, and read no child while they have its parent.
fn keeps_skipped_parents(state: &MnodeState, key: &GroupKey) -> bool {
    !state.is_managed_group(&key.group)
}

fn descendants(state: &MnodeState, key: &GroupKey, parent: VgroupId) -> Vec<VgroupId> {
    let Some(database) = database_of(state, key) else { return Vec::new() };
    let is_descendant = |vgroup: &VgroupId| database.ancestors(*vgroup).any(|ancestor| ancestor == parent);
    database.log_vgroups().into_iter().filter(is_descendant).collect()
}
