//! Decides which groups need a rebalance, and computes their next assignments.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;
use model::{ConsumerId, VgroupId};

use super::Coordinator;
use super::lineage::database_of;
use crate::rebalance::{Assignment, rebalance};
use crate::state::{Command, Group, GroupKey, MnodeState, Owner, Rebalance};

impl Coordinator {
    /// The rebalances that are due. Groups with a pending switch are skipped, and their membership changes are handled
    /// when it ends. Many consumers that join at once therefore cause two hand-overs, not one each.
    #[must_use]
    pub fn plan(&self, state: &MnodeState) -> Vec<Command> {
        let wanted = state.wanted_members();
        let unapplied = unapplied(state);
        let no_members = BTreeSet::new();
        let mut commands = Vec::new();
        for (key, group) in state.groups() {
            let members = wanted.get(key).unwrap_or(&no_members);
            // Every change of any group comes here, so the many groups without members must cost little.
            if members.is_empty() && !unapplied.contains(key) && is_at_rest(state, key, group) {
                continue;
            }
            let vgroups: BTreeSet<VgroupId> =
                state.catalog().topic_vgroups(key.topic).iter().copied().cold_collect();
            let lineage = self.lineage(state, key, group);
            let reachable = lineage.select(|v| self.offline(v).is_none());
            let served = lineage.select(|v| !self.is_down(v));
            let readers = readers(state, key, members);
            let fixed = self.queue_assignment(state, key, members, &lineage);
            let owner_in = |roots: &Assignment, v| roots.owners.get(&lineage.root(v)).copied().flatten();
            let is_expected = |v, owner: Option<ConsumerId>| match &fixed {
                Some(roots) => owner == owner_in(roots, v),
                None => owner.is_some() != members.is_empty(),
            };
            let due = match group.pending {
                Some(_) => self.has_failed(key),
                None => {
                    unapplied.contains(key)
                        || group.members != *members
                        || !group.is_up_to_date(members, &vgroups, &served, &reachable, is_expected)
                        || (fixed.is_none() && !group.is_balanced_among(&readers, &lineage.roots(&reachable)))
                }
            };
            if due {
                // A new member must not get a stale offline status, so such vgroups are sent an owner again now.
                let joins = group.pending.is_none() && !members.is_subset(&group.members);
                let offered =
                    lineage.select(|v| self.offline(v).is_none() || (joins && self.should_offer_owner(v)));
                let roots = fixed
                    .unwrap_or_else(|| rebalance(&group.assignment(), &readers, &lineage.roots(&offered)));
                let owner = |v| owner_in(&roots, v);
                commands.push(Command::Rebalance(Rebalance {
                    key: key.clone(),
                    from_epoch: group.last_epoch(),
                    members: members.clone(),
                    next: Assignment { owners: offered.into_iter().map(|v| (v, owner(v))).cold_collect() },
                }));
            }
        }
        commands
    }
}

impl Group {
    /// Whether the current owners need no change: every reachable vgroup has a settled entry whose owner `is_expected`,
    /// and no vgroup that is down has an owner.
    fn is_up_to_date(
        &self,
        members: &BTreeSet<ConsumerId>,
        vgroups: &BTreeSet<VgroupId>,
        served: &BTreeSet<VgroupId>,
        reachable: &BTreeSet<VgroupId>,
        is_expected: impl Fn(VgroupId, Option<ConsumerId>) -> bool,
    ) -> bool {
        let settled = |v: &VgroupId| match self.owners.get(v) {
            Some(owner) => owner.settled && is_expected(*v, owner.consumer),
            // A group without members has nothing to do with a new vgroup.
            None => members.is_empty(),
        };
        let is_valid = |(v, owner): (&VgroupId, &Owner)| match owner.consumer {
            Some(_) => served.contains(v),
            None => vgroups.contains(v),
        };
        self.owners.iter().all(is_valid) && reachable.iter().all(settled)
    }

    /// Whether the reachable vgroups are spread evenly over `readers`, and no other consumer has any. With unchanged
    /// members, only a GRANT or REVOKE makes this false.
    fn is_balanced_among(&self, readers: &BTreeSet<ConsumerId>, reachable: &BTreeSet<VgroupId>) -> bool {
        let mut shares: BTreeMap<ConsumerId, u32> = readers.iter().map(|reader| (*reader, 0)).cold_collect();
        let owned = self.owners.iter().filter(|(vgroup, _)| reachable.contains(vgroup));
        for owner in owned.filter_map(|(_, owner)| owner.consumer) {
            match shares.get_mut(&owner) {
                Some(share) => *share += 1,
                None => return false,
            }
        }
        let (least, most) = (shares.values().min(), shares.values().max());
        least.zip(most).is_none_or(|(least, most)| most - least <= 1)
    }
}

/// Whether the group has no members, and every vgroup that has heard of it knows that.
fn is_at_rest(state: &MnodeState, key: &GroupKey, group: &Group) -> bool {
    let Some(database) = database_of(state, key) else { return false };
    let is_released = |(vgroup, owner): (&VgroupId, &Owner)| {
        owner.settled
            && owner.consumer.is_none()
            && (database.vgroups.contains(vgroup) || database.is_retired(*vgroup))
    };
    !group.is_used() && group.owners.iter().all(is_released)
}

/// The members that may be assigned vgroups. A member that loses the privilege to read stays in the group, and its
/// vgroups go to the others. If no member has the privilege, all keep their vgroups until one gets it back.
fn readers(state: &MnodeState, key: &GroupKey, members: &BTreeSet<ConsumerId>) -> BTreeSet<ConsumerId> {
    let Some(topic) = state.catalog().topic_by_id(key.topic) else { return members.clone() };
    let may_read =
        |id: &&ConsumerId| state.consumer(**id).is_ok_and(|c| state.privileges(&c.user).may_subscribe(topic));
    let readers: BTreeSet<ConsumerId> = members.iter().filter(may_read).copied().cold_collect();
    if readers.is_empty() { members.clone() } else { readers }
}

/// The groups in which a consumer's subscription change is not applied yet. The member list usually differs too, except
/// if a leaving consumer was never listed, or a deleted one is still listed and has subscribed again.
fn unapplied(state: &MnodeState) -> BTreeSet<GroupKey> {
    let mut keys = BTreeMap::new();
    for consumer in state.consumers() {
        for topic in consumer.topics.symmetric_difference(&consumer.target) {
            keys.insert(GroupKey { topic: *topic, group: consumer.group.clone() }, ());
        }
    }
    keys.into_keys().cold_collect()
}
