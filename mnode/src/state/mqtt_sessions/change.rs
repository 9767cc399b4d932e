//! Changes of sessions. They come in batches, and each node has at most one batch under way.

use std::sync::Arc;

use model::mqtt::Filter;
use model::{DnodeId, Version};
use serde::{Deserialize, Serialize};

use super::{
    MqttOwner, MqttSession, MqttSessionId, MqttSessionKey, MqttSessions, MqttSubscription, subscription_bytes,
};
use crate::state::{Event, MnodeState};

/// The most memory for the subscriptions of all sessions.
pub(super) const SUBSCRIPTION_BYTES_MAX: usize = 512 << 20;

/// The changes that one node has collected.
///
/// A batch is applied only directly after the one that `previous` names. So a resend is not applied twice, and an attempt
/// that arrives late does not undo a later batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MqttSessionBatch {
    /// The node.
    pub sender: DnodeId,
    /// The version of the sender's last applied batch, or 0.
    pub previous: Version,
    /// Tells the sender whether its last applied batch is this one.
    pub random: u64,
    /// The sender's limit on the number of sessions.
    pub sessions_max: u64,
    /// They are applied in order. One that is refused does not affect the others.
    pub changes: Vec<MqttSessionChange>,
}

/// A change of sessions. The sender has authorized it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum MqttSessionChange {
    /// Creates a session if the key has none. With `is_clean`, it also replaces an existing one.
    Open { key: MqttSessionKey, is_clean: bool, expiry_sec: u32 },
    /// Adds or replaces all of these subscriptions, or none.
    Subscribe { id: MqttSessionId, subscriptions: Vec<MqttSubscribe> },
    /// Removes those of the subscriptions that exist.
    Unsubscribe { id: MqttSessionId, filters: Vec<Filter> },
    /// Ends those of the sessions that exist.
    End { ids: Vec<MqttSessionId> },
}

/// A filter with its options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MqttSubscribe {
    /// As the client wrote it.
    pub filter: Filter,
    /// The options.
    pub options: MqttSubscription,
}

/// What became of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MqttAppliedBatch {
    /// The version of its record.
    pub version: Version,
    /// As in the batch.
    pub random: u64,
    /// One for each change.
    pub outcomes: Vec<MqttSessionOutcome>,
}

/// What became of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MqttSessionOutcome {
    /// It was applied, or there was nothing to change.
    Done,
    /// It has created a session.
    Created,
    /// The session has ended.
    NoSession,
    /// The device or user does not exist.
    NoOwner,
    /// `sessions_max` is reached.
    TooManySessions,
    /// The subscriptions of all sessions would take too much memory.
    TooManySubscriptions,
}

impl MnodeState {
    /// The persistent MQTT sessions.
    #[must_use]
    pub const fn mqtt_sessions(&self) -> &Arc<MqttSessions> {
        &self.mqtt_sessions
    }

    pub(in crate::state) fn apply_mqtt_sessions(
        &mut self,
        batch: &MqttSessionBatch,
        time_ns: i64,
    ) -> Vec<Event> {
        let last = self.mqtt_sessions.last_batch(batch.sender);
        if last.map_or(Version::ZERO, |last| last.version) != batch.previous {
            return vec![Event::Unchanged];
        }
        let mut outcomes = Vec::with_capacity(batch.changes.len());
        for change in &batch.changes {
            outcomes.push(match change {
                MqttSessionChange::Open { key, .. } if !self.has_mqtt_owner(&key.owner) => {
                    MqttSessionOutcome::NoOwner
                }
                _ => self.mqtt_sessions_mut().apply(change, batch.sessions_max, time_ns),
            });
        }
        let applied = MqttAppliedBatch { version: self.applied, random: batch.random, outcomes };
        self.mqtt_sessions_mut().batches.insert(batch.sender, Arc::new(applied));
        Vec::new()
    }

    /// Keeps a later device or user of that name from inheriting the sessions.
    pub(in crate::state) fn end_mqtt_sessions_of(&mut self, owner: MqttOwner) {
        for id in self.mqtt_sessions.ids_of(owner) {
            self.mqtt_sessions_mut().remove(id);
        }
    }

    /// Ends all sessions, because their queues are gone.
    pub(in crate::state) fn end_all_mqtt_sessions(&mut self) {
        if !self.mqtt_sessions.is_empty() {
            let sessions = self.mqtt_sessions_mut();
            (sessions.by_id, sessions.by_key, sessions.subscription_bytes) = Default::default();
        }
    }

    fn has_mqtt_owner(&self, owner: &MqttOwner) -> bool {
        match owner {
            MqttOwner::Device(name) => self.mqtt.device(name).is_some(),
            MqttOwner::User(name) => self.users.contains_key(name),
            MqttOwner::Anonymous => true,
        }
    }

    fn mqtt_sessions_mut(&mut self) -> &mut MqttSessions {
        let sessions = Arc::make_mut(&mut self.mqtt_sessions);
        sessions.version = self.applied;
        sessions
    }
}

impl MqttSessions {
    fn apply(&mut self, change: &MqttSessionChange, sessions_max: u64, time_ns: i64) -> MqttSessionOutcome {
        match change {
            MqttSessionChange::Open { key, is_clean, expiry_sec } => match self.find(key) {
                Some(_) if !is_clean => {}
                None if self.len() as u64 >= sessions_max => return MqttSessionOutcome::TooManySessions,
                _ => {
                    let by_clock = u64::try_from(time_ns.div_euclid(1_000)).unwrap_or(0);
                    self.last_id = MqttSessionId(by_clock.max(self.last_id.0.saturating_add(1)));
                    let created_ms = time_ns.div_euclid(1_000_000);
                    self.insert(MqttSession::new(self.last_id, key.clone(), created_ms, *expiry_sec));
                    return MqttSessionOutcome::Created;
                }
            },
            MqttSessionChange::Subscribe { id, subscriptions } => {
                let Some(session) = self.get(*id) else { return MqttSessionOutcome::NoSession };
                let added = subscriptions.iter().filter(|new| session.subscription(&new.filter).is_none());
                let added_bytes: usize = added.map(|new| subscription_bytes(&new.filter)).sum();
                if self.subscription_bytes + added_bytes > SUBSCRIPTION_BYTES_MAX {
                    return MqttSessionOutcome::TooManySubscriptions;
                }
                self.subscribe(*id, subscriptions);
            }
            MqttSessionChange::Unsubscribe { id, .. } if self.get(*id).is_none() => {
                return MqttSessionOutcome::NoSession;
            }
            MqttSessionChange::Unsubscribe { id, filters } => self.unsubscribe(*id, filters),
            MqttSessionChange::End { ids } => ids.iter().for_each(|id| self.remove(*id)),
        }
        MqttSessionOutcome::Done
    }
}
