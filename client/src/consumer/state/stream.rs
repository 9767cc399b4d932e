//! The consume stream and its requests: starting and stopping vgroups, and credit.

use model::Error;
use proto::v1;

use super::{Reading, State, VgroupState};
use crate::consumer::key::Key;
use crate::consumer::membership::Membership;

/// A request for the consume stream. Requests are sent in the order in which they are queued.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Request {
    Start { key: Key, epoch: u64, generation: u64, position: Option<u64>, cursor: Vec<u8> },
    Stop(Key),
    Credit(u32),
    Heartbeat(v1::HeartbeatRequest),
}

/// The result of [`State::next_request`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outgoing {
    Request(Request),
    Nothing,
    /// A newer session has replaced this one.
    Ended,
}

impl State {
    /// Starts a consume stream, and returns its number. Prefetched messages are dropped and fetched again.
    pub(crate) fn connected(&mut self) -> u64 {
        self.session += 1;
        self.requests.clear();
        self.queue.clear();
        self.credit = 0;
        self.connected = true;
        self.reset_releases();
        // Unreadable vgroups restart too: another server, or the same one after a repair, may be able to read them.
        let reads = |entry: &VgroupState| entry.reading == Reading::Active || entry.read_error.is_some();
        let read: Vec<_> = self.vgroups.iter().filter(|(_, p)| reads(p)).map(|(key, _)| *key).collect();
        for key in read {
            self.start(key);
        }
        self.grant_credit();
        self.session
    }

    /// The server has answered the new session.
    pub(crate) fn session_established(&mut self) {
        self.connections += 1;
        self.lost = None;
    }

    /// Records that the session ended with `error`, and that the consumer will reconnect.
    pub(crate) fn session_failed(&mut self, error: &Error) {
        self.lost = Some(error.clone());
    }

    /// The current assignment and connection state.
    pub(crate) fn membership(&self) -> Membership {
        let topic = |key: &Key| Some((self.topics.get(&key.topic)?.name.clone(), key.vgroup));
        let name = |topic: &u64| Some(self.topics.get(topic)?.name.clone());
        Membership {
            vgroups: self.vgroups.keys().filter_map(topic).collect(),
            connections: self.connections,
            lost: self.lost.clone(),
            topics_without_table: self.without_table.iter().filter_map(name).collect(),
        }
    }

    /// Records the end of the stream. Prefetched messages can still be delivered.
    pub(crate) fn disconnected(&mut self) {
        self.connected = false;
        self.requests.clear();
        // The last heartbeat may have been lost with the stream.
        self.polled |= std::mem::take(&mut self.reported_poll);
    }

    /// The next request for the stream of session `number`.
    pub(crate) fn next_request(&mut self, number: u64) -> Outgoing {
        if number != self.session {
            return Outgoing::Ended;
        }
        self.requests.pop_front().map_or(Outgoing::Nothing, Outgoing::Request)
    }

    /// Starts or restarts reading a vgroup at its position.
    pub(crate) fn start(&mut self, key: Key) {
        let denied = self.denied.contains(&key.topic);
        let Some(entry) = self.vgroups.get_mut(&key).filter(|entry| entry.should_deliver()) else { return };
        self.queue.retain(|queued| queued.key != key);
        self.errors.retain(|(failed, _)| *failed != key);
        self.generation += 1;
        entry.generation = self.generation;
        entry.reading = Reading::Active;
        entry.at_end = false;
        if !self.connected || denied {
            return;
        }
        let position = entry.position.map(|at| entry.wire_offset(at));
        self.requests.push_back(Request::Start {
            key,
            epoch: entry.epoch,
            generation: entry.generation,
            position,
            cursor: entry.snapshot.cursor.clone(),
        });
    }

    /// Stops delivering a vgroup, and drops its prefetched messages.
    pub(crate) fn pause(&mut self, key: Key) {
        let Some(entry) = self.vgroups.get_mut(&key).filter(|entry| !entry.paused) else { return };
        self.generation += 1;
        entry.generation = self.generation;
        entry.paused = true;
        entry.reading = Reading::Idle;
        self.queue.retain(|queued| queued.key != key);
        self.errors.retain(|(failed, _)| *failed != key);
        self.requests.push_back(Request::Stop(key));
        self.grant_credit();
    }

    /// The next poll restarts the vgroup at its position.
    pub(crate) fn resume(&mut self, key: Key) {
        if let Some(entry) = self.vgroups.get_mut(&key) {
            entry.paused = false;
        }
    }

    /// Grants the server credit for the free room in the queue. Small grants are combined, to save requests.
    pub(crate) fn grant_credit(&mut self) {
        let queued = u32::try_from(self.queue.len()).unwrap_or(u32::MAX);
        let room = self.settings.messages_ahead.saturating_sub(self.credit).saturating_sub(queued);
        if self.connected && room > 0 && (room * 2 >= self.settings.messages_ahead || self.credit == 0) {
            self.requests.push_back(Request::Credit(room));
            self.credit += room;
        }
    }
}
