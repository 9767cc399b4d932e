//! The leader's volatile state for consumer groups: when each consumer last sent a heartbeat, the progress that
//! consumers report, and which vgroups are offline. It is lost when leadership changes. The coordinator counts ticks
//! instead of reading a clock, and returns its decisions as commands.

mod assignment;
mod availability;
mod empty_groups;
mod hand_over;
mod lineage;
mod liveness;
#[cfg(test)]
mod liveness_rules;
mod plan;
mod progress;
mod queues;
mod removals;
#[cfg(test)]
mod rules;
#[cfg(test)]
mod split_rules;
mod work;
#[cfg(test)]
mod world;

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;
use model::{ConsumerId, Result, TopicId, VgroupId};
use serde::{Deserialize, Serialize};

use crate::state::{Command, GroupKey, MnodeState, Place, ReportedOffset};

pub use assignment::{ConsumerAssignment, HandOver, OfflineVgroup, TopicAssignment};
pub(crate) use empty_groups::Removal;
pub(crate) use lineage::database_of;
pub use progress::{OwnerCommit, PlaceReport};
pub use work::Work;

/// Coordinates the consumer groups on the leader.
#[derive(Debug, Default)]
pub struct Coordinator {
    liveness: liveness::Liveness,
    progress: progress::Reports,
    availability: availability::Availability,
    hand_overs: hand_over::HandOvers,
    removals: removals::Removals,
    drained: lineage::Drained,
    absences: queues::Absences,
    idle_groups: empty_groups::IdleGroups,
    /// Vnodes that have rejected the current owner.
    missed_owners: BTreeSet<(GroupKey, VgroupId)>,
}

/// A consumer's heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The sender.
    pub consumer: ConsumerId,
    /// Whether the application has polled since the last heartbeat.
    pub polled: bool,
    /// Its position in each vgroup that it owns.
    pub places: Vec<PlaceReport>,
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply {
    /// The consumer's epoch. If the consumer has a different one, it must fetch its assignment.
    pub epoch: u64,
    /// Topics that it no longer has the privilege to read. It stays a member, its polls skip these topics, and its
    /// vgroups go to members that have the privilege.
    pub denied: Vec<TopicId>,
}

impl Coordinator {
    /// Advances all timers by one tick. Returns commands that delete the consumers that have left their groups since
    /// the last tick, and mark those that have timed out. The next [`plan`](Self::plan) returns the resulting
    /// rebalances.
    pub fn tick(&mut self, state: &MnodeState) -> Vec<Command> {
        self.availability.tick();
        self.hand_overs.tick(state);
        self.absences.tick(state);
        let clear = state.consumers().filter(|c| c.is_clear()).map(|c| c.id).cold_collect();
        let mut timed_out = BTreeMap::new();
        for overdue in self.liveness.tick(state) {
            timed_out.insert(overdue.consumer, overdue.subscription);
            self.removed(overdue.consumer, overdue.reason);
        }
        self.progress.retain(state);
        self.drained.retain(state);
        self.tick_idle_groups(state);
        let mut commands = Vec::new();
        let delete = Command::Delete { consumers: clear };
        commands.extend(
            matches!(&delete, Command::Delete { consumers } if !consumers.is_empty()).then_some(delete),
        );
        if !timed_out.is_empty() {
            commands.push(Command::Expire { consumers: timed_out });
        }
        commands
    }

    /// Call before a tick that runs `delay` after it was due. The consumers may not have reached the server meanwhile,
    /// so their timeouts are extended.
    pub fn record_tick_delay(&mut self, delay: std::time::Duration) {
        self.liveness.record_tick_delay(delay);
    }

    /// Handles a heartbeat.
    ///
    /// # Errors
    /// 0x03E6 if the consumer is unknown or was removed.
    pub fn heartbeat(
        &mut self,
        state: &MnodeState,
        heartbeat: &Heartbeat,
        now_ns: i64,
    ) -> Result<HeartbeatReply> {
        let consumer = state.consumer(heartbeat.consumer)?;
        self.liveness.record_heartbeat(consumer.id, heartbeat.polled, now_ns);
        for place in &heartbeat.places {
            let key = GroupKey { topic: place.topic, group: consumer.group.clone() };
            self.progress.report(state, consumer.id, key, place);
        }
        let denied = consumer.target.iter().filter_map(|id| state.catalog().topic_by_id(*id));
        let denied =
            denied.filter(|t| !state.privileges(&consumer.user).may_subscribe(t)).map(|t| t.id).collect();
        Ok(HeartbeatReply { epoch: consumer.epoch, denied })
    }

    /// Call when a subscribe request is accepted. Resets the consumer's timers.
    pub fn subscribed(&mut self, consumer: ConsumerId) {
        self.liveness.reset(consumer);
        self.forget_removal(consumer);
        self.availability.probe_down_vgroups();
    }

    /// Call when an owner's commit is stored. Advances its reported position without waiting for its next heartbeat.
    pub fn committed(&mut self, state: &MnodeState, commit: &OwnerCommit) {
        if let Ok(consumer) = state.consumer(commit.consumer) {
            let key = GroupKey { topic: commit.topic, group: consumer.group.clone() };
            if consumer.is_lease() {
                // It sends no heartbeats.
                let &OwnerCommit { topic, vgroup, epoch, offset, .. } = commit;
                let place = Place { offset: ReportedOffset::Log(offset.0), end: offset.0 };
                self.progress.report(
                    state,
                    consumer.id,
                    key,
                    &PlaceReport { topic, vgroup, epoch, place, rows: 0 },
                );
            } else {
                self.progress.committed(&key, commit);
            }
        }
    }

    /// When the consumer was last known to poll, nanoseconds since the epoch.
    #[must_use]
    pub fn poll_time_ns(&self, consumer: ConsumerId) -> Option<i64> {
        self.liveness.poll_time_ns(consumer)
    }

    /// The command that activates a pending assignment, once the vgroups have stored it.
    #[must_use]
    pub fn activation(&self, state: &MnodeState, key: &GroupKey) -> Option<Command> {
        let group = state.group(key)?;
        let pending = group.pending.as_ref()?;
        // Save the progress of vgroups that lose their owner, including unreachable ones. The others keep counting.
        let moved =
            |vgroup: &&VgroupId| pending.moved.contains(vgroup) || !pending.next.owners.contains_key(vgroup);
        let settled: BTreeMap<_, _> = group
            .owners
            .keys()
            .filter(moved)
            .filter_map(|vgroup| Some((*vgroup, self.progress.of_owner(group, key, *vgroup)?)))
            .cold_collect();
        Some(Command::Activate { key: key.clone(), epoch: pending.epoch, settled })
    }
}
