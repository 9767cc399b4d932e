//! Cooperative hand-overs. A member that loses vgroups gets time to finish its messages and commit, so that the next
//! owner starts after them. Correctness does not depend on its cooperation: a vgroup accepts its commits until it
//! stores the next owner, and rejects them afterwards.

use std::collections::{BTreeMap, BTreeSet};

use model::{ConsumerId, Epoch, Result, TopicId};

use crate::state::{GroupKey, IntentKind, MnodeState};

/// Ticks after which a hand-over proceeds without the members that have not released. A message that such a member is
/// still processing is then delivered twice.
const RELEASE_TIMEOUT_TICKS: u32 = 2;

#[derive(Debug)]
struct HandOver {
    epoch: Epoch,
    released: BTreeSet<ConsumerId>,
    ticks: u32,
}

impl HandOver {
    const fn new(epoch: Epoch) -> Self {
        Self { epoch, released: BTreeSet::new(), ticks: 0 }
    }
}

/// Which consumers can be notified of a hand-over, and which have released their vgroups.
#[derive(Debug, Default)]
pub(super) struct HandOvers {
    /// The number of watches on each consumer's assignment. A consumer without one, such as a dead one, is not waited
    /// for.
    listening: BTreeMap<ConsumerId, u32>,
    in_progress: BTreeMap<GroupKey, HandOver>,
    /// From a leader change to the first tick, every consumer counts as listening.
    reconnecting: bool,
}

impl HandOvers {
    /// The entry for the group's pending switch. A switch that replaces another needs new releases.
    fn entry(&mut self, key: &GroupKey, epoch: Epoch) -> &mut HandOver {
        let found = self.in_progress.entry(key.clone()).or_insert(HandOver::new(epoch));
        if found.epoch != epoch {
            *found = HandOver::new(epoch);
        }
        found
    }

    pub(super) fn tick(&mut self, state: &MnodeState) {
        self.reconnecting = false;
        self.in_progress.retain(|key, _| state.group(key).is_some_and(|group| group.pending.is_some()));
        for (key, group) in state.groups() {
            if let Some(pending) = &group.pending {
                let ticks = &mut self.entry(key, pending.epoch).ticks;
                *ticks = ticks.saturating_add(1);
            }
        }
    }
}

impl super::Coordinator {
    /// The coordinator of a leader that takes over from another. Consumers get one tick to resume their watches.
    #[must_use]
    pub fn after_failover() -> Self {
        Self { hand_overs: HandOvers { reconnecting: true, ..HandOvers::default() }, ..Self::default() }
    }

    /// Call when the consumer starts or stops watching its assignment.
    pub fn set_listening(&mut self, consumer: ConsumerId, is_listening: bool) {
        let watches = self.hand_overs.listening.entry(consumer).or_default();
        *watches = if is_listening { watches.saturating_add(1) } else { watches.saturating_sub(1) };
        if *watches == 0 {
            self.hand_overs.listening.remove(&consumer);
        }
    }

    /// Records that the consumer has released the vgroups that it loses in the hand-over `epoch` on `topic`. Has no
    /// effect if that hand-over has ended or was replaced.
    ///
    /// # Errors
    /// 0x03E6 if the consumer is unknown or was removed.
    pub fn released(
        &mut self,
        state: &MnodeState,
        consumer: ConsumerId,
        topic: TopicId,
        epoch: Epoch,
    ) -> Result<()> {
        let key = GroupKey { topic, group: state.consumer(consumer)?.group.clone() };
        let pending = state.group(&key).and_then(|group| group.pending.as_ref());
        if pending.is_some_and(|pending| pending.epoch == epoch) {
            self.hand_overs.entry(&key, epoch).released.insert(consumer);
        }
        Ok(())
    }

    /// Whether the owners of the group's pending switch may be sent to the vgroups. Every member that loses vgroups
    /// must have released them, have no watch, or have timed out. It is false while a group of the same name is being
    /// dropped: the vgroups would apply the drop or its retry to the new group, or give the new group the old one's
    /// state. It is also false once a vgroup has refused: if the mnode's log accepts no record either, the same switch
    /// would fail for ever.
    #[must_use]
    pub fn may_switch(&self, state: &MnodeState, key: &GroupKey) -> bool {
        let Some(group) = state.group(key) else { return false };
        let Some(pending) = &group.pending else { return false };
        let is_drop =
            |kind: &IntentKind| matches!(kind, IntentKind::DropGroup { key: dropped } if dropped == key);
        if self.has_failed(key) || state.intents().any(|intent| is_drop(&intent.kind)) {
            return false;
        }
        let hand_over =
            self.hand_overs.in_progress.get(key).filter(|hand_over| hand_over.epoch == pending.epoch);
        let is_done = |consumer: &ConsumerId| {
            !(self.hand_overs.reconnecting || self.hand_overs.listening.contains_key(consumer))
                || hand_over.is_some_and(|hand_over| hand_over.released.contains(consumer))
        };
        hand_over.is_some_and(|hand_over| hand_over.ticks >= RELEASE_TIMEOUT_TICKS)
            || group.revoked().keys().all(is_done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::world::World;

    /// Consumer 1 owns all four vgroups and watches its assignment. Consumer 2 joins.
    fn joining() -> (World, GroupKey) {
        let mut world = World::new(4);
        world.subscribe(1, &["t"]).unwrap();
        world.drive();
        world.coordinator.set_listening(ConsumerId(1), true);
        world.subscribe(2, &["t"]).unwrap();
        world.drive();
        let key = world.key("g", "t");
        (world, key)
    }

    fn release(world: &mut World, consumer: u64, key: &GroupKey, epoch: Epoch) -> Result<()> {
        let World { coordinator, state, .. } = world;
        coordinator.released(state, ConsumerId(consumer), key.topic, epoch)
    }

    #[test]
    fn the_owner_commits_until_it_has_released() {
        let (mut world, key) = joining();
        let group = world.group("t");
        let (epoch, token) = (group.last_epoch(), group.epoch);
        let revoked = group.revoked();
        assert_eq!(revoked.keys().collect::<Vec<_>>(), [&ConsumerId(1)]);
        assert_eq!(revoked[&ConsumerId(1)].len(), 2, "only what moves");
        let lost = *revoked[&ConsumerId(1)].first().unwrap();
        assert!(world.accepts(lost, &key, ConsumerId(1), token), "it may still commit");
        assert_eq!((world.count(1, "t"), world.count(2, "t")), (4, 0));
        release(&mut world, 1, &key, epoch).unwrap();
        world.drive();
        assert_eq!((world.count(1, "t"), world.count(2, "t")), (2, 2), "at once, without a tick");
        assert!(!world.accepts(lost, &key, ConsumerId(1), token), "its commits are now refused");
        assert_eq!(release(&mut world, 9, &key, epoch).unwrap_err().code(), model::Code::ConsumerNotExist);
    }

    #[test]
    fn a_hand_over_times_out_without_a_release() {
        let (mut world, key) = joining();
        // A release for another epoch, or from another consumer, does not count.
        let epoch = world.group("t").last_epoch();
        release(&mut world, 1, &key, Epoch(epoch.0 - 1)).unwrap();
        release(&mut world, 2, &key, epoch).unwrap();
        world.tick_with(&[1, 2]);
        assert_eq!(world.count(2, "t"), 0);
        world.tick_with(&[1, 2]);
        assert_eq!((world.count(1, "t"), world.count(2, "t")), (2, 2));
    }

    #[test]
    fn a_consumer_without_a_watch_is_not_waited_for() {
        let (mut world, _) = joining();
        world.coordinator.set_listening(ConsumerId(1), false);
        world.drive();
        assert_eq!((world.count(1, "t"), world.count(2, "t")), (2, 2));
    }

    #[test]
    fn a_leaving_consumer_has_nothing_to_release() {
        let (mut world, _) = joining();
        world.coordinator.set_listening(ConsumerId(1), false);
        world.drive();
        world.coordinator.set_listening(ConsumerId(1), true);
        world.subscribe(1, &[]).unwrap();
        world.drive();
        assert_eq!(world.count(2, "t"), 4);
    }

    #[test]
    fn a_replacement_switch_needs_a_new_release() {
        let (mut world, key) = joining();
        let first = world.group("t").last_epoch();
        release(&mut world, 1, &key, first).unwrap();
        // A vgroup refuses, so the switch is planned again without it.
        let lost = *world.group("t").revoked()[&ConsumerId(1)].first().unwrap();
        world.broken.insert(lost);
        world.drive();
        let group = world.group("t");
        assert!(group.pending.is_some() && group.last_epoch() > first, "{group:?}");
        let second = group.last_epoch();
        release(&mut world, 1, &key, second).unwrap();
        world.drive();
        assert!(world.group("t").pending.is_none());
    }
}
