//! Methods for `tidemark replicate`: beginning with a snapshot, and following a topic across a split.

use std::collections::BTreeSet;

use model::Result;
use proto::v1;

use super::key::Key;
use super::offsets::Commit;
use super::position::Position;
use super::state::Reading;
use super::{Consumer, message};

/// Not part of the SDK's stable interface.
#[doc(hidden)]
impl Consumer {
    /// The group's offsets and the WAL ranges of `vgroups`, whether or not they are assigned.
    pub async fn group_offsets(&self, topic: &str, vgroups: &[u32]) -> Result<Vec<v1::Offsets>> {
        let topic = self.shared.state.lock().topic_id(topic)?;
        let keys: Vec<_> = vgroups.iter().map(|&vgroup| Key { topic, vgroup }).collect();
        self.shared.fetch_offsets(&keys, None).await
    }

    /// Sets whether vgroups are paused when they are assigned, so that a poll cannot start to read them.
    pub fn pause_new_vgroups(&self, is_paused: bool) {
        self.shared.state.lock().pauses_new = is_paused;
    }

    /// Discards the group's positions in `vgroups`, which must be paused, and begins a snapshot in each. A vgroup that is
    /// retired or being split stays unchanged, unless it has a snapshot already.
    pub async fn begin_snapshots(&self, topic: &str, vgroups: &BTreeSet<u32>) -> Result<()> {
        let mut commits = Vec::with_capacity(vgroups.len());
        for vgroup in vgroups {
            let mut state = self.shared.state.lock();
            let key = state.key(topic, *vgroup)?;
            let epoch = state.vgroup_state(key)?.epoch;
            commits
                .push(Commit { begins_snapshot: true, ..state.commit(key, epoch, Position::in_wal(0), 0) });
            if let Some(entry) = state.vgroups.get_mut(&key) {
                (entry.committed, entry.committing) = (None, None);
            }
        }
        self.shared.request_commits(&commits).await.into_iter().collect()
    }

    /// Commits `end` in a retired vgroup, and discards its snapshot if it has one.
    pub async fn skip_retired(&self, topic: &str, vgroup: u32, end: u64) -> Result<()> {
        let commit = {
            let mut state = self.shared.state.lock();
            let key = state.key(topic, vgroup)?;
            let epoch = state.vgroup_state(key)?.epoch;
            state.commit(key, epoch, Position::in_wal(message::offset(end)), end)
        };
        self.shared.commit(vec![commit]).await
    }

    /// Switches snapshot mode while the consumer is subscribed and all vgroups are paused. This opens a new stream.
    pub async fn set_snapshot_mode(&self, is_enabled: bool) {
        let was_enabled = std::mem::replace(&mut self.shared.state.lock().settings.snapshot, is_enabled);
        if was_enabled != is_enabled {
            // The old driver must not report the end of its stream after the new one has connected.
            if let Some(driver) = self.stop_driver() {
                let _ = driver.await;
            }
            self.shared.state.lock().disconnected();
            self.start_driver();
        }
    }

    /// Resumes a paused vgroup at the group's position in its snapshot.
    pub fn resume_snapshot(&self, topic: &str, vgroup: u32) -> Result<()> {
        let mut state = self.shared.state.lock();
        let key = state.key(topic, vgroup)?;
        state.move_to(key, None);
        state.resume(key);
        Ok(())
    }

    /// The end of a vgroup's WAL, if the server has read up to it and `poll` has returned every message before it.
    #[must_use]
    pub fn read_end(&self, topic: &str, vgroup: u32) -> Option<i64> {
        let state = self.shared.state.lock();
        let key = state.key(topic, vgroup).ok()?;
        let entry =
            state.vgroups.get(&key).filter(|entry| entry.reading == Reading::Active && entry.at_end)?;
        state.queue.iter().all(|queued| queued.key != key).then(|| message::offset(entry.read_to))
    }
}
