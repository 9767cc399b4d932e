//! The assignment as a consumer receives it.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::cold::ColdSort as _;
use model::{ConsumerId, Epoch, Error, Result, VgroupId};
use serde::{Deserialize, Serialize};

use super::Coordinator;
use super::lineage::Lineage;
use crate::spec::OffsetReset;
use crate::state::{ConsumerState, Group, GroupKey, MnodeState};
use crate::vnode_control::TopicInfo;

/// A consumer's complete assignment. It is never sent as a delta.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerAssignment {
    /// The consumer's epoch. A different value means that the assignment has changed.
    pub epoch: u64,
    /// `Rebalancing` until the last subscribe is applied on every topic.
    pub state: ConsumerState,
    /// Its group.
    pub group: String,
    /// Its policy for vgroups without a committed offset.
    pub offset_reset: OffsetReset,
    /// Sorted by topic name.
    pub topics: Vec<TopicAssignment>,
}

/// A consumer's part of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicAssignment {
    /// The topic, with its definition's version.
    pub topic: Arc<TopicInfo>,
    /// Epoch of the group's assignment.
    pub epoch: Epoch,
    /// The vgroups, each with the fencing token that polls and commits must carry. The token stays the same while the
    /// consumer keeps the vgroup.
    pub vgroups: Vec<(VgroupId, Epoch)>,
    /// The vgroups that are being revoked. The consumer may still commit to them.
    pub hand_over: Option<HandOver>,
    /// Vgroups of the topic that no member gets until they are back online.
    pub offline: Vec<OfflineVgroup>,
    /// Whether the user may read the topic. If not, the consumer stays a member but receives nothing from it.
    pub permitted: bool,
}

/// A pending hand-over, as seen by a consumer that loses vgroups. The coordinator waits a few seconds at most for its
/// [`Mnode::release`](crate::Mnode::release).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// The epoch of the pending assignment.
    pub epoch: Epoch,
    /// The vgroups that the consumer loses.
    pub revoked: BTreeSet<VgroupId>,
}

/// A vgroup that cannot be assigned.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OfflineVgroup {
    /// The vgroup.
    pub vgroup: VgroupId,
    /// The cause.
    pub error: Error,
}

impl PartialEq for OfflineVgroup {
    fn eq(&self, other: &Self) -> bool {
        let key = |offline: &Self| (offline.vgroup, offline.error.code(), offline.error.message().to_owned());
        key(self) == key(other)
    }
}

impl Eq for OfflineVgroup {}

impl Coordinator {
    /// A consumer's current assignment.
    ///
    /// # Errors
    /// 0x03E6
    pub fn assignment(&self, state: &MnodeState, id: ConsumerId) -> Result<ConsumerAssignment> {
        let consumer = state.consumer(id)?;
        let mut topics: Vec<_> = consumer
            .topics
            .iter()
            .filter_map(|topic| {
                let key = GroupKey { topic: *topic, group: consumer.group.clone() };
                let (topic, group) = (state.catalog().topic_by_id(*topic)?, state.group(&key)?);
                let lineage = self.lineage(state, &key, group);
                Some(TopicAssignment {
                    topic: Arc::clone(topic),
                    epoch: group.epoch,
                    // A vgroup that is down is about to be revoked, and reading it would only fail.
                    vgroups: group
                        .owned_by(id)
                        .filter(|(vgroup, _)| self.is_served(&lineage, *vgroup))
                        .collect(),
                    hand_over: hand_over(group, id),
                    offline: self.offline_vgroups(&lineage, group),
                    permitted: state.privileges(&consumer.user).may_subscribe(topic),
                })
            })
            .collect();
        topics.cold_sort_by(|a, b| a.topic.name.cmp(&b.topic.name));
        Ok(ConsumerAssignment {
            epoch: consumer.epoch,
            state: consumer.state(),
            group: consumer.group.clone(),
            offset_reset: consumer.parameters.offset_reset,
            topics,
        })
    }

    /// A child is withheld with its undrained parent, whose records come first.
    fn is_served(&self, lineage: &Lineage, vgroup: VgroupId) -> bool {
        lineage.chain(vgroup).all(|vgroup| !self.is_down(vgroup))
    }

    /// The offline vgroups without an owner. One that only failed to store a new owner can still be read by its current
    /// owner.
    fn offline_vgroups(&self, lineage: &Lineage, group: &Group) -> Vec<OfflineVgroup> {
        let is_owned = |vgroup: VgroupId| {
            let owner = group.owners.get(&vgroup).and_then(|owner| owner.consumer);
            owner.is_some() && self.is_served(lineage, vgroup)
        };
        let offline = lineage.vgroups().filter(|vgroup| !is_owned(*vgroup)).filter_map(|vgroup| {
            let error = lineage.chain(vgroup).find_map(|vgroup| self.offline(vgroup))?.clone();
            Some(OfflineVgroup { vgroup, error })
        });
        offline.collect()
    }
}

fn hand_over(group: &Group, id: ConsumerId) -> Option<HandOver> {
    let revoked = group.revoked().remove(&id)?;
    Some(HandOver { epoch: group.last_epoch(), revoked })
}
