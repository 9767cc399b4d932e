//! Persistent MQTT sessions and their subscriptions.
//!
//! They change far more often than the rest of the state, so they are not part of [`Metadata`](super::Metadata). They have
//! their own version, and a change of them wakes nobody who follows the metadata.

mod change;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use imbl::ordmap::{DiffItem, OrdMap};
use model::mqtt::Filter;
use model::{DnodeId, Version};
use serde::{Deserialize, Serialize};

pub use self::change::{
    MqttAppliedBatch, MqttSessionBatch, MqttSessionChange, MqttSessionOutcome, MqttSubscribe,
};

/// Identifies a session. Ids rise with the mnode's clock, so none is used twice, not even after a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MqttSessionId(pub u64);

/// Who a session belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MqttOwner {
    /// A device, by name.
    Device(Arc<str>),
    /// A user, by name.
    User(Arc<str>),
    /// All clients without credentials.
    Anonymous,
}

/// What a client finds its session by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MqttSessionKey {
    /// Client ids are separate for each owner.
    pub owner: MqttOwner,
    /// The client id.
    pub client_id: Arc<str>,
}

/// The options of a subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MqttSubscription {
    /// The granted QoS: 0, 1 or 2.
    pub qos: u8,
    /// Whether it skips the session's own messages.
    pub no_local: bool,
    /// Whether messages keep their retain flag.
    pub retain_as_published: bool,
    /// The MQTT 5 subscription identifier.
    pub id: Option<NonZeroU32>,
    /// Whether its messages go to the session's queue. Otherwise it is only restored when the session resumes.
    pub is_queued: bool,
}

/// A session. Its messages and its progress are in the database `_mqtt`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MqttSession {
    /// A clean start gives the same key a new id.
    pub id: MqttSessionId,
    /// Unique among all sessions.
    pub key: MqttSessionKey,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// The expiry interval of its first connection. It applies until the session has stored its progress.
    pub expiry_sec: u32,
    subscriptions: OrdMap<Filter, MqttSubscription>,
}

/// All sessions at one moment. A changed copy shares most of its memory with the original.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttSessions {
    pub(super) version: Version,
    pub(super) last_id: MqttSessionId,
    /// The last batch of each node.
    pub(super) batches: BTreeMap<DnodeId, Arc<MqttAppliedBatch>>,
    by_id: OrdMap<MqttSessionId, Arc<MqttSession>>,
    by_key: OrdMap<MqttSessionKey, MqttSessionId>,
    /// The sum of [`subscription_bytes`].
    subscription_bytes: usize,
}

impl MqttSession {
    pub(super) fn new(id: MqttSessionId, key: MqttSessionKey, created_ms: i64, expiry_sec: u32) -> Self {
        Self { id, key, created_ms, expiry_sec, subscriptions: OrdMap::default() }
    }

    /// Its subscriptions in the order of their filters.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&Filter, &MqttSubscription)> {
        self.subscriptions.iter()
    }

    /// Its subscription to exactly this filter.
    #[must_use]
    pub fn subscription(&self, filter: &Filter) -> Option<&MqttSubscription> {
        self.subscriptions.get(filter)
    }

    /// The number of its subscriptions.
    #[must_use]
    pub fn subscription_count(&self) -> usize {
        self.subscriptions.len()
    }
}

impl MqttSessions {
    /// The version of the log record that last changed them.
    #[must_use]
    pub const fn version(&self) -> Version {
        self.version
    }

    /// The number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there is no session.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The session with this id.
    #[must_use]
    pub fn get(&self, id: MqttSessionId) -> Option<&Arc<MqttSession>> {
        self.by_id.get(&id)
    }

    /// The session with this key.
    #[must_use]
    pub fn find(&self, key: &MqttSessionKey) -> Option<&Arc<MqttSession>> {
        self.get(*self.by_key.get(key)?)
    }

    /// All sessions in id order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<MqttSession>> {
        self.by_id.values()
    }

    /// Whether the session is gone for good. One that is missing and has not ended is newer than this snapshot.
    #[must_use]
    pub fn has_ended(&self, id: MqttSessionId) -> bool {
        id <= self.last_id && self.get(id).is_none()
    }

    /// The last batch of `sender` that was applied.
    #[must_use]
    pub fn last_batch(&self, sender: DnodeId) -> Option<&Arc<MqttAppliedBatch>> {
        self.batches.get(&sender)
    }

    /// Calls `f` in id order with the old and the new state of each session that has begun, changed or ended since `older`.
    /// The cost depends on the number of changes.
    pub fn diff(&self, older: &Self, f: &mut SessionVisitor<'_>) {
        changes(&older.by_id, &self.by_id).for_each(|(_, before, after)| f(before, after));
    }

    /// Like [`Self::diff`], for each subscription that was added, changed or removed. `f` gets its new options.
    pub fn diff_subscriptions(&self, older: &Self, f: &mut SubscriptionVisitor<'_>) {
        let none = OrdMap::default();
        for (id, before, after) in changes(&older.by_id, &self.by_id) {
            let before = before.map_or(&none, |session| &session.subscriptions);
            let after = after.map_or(&none, |session| &session.subscriptions);
            changes(before, after).for_each(|(filter, _, options)| f(*id, filter, options.copied()));
        }
    }

    /// Adds a session without subscriptions, and ends any other with its key.
    pub(super) fn insert(&mut self, session: MqttSession) {
        if let Some(&replaced) = self.by_key.get(&session.key) {
            self.remove(replaced);
        }
        self.by_key.insert(session.key.clone(), session.id);
        self.by_id.insert(session.id, Arc::new(session));
    }

    /// Adds or replaces subscriptions of an existing session.
    pub(super) fn subscribe(&mut self, id: MqttSessionId, subscriptions: &[MqttSubscribe]) {
        let Some(mut session) = self.get(id).map(|session| MqttSession::clone(session)) else { return };
        for MqttSubscribe { filter, options } in subscriptions {
            if session.subscriptions.insert(filter.clone(), *options).is_none() {
                self.subscription_bytes += subscription_bytes(filter);
            }
        }
        self.by_id.insert(id, Arc::new(session));
    }

    fn unsubscribe(&mut self, id: MqttSessionId, filters: &[Filter]) {
        let Some(mut session) = self.get(id).map(|session| MqttSession::clone(session)) else { return };
        for filter in filters {
            if session.subscriptions.remove(filter).is_some() {
                self.subscription_bytes -= subscription_bytes(filter);
            }
        }
        self.by_id.insert(id, Arc::new(session));
    }

    fn remove(&mut self, id: MqttSessionId) {
        let Some(session) = self.by_id.remove(&id) else { return };
        self.by_key.remove(&session.key);
        self.subscription_bytes -=
            session.subscriptions().map(|(filter, _)| subscription_bytes(filter)).sum::<usize>();
    }

    fn ids_of(&self, owner: MqttOwner) -> Vec<MqttSessionId> {
        let first = MqttSessionKey { owner, client_id: "".into() };
        let owned = self.by_key.range(first.clone()..).take_while(|(key, _)| key.owner == first.owner);
        owned.map(|(_, id)| *id).collect()
    }
}

type SessionVisitor<'a> = dyn FnMut(Option<&Arc<MqttSession>>, Option<&Arc<MqttSession>>) + 'a;
type SubscriptionVisitor<'a> = dyn FnMut(MqttSessionId, &Filter, Option<MqttSubscription>) + 'a;

/// The keys whose values differ, in order, with the old and the new value. Subtrees that the maps share are skipped.
fn changes<'a, K: Ord, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, after) => (key, None, Some(after)),
        DiffItem::Update { old: (key, before), new: (_, after) } => (key, Some(before), Some(after)),
        DiffItem::Remove(key, before) => (key, Some(before), None),
    })
}

/// An estimate of the memory that a subscription takes on each node, here and in the index of filters.
fn subscription_bytes(filter: &Filter) -> usize {
    let text = filter.as_str();
    64 + 2 * text.len() + 96 * text.split('/').count()
}

impl fmt::Display for MqttSessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
