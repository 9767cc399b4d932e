//! What the leader has to do on shards, one job each, and which job waits for which.

use model::{ConsumerId, Epoch, TopicId, VgroupId};

use super::Coordinator;
use crate::state::{Group, GroupKey, IntentKind, MnodeState, Owner};
use crate::vnode_control::{OwnerChange, TopicDdl};

/// Something that is done by one job at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// A statement is to be carried out by the shards.
    Intent {
        /// Its number.
        id: u64,
        /// The topic whose groups it removes.
        removes: Option<TopicId>,
    },
    /// The shards are to be told a group's new owners.
    Switch(GroupKey),
    /// A vnode has lost or missed a group's owner, and is to be told again.
    RestoreOwner(GroupKey, VgroupId),
}

impl Work {
    /// Whether it has to wait for another job: a shard that is told an owner after it has dropped the group would keep
    /// the group for ever.
    #[must_use]
    pub fn waits_for(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Intent { removes: Some(topic), .. }, Self::Switch(key) | Self::RestoreOwner(key, _)) => {
                key.topic == *topic
            }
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
    /// What the state says is under way, statements first.
    #[must_use]
    pub fn work(&self, state: &MnodeState) -> Vec<Work> {
        let switches = state.groups().filter(|(key, _)| self.may_switch(state, key));
        let switches = switches.map(|(key, _)| Work::Switch(key.clone()));
        let intents = state.intents().map(|i| Work::Intent { id: i.id, removes: removes(&i.kind) });
        let restores =
            self.missed_owners.iter().map(|(key, vgroup)| Work::RestoreOwner(key.clone(), *vgroup));
        intents.chain(switches).chain(restores).collect()
    }

    /// A vnode has refused a consumer's epoch. Returns whether that consumer is the owner in force, in which case the vnode
    /// is told again: it was rebuilt empty, or its WAL was repaired.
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

    /// Begins a [`Work::RestoreOwner`]. Returns the owner in force, if there still is one.
    pub fn take_missed_owner(
        &mut self,
        state: &MnodeState,
        key: &GroupKey,
        vgroup: VgroupId,
    ) -> Option<OwnerChange> {
        self.missed_owners.remove(&(key.clone(), vgroup));
        let owner = state.group(key)?.owners.get(&vgroup).filter(|owner| owner.settled)?;
        Some(OwnerChange {
            topic: key.topic,
            group: key.group.clone(),
            epoch: owner.epoch,
            owner: owner.consumer,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::world::World;
    use crate::spec::DropGroupSpec;
    use crate::state::Command;

    /// A shard forgets a group by its name. Were it told the new group's owner before, nobody could read that vgroup.
    #[test]
    fn a_recreated_group_waits_for_the_drop_of_the_old_one() {
        let mut world = World::new(2);
        world.subscribe(1, &["t"]).unwrap();
        world.drive();
        let key = world.key("g", "t");
        let spec = DropGroupSpec { group: "g".into(), topic: "t".into(), if_exists: false, force: true };
        world.run(Command::DropGroup { by: "root".into(), spec }).unwrap();
        world.subscribe(2, &["t"]).unwrap();
        world.plan();
        let work = |world: &World| world.coordinator.work(&world.state);
        for _ in 0..3 {
            assert!(
                matches!(&work(&world)[..], [Work::Intent { removes: Some(_), .. }]),
                "however long it takes"
            );
            world.coordinator.tick(&world.state);
        }
        world.finish_intents();
        assert_eq!(work(&world), [Work::Switch(key)]);
    }
}
