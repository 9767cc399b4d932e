//! Remembers the messages at which a broker closes the connection, with or without first sending a reason code.
//!
//! The executor ignores the failures of an attempt with a disconnect. So such a message must fail in a later attempt
//! without being sent, or it would be repeated for ever.

use std::collections::{BTreeMap, BTreeSet};

/// A message that was in flight during this many disconnects is sent alone. It fails if that ends the connection too.
const DISCONNECTS_MAX: u8 = 2;
/// The most messages that are remembered. Those that were given up are never removed otherwise.
const MESSAGES_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct Suspects {
    /// For each unacknowledged message, the disconnects that it may have caused.
    disconnects: BTreeMap<u64, u8>,
    refusals: BTreeMap<u64, String>,
    /// The messages whose failure the executor has counted.
    counted: BTreeSet<u64>,
    /// Whether this connection has answered a message. Its end may then be due to that one, and is not counted.
    has_answered: bool,
}

impl Suspects {
    pub(super) fn disconnected(&mut self, in_flight: impl Iterator<Item = u64>) {
        let blame = u8::from(!std::mem::take(&mut self.has_answered));
        self.make_room();
        self.counted.clear();
        for key in in_flight {
            let count = self.disconnects.entry(key).or_default();
            *count = count.saturating_add(blame);
        }
    }

    /// A retry after a counted failure is really sent, because the cause may have passed.
    pub(super) fn enqueued(&mut self, key: u64) {
        if self.counted.remove(&key) {
            self.disconnects.remove(&key);
            self.refusals.remove(&key);
        }
    }

    pub(super) fn delivered(&mut self, key: u64) {
        self.disconnects.remove(&key);
    }

    pub(super) fn answered(&mut self) {
        self.has_answered = true;
    }

    pub(super) fn refused(&mut self, key: u64, cause: String) {
        self.make_room();
        self.refusals.insert(key, cause);
    }

    /// It has failed in an attempt that has had no disconnect so far.
    pub(super) fn counted(&mut self, key: u64) {
        self.counted.insert(key);
    }

    pub(super) fn was_sent(&self, key: u64) -> bool {
        self.disconnects.contains_key(&key)
    }

    pub(super) fn must_go_alone(&self, key: u64) -> bool {
        self.disconnects.get(&key) == Some(&DISCONNECTS_MAX)
    }

    /// Why the message fails without being sent.
    pub(super) fn failure(&self, key: u64) -> Option<String> {
        let is_fatal = self.disconnects.get(&key) > Some(&DISCONNECTS_MAX);
        let fatal = "the connection ended each time this message was sent; see the broker's log";
        self.refusals.get(&key).cloned().or_else(|| is_fatal.then(|| fatal.to_owned()))
    }

    fn make_room(&mut self) {
        if self.disconnects.len() + self.refusals.len() >= MESSAGES_MAX {
            *self = Self::default();
        }
    }
}
