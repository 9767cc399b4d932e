//! The removal of groups that have neither members nor offsets.
//!
//! Only the vnodes know the offsets, so they forget a group first. A commit needs an owner, and an owner needs a new epoch.
//! A group that is still idle in the epoch in which every vnode forgot it therefore has no offset.

use std::collections::BTreeSet;

use model::{DatabaseId, Epoch, Result, TopicId, VgroupId};

use super::intent::stale;
use super::{Event, GroupKey, Intent, IntentKind, KafkaPartitionState, MnodeState};
use crate::vnode_control::IdleGroup;

/// The removed groups that DROP CONSUMER GROUP still accepts.
const REMEMBERED_MAX: usize = 4_096;

impl MnodeState {
    /// The groups that are removed unless a vnode has a position for them, each with its epoch, in key order.
    pub(crate) fn idle_groups(&self) -> impl Iterator<Item = (&GroupKey, Epoch)> {
        let mut needed = BTreeSet::<(TopicId, &str)>::new();
        for consumer in self.consumers.values() {
            let topics = consumer.topics.union(&consumer.target);
            needed.extend(topics.map(|topic| (*topic, consumer.group.as_str())));
        }
        // These may have had a commit in a vnode that is gone, which decides where Kafka clients start in its successors.
        let partitions = self.kafka.partitions.values().flatten();
        for ended in partitions.filter(|partition| partition.state != KafkaPartitionState::Served) {
            needed.extend(ended.groups.iter().map(|key| (key.topic, key.group.as_str())));
        }
        self.groups.iter().filter_map(move |(key, group)| {
            let is_idle = !group.is_used()
                && !needed.contains(&(key.topic, key.group.as_str()))
                && !self.is_managed_group(&key.group);
            is_idle.then_some((key, group.epoch))
        })
    }

    /// The vgroups that must forget a group before it is removed. `None` while their answers would be incomplete or
    /// short-lived: the children of an unfinished split inherit positions, and an unfinished drop deletes them.
    pub(crate) fn vgroups_to_forget(&self, database: DatabaseId) -> Option<Vec<VgroupId>> {
        let is_in_the_way = |intent: &Intent| {
            intent.database == database
                && (matches!(intent.kind, IntentKind::DropGroup { .. })
                    || !intent.kind.new_vgroups().is_empty())
        };
        if self.intents().any(is_in_the_way) {
            return None;
        }
        Some(self.catalog.database_by_id(database)?.info.log_vgroups())
    }

    /// The topics on which a group of this name was removed for being empty, and can still be dropped.
    pub(crate) fn topics_of_removed_group(&self, group: &str) -> Vec<TopicId> {
        self.removed_groups.iter().filter(|key| key.group == group).map(|key| key.topic).collect()
    }

    pub(super) fn check_remove_groups(&self, database: DatabaseId, vgroups: &[VgroupId]) -> Result<()> {
        let is_complete = self.vgroups_to_forget(database).is_some_and(|needed| needed == vgroups);
        if is_complete { Ok(()) } else { Err(stale("removal of groups")) }
    }

    pub(super) fn apply_remove_groups(&mut self, groups: &[IdleGroup]) -> Vec<Event> {
        let forgotten = BTreeSet::from_iter(groups.iter().map(|idle| (&idle.key, idle.epoch)));
        let still_idle = self.idle_groups().filter(|idle| forgotten.contains(idle));
        let removed = BTreeSet::from_iter(still_idle.map(|(key, _)| key.clone()));
        for key in &removed {
            self.groups.remove(key);
        }
        self.prune_kafka_generations();
        let was_listed = self.forget_kafka_groups(|key| removed.contains(key));
        self.removed_groups.retain(|key| !removed.contains(key));
        self.removed_groups.extend(removed);
        let excess = self.removed_groups.len().saturating_sub(REMEMBERED_MAX);
        self.removed_groups.drain(..excess);
        Vec::from_iter(was_listed.then_some(Event::Catalog))
    }
}
