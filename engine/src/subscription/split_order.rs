//! Keeps each table's rows in order across SPLIT VGROUP.
//!
//! The mnode gives a retired parent and its descendants to one consumer, so their readers share a stream. A child's reader
//! waits here until the parent's has queued its last message. Clients hand out messages in the order of the stream.

use std::collections::{BTreeMap, BTreeSet};

use mnode::ConsumerAssignment;
use model::cold::ColdCollect as _;
use model::{Epoch, TopicId, VgroupId};
use tokio::sync::watch;

type Key = (TopicId, VgroupId);

#[derive(Debug, Default)]
struct State {
    /// The consumer's assignment, with the epoch of each vgroup.
    assigned: BTreeMap<Key, Epoch>,
    /// The client's number for the current reader of each vgroup.
    generations: BTreeMap<Key, u64>,
    /// Retired vgroups whose current reader has queued everything.
    finished: BTreeSet<Key>,
}

/// The progress of one stream's readers through retired vgroups.
#[derive(Debug, Default)]
pub(super) struct SplitOrder(watch::Sender<State>);

impl SplitOrder {
    pub(super) fn assign(&self, assignment: &ConsumerAssignment) {
        let owned = assignment.topics.iter().flat_map(|assigned| {
            assigned.vgroups.iter().map(|&(vgroup, epoch)| ((assigned.topic.id, vgroup), epoch))
        });
        self.set_assigned(owned.cold_collect());
    }

    fn set_assigned(&self, assigned: BTreeMap<Key, Epoch>) {
        self.0.send_modify(|state| state.assigned = assigned);
    }

    /// A reader starts, or with `None` stops. The client has discarded what the previous one sent ahead.
    pub(super) fn restart(&self, key: Key, generation: Option<u64>) {
        // This change cannot unblock a waiting reader, so none is notified.
        self.0.send_if_modified(|state| {
            state.finished.remove(&key);
            match generation {
                Some(generation) => state.generations.insert(key, generation),
                None => state.generations.remove(&key),
            };
            false
        });
    }

    /// The reader of a retired vgroup has queued its last message.
    pub(super) fn finish(&self, key: Key, generation: u64) {
        self.0.send_if_modified(|state| {
            state.generations.get(&key) == Some(&generation) && state.finished.insert(key)
        });
    }

    /// Waits for an assignment that gives the consumer `key` under `epoch`, and also `others`.
    pub(super) async fn assignment(
        &self,
        key: Key,
        epoch: Epoch,
        others: &[VgroupId],
    ) -> BTreeMap<Key, Epoch> {
        let is_complete = |state: &State| {
            state.assigned.get(&key) == Some(&epoch)
                && others.iter().all(|&other| state.assigned.contains_key(&(key.0, other)))
        };
        let mut changes = self.0.subscribe();
        let state = changes.wait_for(is_complete).await;
        // Cannot fail while `self` holds the sender.
        state.map(|state| state.assigned.clone()).unwrap_or_default()
    }

    /// Whether the assignment that gives the consumer `key` under `epoch` has all of `ancestors`.
    pub(super) async fn has_all(&self, key: Key, epoch: Epoch, ancestors: &[VgroupId]) -> bool {
        let assigned = self.assignment(key, epoch, &[]).await;
        ancestors.iter().all(|&parent| assigned.contains_key(&(key.0, parent)))
    }

    /// Waits until each of `ancestors` is finished or no longer assigned. Only an assignment that gives the consumer `key`
    /// under `epoch` counts: an earlier one may not list the ancestors yet, and a later one may withhold the parent and all
    /// its descendants.
    pub(super) async fn wait_for_turn(&self, key: Key, epoch: Epoch, ancestors: &[VgroupId]) {
        if ancestors.is_empty() {
            return;
        }
        let is_turn = |state: &State| {
            let is_done =
                |parent: Key| state.finished.contains(&parent) || !state.assigned.contains_key(&parent);
            state.assigned.get(&key) == Some(&epoch)
                && ancestors.iter().all(|&parent| is_done((key.0, parent)))
        };
        // Cannot fail while `self` holds the sender.
        let _ = self.0.subscribe().wait_for(is_turn).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const GRANDPARENT: Key = (TopicId(1), VgroupId(2));
    const PARENT: Key = (TopicId(1), VgroupId(3));
    const CHILD: Key = (TopicId(1), VgroupId(5));

    fn assign(order: &SplitOrder, keys: &[Key]) {
        order.set_assigned(keys.iter().map(|&key| (key, Epoch(7))).collect());
    }

    fn child_may_read(order: &SplitOrder) -> bool {
        order.wait_for_turn(CHILD, Epoch(7), &[PARENT.1, GRANDPARENT.1]).now_or_never().is_some()
    }

    #[test]
    fn a_child_waits_for_every_assigned_ancestor() {
        let order = SplitOrder::default();
        assert!(!child_may_read(&order), "the assignment is not known yet");
        assign(&order, &[GRANDPARENT, PARENT, CHILD]);
        order.restart(PARENT, Some(1));
        order.finish(PARENT, 1);
        assert!(!child_may_read(&order), "the grandparent has not even started");
        assign(&order, &[PARENT, CHILD]);
        assert!(child_may_read(&order));
        assign(&order, &[]);
        assert!(!child_may_read(&order), "the family is offline");
    }

    #[test]
    fn only_the_assignment_of_a_child_tells_whether_an_ancestor_was_passed() {
        let order = SplitOrder::default();
        let has_all = || order.has_all(CHILD, Epoch(7), &[PARENT.1, GRANDPARENT.1]).now_or_never();
        assert_eq!(has_all(), None);
        assign(&order, &[GRANDPARENT, PARENT, CHILD]);
        assert_eq!(has_all(), Some(true));
        assign(&order, &[PARENT, CHILD]);
        assert_eq!(has_all(), Some(false));
    }

    #[test]
    fn a_restarted_parent_holds_its_child_again() {
        let order = SplitOrder::default();
        assign(&order, &[PARENT, CHILD]);
        order.restart(PARENT, Some(1));
        order.finish(PARENT, 1);
        assert!(child_may_read(&order));
        order.restart(PARENT, Some(2));
        order.finish(PARENT, 1);
        assert!(!child_may_read(&order), "an aborted reader does not count");
        order.finish(PARENT, 2);
        assert!(child_may_read(&order));
    }
}
