//! Vgroups that deliver nothing, because they are revoked or offline.
//!
//! A revoked vgroup delivers no more messages. The next poll signals that the application has processed the earlier
//! ones. The position is then committed if auto-commit is on, and the vgroup is released, so that its next owner starts
//! after that position. The coordinator waits only a few seconds for the release.

use std::collections::BTreeMap;

use super::key::Key;
use super::offsets::Commit;
use super::state::{Reading, Request, State};
use super::unavailable::{OfflineVgroup, UnavailableVgroups};

/// The release of revoked vgroups, and the commits to send before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Release {
    pub(crate) topic: u64,
    pub(crate) hand_over: u64,
    pub(crate) commits: Vec<Commit>,
}

impl State {
    /// Applies the revoked and offline vgroups of a new assignment. Returns those that have newly gone offline.
    pub(super) fn apply_unavailable(&mut self, mut new: UnavailableVgroups) -> Vec<OfflineVgroup> {
        for (topic, hand_over) in &mut new.hand_overs {
            let known =
                self.unavailable.hand_overs.get(topic).filter(|known| known.number == hand_over.number);
            hand_over.released = known.is_some_and(|known| known.released);
        }
        let keys: Vec<_> = self.vgroups.keys().copied().collect();
        for key in keys {
            self.revoke(key, new.revoked.contains(&key));
        }
        let known = &self.unavailable.offline;
        let newly_offline = new.offline.iter().filter(|(key, _)| !known.contains_key(key));
        let newly_offline = newly_offline.map(|(_, offline)| offline.clone()).collect();
        self.unavailable = new;
        newly_offline
    }

    fn revoke(&mut self, key: Key, revoked: bool) {
        let Some(entry) = self.vgroups.get_mut(&key).filter(|entry| entry.revoked != revoked) else { return };
        entry.revoked = revoked;
        // If the revocation is withdrawn, the next poll restarts the vgroup at its position.
        entry.reading = Reading::Idle;
        if revoked {
            entry.read_error = None;
            // Prefetched messages and responses in flight are dropped, because the next owner delivers them.
            entry.read_to = entry.position.and_then(|at| u64::try_from(at).ok()).unwrap_or(0);
            self.generation += 1;
            entry.generation = self.generation;
            self.queue.retain(|queued| queued.key != key);
            self.errors.retain(|(of, _)| *of != key);
            self.requests.push_back(Request::Stop(key));
        }
    }

    /// Returns a hand-over whose messages the application has processed. Each is returned once.
    pub(crate) fn next_release(&mut self) -> Option<Release> {
        let vgroups = &self.vgroups;
        let is_done = |topic: u64| {
            let mut revoked = vgroups.iter().filter(|(key, entry)| key.topic == topic && entry.revoked);
            revoked.all(|(_, entry)| !entry.is_processing && !entry.is_held && entry.committing.is_none())
        };
        let mut open = self.unavailable.hand_overs.iter_mut().filter(|(_, hand_over)| !hand_over.released);
        let (&topic, hand_over) = open.find(|(topic, _)| is_done(**topic))?;
        hand_over.released = true;
        let hand_over = hand_over.number;
        let commits = match self.settings.auto_commit_interval {
            Some(_) => self.commit_revoked(topic),
            None => Vec::new(),
        };
        Some(Release { topic, hand_over, commits })
    }

    /// Whether the driver may have work. Checking this avoids waking it for every message.
    pub(crate) fn has_pending_requests(&self) -> bool {
        !self.requests.is_empty() || self.unavailable.hand_overs.values().any(|hand_over| !hand_over.released)
    }

    /// The coordinator of a new session may not have received earlier releases, so they are sent again.
    pub(super) fn reset_releases(&mut self) {
        self.unavailable.hand_overs.values_mut().for_each(|hand_over| hand_over.released = false);
    }

    /// The vgroups that are offline or unreadable.
    pub(crate) fn offline(&self) -> Vec<OfflineVgroup> {
        let unreadable = self.vgroups.keys().filter_map(|key| Some((*key, self.unreadable_vgroup(*key)?)));
        let mut offline: BTreeMap<_, _> = unreadable.collect();
        offline.extend(self.unavailable.offline.iter().map(|(key, offline)| (*key, offline.clone())));
        offline.into_values().collect()
    }
}
