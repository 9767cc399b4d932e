//! Stores a group's generation in the mnode, and continues the one that an earlier coordinator has stored.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnode::{KafkaGeneration, StoredKafkaGroup};
use model::cold::ColdCollect as _;
use tokio::time::timeout;

use super::{ActiveGroup, Held, State, random_id};
use crate::errors::ErrorCode;
use crate::groups::starts::Starts;
use crate::groups::state::Group;

/// How long a reply waits for the mnode.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// An inherited subscription counts as at most this old. Otherwise a partition whose older messages have expired since would
/// get a start, and a member with `latest` would go back to it.
const INHERITED_AGE_MS_MAX: i64 = 600_000;

impl ActiveGroup {
    /// Gives a new group the state of `generation`.
    pub fn resume(&self, generation: &KafkaGeneration) {
        let group = Group::from_stored(generation);
        self.total_bytes.fetch_add(group.bytes(), Ordering::Relaxed);
        self.state.lock().group = group;
    }

    /// Gives a new group its stored members and their leases, and applies what has changed since they were stored.
    pub fn load(self: &Arc<Self>, stored: &StoredKafkaGroup) {
        self.resume(&stored.generation);
        self.update(|state, now_ms| {
            for (topic, earlier, taken_ns) in &stored.leases {
                let lease =
                    self.term.inherit(*earlier, random_id(), &self.name, topic.id, &self.lister(topic));
                let partitions = stored.generation.partitions.get(&topic.id);
                let partitions = partitions.and_then(|count| usize::try_from(*count).ok()).unwrap_or(0);
                let subscribed_ms = (taken_ns / 1_000_000).max(self.start.1 - INHERITED_AGE_MS_MAX);
                let starts = Some(Starts::new(subscribed_ms));
                let held = Held { lease: Arc::new(lease), used_ms: now_ms, partitions, starts };
                state.leases.insert(topic.id, held);
            }
            let State { group, leases, .. } = &mut *state;
            group.evict(&|_, member| member.profile.topics.iter().any(|id| !leases.contains_key(id)), now_ms);
            self.review(state, now_ms);
        });
    }

    /// Returns once the mnode has the group's present state, or a later one. Concurrent calls share a write.
    ///
    /// The error is NOT_COORDINATOR, because that is what all clients retry in every request of a member.
    pub async fn store(&self) -> Result<(), ErrorCode> {
        let revision = self.state.lock().group.revision();
        let stored = timeout(STORE_TIMEOUT, self.store_revision(revision)).await;
        if stored.unwrap_or(false) && !self.state.lock().is_closed {
            Ok(())
        } else {
            Err(ErrorCode::NotCoordinator)
        }
    }

    /// Whether it has changes that nobody is storing, such as the end of a session.
    pub fn needs_store(&self) -> bool {
        !self.is_storing() && !self.is_stored(&self.state.lock())
    }

    pub(super) fn is_storing(&self) -> bool {
        self.storing.try_lock().is_err()
    }

    pub(super) fn is_stored(&self, state: &State) -> bool {
        has_stored(state, state.group.revision())
    }

    /// Returns whether it has succeeded.
    async fn store_revision(&self, wanted: u64) -> bool {
        if has_stored(&self.state.lock(), wanted) {
            return true;
        }
        let _turn = self.storing.lock().await;
        let due = self.update(|state, now_ms| {
            let partitions = state.leases.iter().map(|(topic, held)| (*topic, held.partitions as u64));
            (!has_stored(state, wanted))
                .then(|| (state.group.to_stored(partitions.cold_collect()), state.group.revision(), now_ms))
        });
        let Some((generation, revision, since_ms)) = due else { return true };
        let outcome = self.term.store(&self.name, generation).await;
        if let Err(error) = &outcome {
            tracing::debug!(group = ?self.name, %error, "cannot store the members of a Kafka group, will retry");
        }
        self.update(|state, now_ms| {
            state.group.postpone(now_ms.saturating_sub(since_ms), now_ms);
            if outcome.is_ok() {
                state.stored_revision = revision;
            }
        });
        outcome.is_ok()
    }
}

/// A closed group has lost its members, which must stay in the mnode.
const fn has_stored(state: &State, revision: u64) -> bool {
    state.is_closed || state.stored_revision >= revision
}
