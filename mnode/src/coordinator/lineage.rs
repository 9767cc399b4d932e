//! The vgroups that a consumer group reads after SPLIT VGROUP.
//!
//! A retired parent and its descendants go to one consumer until the group has drained the parent. A descendant is never
//! assigned without it, so the replicated owners show that a group is past a parent: a descendant has a settled owner
//! entry and the parent has none. A lease keeps every parent, because Kafka clients can commit there at any time.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;
use model::{DatabaseInfo, Epoch, VgroupId};

use super::Coordinator;
use crate::state::{Group, GroupKey, MnodeState};

/// The retired vgroups that each group has drained according to their vnodes, with the group's epoch at the time of the
/// probe. The next rebalance changes the epoch, and the replicated owners then carry this information.
#[derive(Debug, Default)]
pub(super) struct Drained(BTreeMap<GroupKey, (Epoch, BTreeSet<VgroupId>)>);

impl Drained {
    pub(super) fn retain(&mut self, state: &MnodeState) {
        self.0.retain(|key, (epoch, _)| state.group(key).is_some_and(|group| group.last_epoch() == *epoch));
    }

    fn contains(&self, key: &GroupKey, group: &Group, parent: VgroupId) -> bool {
        self.0
            .get(key)
            .is_some_and(|(epoch, parents)| *epoch == group.last_epoch() && parents.contains(&parent))
    }
}

/// What one group has to read: the live vgroups, and the retired ones that it has not drained.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    vgroups: BTreeSet<VgroupId>,
    /// By child. Only undrained parents.
    parents: BTreeMap<VgroupId, VgroupId>,
}

impl Lineage {
    pub(crate) fn vgroups(&self) -> impl Iterator<Item = VgroupId> {
        self.vgroups.iter().copied()
    }

    /// `vgroup`, then its undrained ancestors, the oldest last.
    pub(super) fn chain(&self, vgroup: VgroupId) -> impl Iterator<Item = VgroupId> {
        std::iter::successors(Some(vgroup), |child| self.parents.get(child).copied())
    }

    /// The vgroup whose owner also gets `vgroup`.
    pub(super) fn root(&self, vgroup: VgroupId) -> VgroupId {
        self.chain(vgroup).last().unwrap_or(vgroup)
    }

    /// Those of `vgroups` that are balanced on their own.
    pub(super) fn roots(&self, vgroups: &BTreeSet<VgroupId>) -> BTreeSet<VgroupId> {
        vgroups.iter().copied().filter(|vgroup| !self.parents.contains_key(vgroup)).cold_collect()
    }

    /// The vgroups that pass `test`, as do their undrained ancestors.
    pub(super) fn select(&self, test: impl Fn(VgroupId) -> bool) -> BTreeSet<VgroupId> {
        self.vgroups().filter(|vgroup| self.chain(*vgroup).all(&test)).cold_collect()
    }
}

impl Coordinator {
    pub(crate) fn lineage(&self, state: &MnodeState, key: &GroupKey, group: &Group) -> Lineage {
        let Some(database) = database_of(state, key) else { return Lineage::default() };
        let mut lineage =
            Lineage { vgroups: database.vgroups.iter().copied().cold_collect(), ..Lineage::default() };
        let is_settled = |vgroup: &VgroupId| group.owners.get(vgroup).is_some_and(|owner| owner.settled);
        let mut passed = BTreeSet::new();
        for retired in database.splits.retired.iter().rev() {
            let has_moved_on =
                retired.children.iter().any(|child| is_settled(child) || passed.contains(child));
            if has_moved_on && !is_settled(&retired.vgroup) {
                passed.insert(retired.vgroup);
            }
        }
        let keeps_parents = !database.splits.retired.is_empty() && state.is_leased(key);
        for retired in &database.splits.retired {
            let parent = retired.vgroup;
            if keeps_parents || (!passed.contains(&parent) && !self.drained.contains(key, group, parent)) {
                lineage.vgroups.insert(parent);
                lineage.parents.extend(retired.children.map(|child| (child, parent)));
            }
        }
        lineage
    }

    /// The retired vgroups to ask whether a group has drained them, with the group's epoch. Parents are drained in order,
    /// so only the oldest of each family is asked.
    #[must_use]
    pub fn backlog_probes(&self, state: &MnodeState) -> Vec<(GroupKey, Epoch, VgroupId)> {
        let mut probes = Vec::new();
        for (key, group) in state.groups() {
            if !group.members.is_empty() && group.pending.is_none() {
                let parents = self.oldest_parents(state, key, group);
                probes.extend(parents.into_iter().map(|parent| (key.clone(), group.epoch, parent)));
            }
        }
        probes
    }

    /// The online retired vgroups that the group can leave next.
    pub(crate) fn oldest_parents(&self, state: &MnodeState, key: &GroupKey, group: &Group) -> Vec<VgroupId> {
        let was_split = database_of(state, key).is_some_and(|database| !database.splits.retired.is_empty());
        if !was_split || state.is_leased(key) {
            return Vec::new();
        }
        let lineage = self.lineage(state, key, group);
        let oldest = lineage.roots(&lineage.parents.values().copied().cold_collect());
        oldest.into_iter().filter(|parent| !self.is_down(*parent)).collect()
    }

    /// Records the answer to a [backlog probe](Self::backlog_probes): the group has nothing left to read in `parent`.
    pub fn drained(&mut self, key: &GroupKey, epoch: Epoch, parent: VgroupId) {
        let known = self.drained.0.entry(key.clone()).or_default();
        if known.0 < epoch {
            *known = (epoch, BTreeSet::new());
        }
        if known.0 == epoch {
            known.1.insert(parent);
        }
    }
}

pub(crate) fn database_of<'a>(state: &'a MnodeState, key: &GroupKey) -> Option<&'a DatabaseInfo> {
    let topic = state.catalog().topic_by_id(key.topic)?;
    Some(&state.catalog().database_by_id(topic.database)?.info)
}
