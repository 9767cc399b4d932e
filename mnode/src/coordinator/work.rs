//! The jobs that the leader runs on vgroups, and the dependencies between them.

use model::{ConsumerId, DatabaseId, Epoch, TopicId, VgroupId};

use super::Coordinator;
use crate::state::{Group, GroupKey, IntentKind, MnodeState, Owner};
use crate::vnode_control::{OwnerChange, TopicDdl};

/// A unit of work. Only one job runs it at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Apply a statement on the vgroups.
    Intent {
        /// The intent's id.
        id: u64,
        /// The topic whose groups it removes.
        removes: Option<TopicId>,
    },
    /// Send a group's new owners to the vgroups.
    Switch(GroupKey),
    /// Send a group's owner again to a vnode that has lost or missed it.
    RestoreOwner(GroupKey, VgroupId),
    /// Have the vgroups of a database forget idle groups, and remove those that all have forgotten.
    RemoveGroups(DatabaseId),
}

impl Work {
    /// Whether this must wait for `other`. A vgroup that received an owner after dropping the group would keep the
    /// group for ever.
    #[must_use]
    pub fn waits_for(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Intent { removes: Some(topic), .. }, Self::Switch(key) | Self::RestoreOwner(key, _)) => {
                key.topic == *topic
            }
            // It may still be sending an owner that the group has lost since.
            (Self::RemoveGroups(_), Self::RestoreOwner(..)) => true,
            _ => false,
        }
    }
}

fn removes(kind: &IntentKind) -> Option<TopicId> {
    match kind {
        IntentKind::Topic(TopicDdl::Drop(topic)) => Some(*topic),
        IntentKind::DropGroup { key } => Some(key.topic),
        _ => None,
    }
}

impl Coordinator {
    /// The pending work according to the state, statements first.
    #[must_use]
    pub fn work(&self, state: &MnodeState) -> Vec<Work> {
        let switches =
            state.groups().filter(|(key, group)| group.pending.is_some() && self.may_switch(state, key));
        let switches = switches.map(|(key, _)| Work::Switch(key.clone()));
        let intents = state.intents().map(|i| Work::Intent { id: i.id, removes: removes(&i.kind) });
        let restores =
            self.missed_owners.iter().map(|(key, vgroup)| Work::RestoreOwner(key.clone(), *vgroup));
        let removals = self.idle_groups.due().map(Work::RemoveGroups);
        intents.chain(switches).chain(restores).chain(removals).collect()
    }

    /// Call when a vnode has rejected a consumer's epoch. Returns whether that consumer is the current owner, in which
    /// case the owner is sent again: the vnode was rebuilt empty, or its WAL was repaired.
    #[must_use]
    pub fn fenced(
        &mut self,
        state: &MnodeState,
        consumer: ConsumerId,
        topic: TopicId,
        vgroup: VgroupId,
        epoch: Epoch,
    ) -> bool {
        let Ok(known) = state.consumer(consumer) else { return false };
        let key = GroupKey { topic, group: known.group.clone() };
        let expected = Owner { consumer: Some(consumer), epoch, settled: true };
        let is_owner =
            |group: &Group| group.pending.is_none() && group.owners.get(&vgroup) == Some(&expected);
        state.group(&key).is_some_and(is_owner) && self.missed_owners.insert((key, vgroup))
    }

    /// Begins a [`Work::RestoreOwner`]. Returns the current owner, if there still is one.
    pub fn take_missed_owner(
        &mut self,
        state: &MnodeState,
        key: &GroupKey,
        vgroup: VgroupId,
    ) -> Option<OwnerChange> {
        self.missed_owners.remove(&(key.clone(), vgroup));
        let owner = state.group(key)?.owners.get(&vgroup);
        // Without a consumer there is nothing to restore, and the record could bring back a forgotten group.
        let owner = owner.filter(|owner| owner.settled && owner.consumer.is_some())?;
        Some(OwnerChange {
            topic: key.topic,
            group: key.group.clone(),
            epoch: owner.epoch,
            owner: owner.consumer,
            start: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::coordinator::world::World;
    use crate::spec::DropGroupSpec;
    use crate::state::Command;

    /// A vgroup drops a group by name. If it received the new group's owner first, the drop would leave it unreadable.
    #[test]
    fn a_recreated_group_waits_for_the_drop_of_the_old_one() {
        let mut world = World::new(2);
        world.subscribe(1, &["t"]).unwrap();
        world.drive();
        let key = world.key("g", "t");
        let spec = DropGroupSpec {
            group: "g".into(),
            topic: "t".into(),
            if_exists: false,
            force: true,
            keeps_other_topics: true,
        };
        world.run(Command::DropGroup { by: "root".into(), spec }).unwrap();
        world.subscribe(2, &["t"]).unwrap();
        world.plan();
        let work = |world: &World| world.coordinator.work(&world.state);
        for _ in 0..3 {
            assert_matches!(
                &work(&world)[..],
                [Work::Intent { removes: Some(_), .. }],
                "however long it takes"
            );
            world.coordinator.tick(&world.state);
        }
        world.finish_intents();
        assert_eq!(work(&world), [Work::Switch(key)]);
    }
}
