//! Decides when the vnodes are asked to forget a group without members: after a grace period, or at once if its topic has
//! no room for a new group. A group that some vnode keeps is not asked about again until it has had another member.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::{ColdCollect as _, ColdSort as _};
use model::{DatabaseId, Epoch, TopicId, VgroupId};

use super::Coordinator;
use crate::state::settings::REBALANCE_INTERVAL_S;
use crate::state::{Command, GroupKey, MnodeState};
use crate::vnode_control::IdleGroup;

/// How long SHOW SUBSCRIPTIONS keeps the final progress of an empty group, and the pause after a failed removal.
const GRACE_S: i64 = 60;
/// The grace period if a member has timed out. It may only be suspended, and `tidemark subscribe` of 0.3.0 joins again
/// only if SHOW SUBSCRIPTIONS still lists its group.
const TIMEOUT_GRACE_S: i64 = 3_600;
/// The groups of one removal. A vnode takes no write while it forgets them.
const BATCH_MAX: usize = 256;

#[derive(Clone, Copy, Debug)]
struct Idle {
    epoch: Epoch,
    /// The rest of the grace period. Negative once it has passed.
    left_s: i64,
    has_position: bool,
}

#[derive(Debug, Default)]
pub(super) struct IdleGroups {
    groups: BTreeMap<GroupKey, Idle>,
    /// The next or running removal in each database.
    due: BTreeMap<DatabaseId, Removal>,
}

/// Groups of one database, and the vgroups that are asked to forget them.
#[derive(Clone, Debug)]
pub(crate) struct Removal {
    pub(crate) database: DatabaseId,
    pub(crate) vgroups: Vec<VgroupId>,
    pub(crate) groups: Vec<IdleGroup>,
}

impl Removal {
    /// The groups that are in the answer of every vgroup.
    pub(crate) fn named_by_all(&self, answers: &[Vec<GroupKey>]) -> Vec<IdleGroup> {
        let answers = Vec::from_iter(answers.iter().map(BTreeSet::<&GroupKey>::from_iter));
        let is_named = |idle: &&IdleGroup| answers.iter().all(|answer| answer.contains(&idle.key));
        self.groups.iter().filter(is_named).cloned().collect()
    }

    /// The command that removes the `forgotten` groups, if there are any.
    pub(crate) fn command(&self, forgotten: &[IdleGroup]) -> Option<Command> {
        (!forgotten.is_empty()).then(|| Command::RemoveGroups {
            database: self.database,
            vgroups: self.vgroups.clone(),
            groups: forgotten.to_vec(),
        })
    }
}

impl IdleGroups {
    /// Follows the state, and counts `elapsed_s` for the groups that were idle before.
    fn refresh(&mut self, state: &MnodeState, elapsed_s: i64) {
        // Both are in key order, so this needs no lookup, and copies only the keys of new groups.
        let mut before = std::mem::take(&mut self.groups).into_iter().peekable();
        let groups = state.idle_groups().map(|(key, epoch)| {
            while before.next_if(|(known, _)| known < key).is_some() {}
            match before.next_if(|(known, idle)| known == key && idle.epoch == epoch) {
                Some((known, idle)) => {
                    (known, Idle { left_s: idle.left_s.saturating_sub(elapsed_s), ..idle })
                }
                None => {
                    let has_timed_out = state.group(key).is_some_and(|group| group.had_timeout);
                    let left_s = if has_timed_out { TIMEOUT_GRACE_S } else { GRACE_S };
                    (key.clone(), Idle { epoch, left_s, has_position: false })
                }
            }
        });
        self.groups = groups.cold_collect();
    }

    /// Those that may be empty and are `selected`, by database. The one whose grace period ends first is first.
    fn candidates(
        &self,
        state: &MnodeState,
        selected: impl Fn(&GroupKey, &Idle) -> bool,
    ) -> BTreeMap<DatabaseId, Vec<IdleGroup>> {
        let mut found = Vec::from_iter(
            self.groups.iter().filter(|&(key, idle)| !idle.has_position && selected(key, idle)),
        );
        found.cold_sort_by_key(|(_, idle)| (idle.left_s, idle.epoch));
        let mut batches = BTreeMap::<DatabaseId, Vec<IdleGroup>>::new();
        for (key, idle) in found {
            let Some(topic) = state.catalog().topic_by_id(key.topic) else { continue };
            let batch = batches.entry(topic.database).or_default();
            if batch.len() < BATCH_MAX {
                batch.push(IdleGroup { key: key.clone(), epoch: idle.epoch });
            }
        }
        batches
    }

    /// The databases that have a removal due.
    pub(super) fn due(&self) -> impl Iterator<Item = DatabaseId> {
        self.due.keys().copied()
    }
}

impl Coordinator {
    pub(super) fn tick_idle_groups(&mut self, state: &MnodeState) {
        self.idle_groups.refresh(state, state.setting(REBALANCE_INTERVAL_S));
        self.schedule_removals(state, |_, idle| idle.left_s <= 0);
    }

    /// Ends the grace period of a full topic's oldest idle groups. Returns whether to wait: false if no group of the topic
    /// is being removed, may be empty, or is losing its last member.
    pub(crate) fn hasten_removals(&mut self, state: &MnodeState, topic: TopicId) -> bool {
        let Some(database) = state.catalog().topic_by_id(topic).map(|topic| topic.database) else {
            return false;
        };
        if self.idle_groups.due.contains_key(&database) {
            return true;
        }
        if !self.is_reachable(&state.catalog().topic_vgroups(topic)) {
            return false;
        }
        self.idle_groups.refresh(state, 0);
        if self.schedule_removals(state, |key, _| key.topic == topic) {
            return true;
        }
        let wanted = state.wanted_members();
        state.groups_of(topic).any(|(key, group)| group.is_used() && !wanted.contains_key(key))
    }

    /// Returns whether any `selected` group may be empty, also if its removal has to wait.
    fn schedule_removals(&mut self, state: &MnodeState, selected: impl Fn(&GroupKey, &Idle) -> bool) -> bool {
        let candidates = self.idle_groups.candidates(state, selected);
        let has_candidates = !candidates.is_empty();
        for (database, groups) in candidates {
            if let Some(vgroups) = state.vgroups_to_forget(database).filter(|all| self.is_reachable(all)) {
                self.idle_groups.due.entry(database).or_insert(Removal { database, vgroups, groups });
            }
        }
        has_candidates
    }

    fn is_reachable(&self, vgroups: &[VgroupId]) -> bool {
        vgroups.iter().all(|vgroup| self.offline(*vgroup).is_none())
    }

    /// Begins a [`Work::RemoveGroups`](super::Work::RemoveGroups).
    pub(crate) fn removal(&self, database: DatabaseId) -> Option<Removal> {
        self.idle_groups.due.get(&database).cloned()
    }

    /// Ends it. `forgotten` is `None` if it has failed.
    pub(crate) fn end_removal(&mut self, removal: &Removal, forgotten: Option<&[IdleGroup]>) {
        self.idle_groups.due.remove(&removal.database);
        for asked in &removal.groups {
            if let Some(idle) = self.idle_groups.groups.get_mut(&asked.key)
                && idle.epoch == asked.epoch
            {
                idle.has_position = forgotten.is_some_and(|forgotten| !forgotten.contains(asked));
                idle.left_s = idle.left_s.max(GRACE_S);
            }
        }
    }
}

#[cfg(test)]
mod tests;
