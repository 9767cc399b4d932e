//! Finds the messages that a broker refuses by closing the connection, as MQTT 3.1.1 requires of it.

use std::collections::{BTreeMap, BTreeSet};

/// A message that was in flight during this many disconnects is sent alone. It fails if that ends the connection too.
const DISCONNECTS_MAX: u8 = 2;
/// The most messages that are remembered. Those that were given up are never removed otherwise.
const MESSAGES_MAX: usize = 1 << 16;

/// Counts the disconnects of each unacknowledged message, across attempts.
#[derive(Default)]
pub(super) struct Suspects {
    disconnects: BTreeMap<u64, u8>,
    /// The messages whose failure the executor has counted. It ignores those of an attempt with a disconnect.
    counted: BTreeSet<u64>,
}

impl Suspects {
    pub(super) fn disconnected(&mut self, in_flight: impl Iterator<Item = u64>) {
        self.counted.clear();
        if self.disconnects.len() >= MESSAGES_MAX {
            self.disconnects.clear();
        }
        for key in in_flight {
            let count = self.disconnects.entry(key).or_default();
            *count = count.saturating_add(1);
        }
    }

    /// A retry after a counted failure is really sent, because the network may have been the cause.
    pub(super) fn enqueued(&mut self, key: u64) {
        if self.counted.remove(&key) {
            self.disconnects.remove(&key);
        }
    }

    pub(super) fn acknowledged(&mut self, key: u64) {
        self.disconnects.remove(&key);
    }

    /// It has failed in an attempt that has had no disconnect so far.
    pub(super) fn failed(&mut self, key: u64) {
        self.counted.insert(key);
    }

    pub(super) fn was_sent(&self, key: u64) -> bool {
        self.disconnects.contains_key(&key)
    }

    pub(super) fn must_go_alone(&self, key: u64) -> bool {
        self.disconnects.get(&key) == Some(&DISCONNECTS_MAX)
    }

    pub(super) fn must_fail(&self, key: u64) -> bool {
        self.disconnects.get(&key) > Some(&DISCONNECTS_MAX)
    }
}
