//! Heartbeats, and the revoked privileges that their responses report.

use std::collections::BTreeSet;

use model::{Code, Error};
use proto::v1;

use super::{Request, State};
use crate::consumer::key::Key;

impl State {
    /// Builds the next heartbeat.
    pub(crate) fn heartbeat(&mut self, consumer: u64) -> v1::HeartbeatRequest {
        let polled = std::mem::take(&mut self.polled) || self.waiting > 0;
        self.reported_poll = polled;
        let waiting: BTreeSet<_> = self.queue.iter().map(|queued| queued.key).collect();
        let progress = self.vgroups.iter().map(|(key, entry)| {
            let read = if waiting.contains(key) { 0 } else { entry.read_to };
            let position = entry.position.filter(|_| !entry.is_in_snapshot());
            let position = position.map(|at| u64::try_from(at).unwrap_or(0).max(read));
            // The range is from the latest response. The reported end must not be before a position that was set since.
            let end = entry.log.map_or(0, |log| log.end).max(position.unwrap_or(0));
            let (rows, epoch) = (entry.rows, entry.epoch);
            v1::Progress { topic: key.topic, vgroup: key.vgroup, position, end, rows, epoch }
        });
        // Ask for a response: the server sees no change if a privilege was revoked and restored between two heartbeats.
        let answer = !self.denied.is_empty();
        v1::HeartbeatRequest { consumer, polled, progress: progress.collect(), answer }
    }

    /// Queues a heartbeat after the pending requests.
    pub(crate) fn queue_heartbeat(&mut self, consumer: u64) {
        let heartbeat = self.heartbeat(consumer);
        self.requests.push_back(Request::Heartbeat(heartbeat));
    }

    /// Topics that the user may no longer read. Their vgroups are skipped until that changes.
    pub(crate) fn denied(&mut self, topics: &[u64]) {
        let denied: BTreeSet<_> = topics.iter().copied().collect();
        let restored: Vec<_> = self.denied.difference(&denied).copied().collect();
        self.denied.retain(|topic| denied.contains(topic));
        self.errors.retain(|(failed, _)| !restored.contains(&failed.topic));
        let again = self.vgroups.keys().filter(|key| restored.contains(&key.topic)).copied();
        for key in again.collect::<Vec<_>>() {
            self.start(key);
        }
        for topic in denied {
            let name = self.topics.get(&topic).map_or_else(String::new, |topic| topic.name.clone());
            self.deny(topic, Error::with(Code::NoPrivilege, format_args!("topic={name}")));
        }
        self.grant_credit();
    }

    /// Stops delivering `topic` because the privilege to read it was revoked. One poll returns `error`, even if the
    /// topic's vgroups have already moved to other members.
    pub(super) fn deny(&mut self, topic: u64, error: Error) {
        if !self.denied.insert(topic) {
            return;
        }
        self.queue.retain(|queued| queued.key.topic != topic);
        self.errors.retain(|(failed, _)| failed.topic != topic);
        let keys: Vec<_> = self.vgroups.keys().filter(|key| key.topic == topic).copied().collect();
        self.requests.extend(keys.into_iter().map(Request::Stop));
        self.errors.push_back((Key::of_topic(topic), error));
    }
}
