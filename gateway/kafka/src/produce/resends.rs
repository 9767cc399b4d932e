//! Recognizes the resends of producers without idempotence. It is kept in memory, on each node by itself.
//!
//! A record can be stored although its producer is never told: the connection has closed during a slow write, or another
//! record of the batch has failed. Each such record then stands for one later record with the same timestamp and content from
//! the same sender. So every acknowledged record has a row of its own, even if equal records are no resends.

#[cfg(test)]
mod tests;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::source_pack::{Messages, Outcome};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// By default, no client resends a record for longer.
const KEPT: Duration = Duration::from_secs(300);
const SWEEP_PERIOD: Duration = Duration::from_secs(1);
/// Of all senders. Further records are not remembered.
const RECORDS_MAX: usize = 1_000_000;

/// The unacknowledged records of one port.
#[derive(Default)]
pub(super) struct Resends {
    state: Mutex<State>,
    hasher: RandomState,
}

#[derive(Default)]
struct State {
    senders: HashMap<Key, Unacknowledged>,
    /// The distinct fingerprints of all senders.
    records: usize,
    swept_at: Option<Instant>,
}

/// The user, the host and the topic.
type Key = (Arc<str>, IpAddr, String);
/// Each [`Delivery`] to one topic on one connection holds a receiver.
type Writes = watch::Sender<()>;

#[derive(Default)]
struct Unacknowledged {
    /// Of connections that have closed.
    writes: Vec<Writes>,
    /// How many stored records have each fingerprint.
    counts: HashMap<u64, usize>,
    added_at: Option<Instant>,
}

/// The producers' side of one connection.
pub(crate) struct Link {
    resends: Arc<Resends>,
    user: Arc<str>,
    host: IpAddr,
    /// By topic.
    writes: Mutex<BTreeMap<String, Writes>>,
    is_closed: watch::Sender<bool>,
}

/// A batch whose producer has not been told that it is stored. If it is dropped, its stored records await their resend.
pub(crate) struct Delivery {
    resends: Arc<Resends>,
    key: Key,
    client_id: String,
    /// The fingerprints of the records that were stored before.
    recognized: Vec<u64>,
    /// The other records.
    messages: Arc<Messages>,
    /// One for each of `messages`, once their write has ended.
    outcomes: Vec<Outcome>,
    _write: watch::Receiver<()>,
}

impl Resends {
    pub fn link(self: &Arc<Self>, user: Arc<str>, host: IpAddr) -> Link {
        let is_closed = watch::Sender::new(false);
        Link { resends: Arc::clone(self), user, host, writes: Mutex::default(), is_closed }
    }

    /// `None` if the sender has nothing unacknowledged.
    fn abandoned_writes(&self, key: &Key) -> Option<Vec<Writes>> {
        let mut state = self.state.lock();
        if state.senders.is_empty() {
            return None;
        }
        state.sweep(Instant::now());
        state.senders.get(key).map(|sender| sender.writes.clone())
    }

    /// Of all that a mapping can read.
    fn fingerprint(&self, client_id: &str, messages: &Messages, index: usize) -> u64 {
        let content = messages
            .get(index)
            .map(|message| (message.payload, message.record.map(|record| (record.key, record.timestamp_ms))));
        let mut hasher = self.hasher.build_hasher();
        (client_id, content).hash(&mut hasher);
        messages.headers(index).for_each(|header| header.hash(&mut hasher));
        hasher.finish()
    }
}

impl State {
    fn add(&mut self, key: Key, fingerprints: Vec<u64>) {
        let sender = self.senders.entry(key).or_default();
        sender.added_at = Some(Instant::now());
        for fingerprint in fingerprints {
            match sender.counts.entry(fingerprint) {
                Entry::Occupied(mut count) => *count.get_mut() += 1,
                Entry::Vacant(count) if self.records < RECORDS_MAX => {
                    count.insert(1);
                    self.records += 1;
                }
                Entry::Vacant(_) => {}
            }
        }
    }

    /// Removes a stored record for each fingerprint that has one. Returns those, and the indexes of the others.
    fn take(&mut self, key: &Key, fingerprints: Vec<u64>) -> (Vec<u64>, Vec<usize>) {
        let (mut recognized, mut others, mut sender) = (Vec::new(), Vec::new(), self.senders.get_mut(key));
        for (index, fingerprint) in fingerprints.into_iter().enumerate() {
            let Some(Entry::Occupied(mut count)) = sender.as_mut().map(|it| it.counts.entry(fingerprint))
            else {
                others.push(index);
                continue;
            };
            recognized.push(fingerprint);
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
                self.records -= 1;
            }
        }
        (recognized, others)
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_some_and(|swept_at| now < swept_at + SWEEP_PERIOD) {
            return;
        }
        self.senders.retain(|_, sender| {
            sender.writes.retain(|writes| !writes.is_closed());
            let is_recent = sender.added_at.is_some_and(|added_at| now < added_at + KEPT);
            !sender.writes.is_empty() || (is_recent && !sender.counts.is_empty())
        });
        self.records = self.senders.values().map(|sender| sender.counts.len()).sum();
        self.swept_at = Some(now);
    }
}

impl Link {
    /// Says that no further response reaches the client. Its resends then wait for the writes in progress.
    pub fn close(&self) {
        self.is_closed.send_replace(true);
        let all = std::mem::take(&mut *self.writes.lock());
        for (topic, writes) in all.into_iter().filter(|(_, writes)| !writes.is_closed()) {
            let key = (Arc::clone(&self.user), self.host, topic);
            self.resends.state.lock().senders.entry(key).or_default().writes.push(writes);
        }
    }

    pub fn is_closed(&self) -> bool {
        *self.is_closed.borrow()
    }

    pub(super) async fn closed(&self) {
        // This holds the sender, so the channel stays open.
        let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }

    /// Waits for the sender's abandoned writes, and leaves out the records that are stored already. `None` if the
    /// connection has closed.
    pub(super) async fn deliver(
        &self,
        topic: &str,
        client_id: &str,
        mut messages: Messages,
    ) -> Option<Delivery> {
        let (resends, mut recognized) = (Arc::clone(&self.resends), Vec::new());
        let key = (Arc::clone(&self.user), self.host, topic.to_owned());
        // A closed connection would wait for its own request.
        let abandoned = if self.is_closed() { None } else { resends.abandoned_writes(&key) };
        for writes in abandoned.as_deref().unwrap_or_default() {
            writes.closed().await;
        }
        if self.is_closed() {
            return None;
        }
        if abandoned.is_some() {
            let all =
                Vec::from_iter((0..messages.len()).map(|at| resends.fingerprint(client_id, &messages, at)));
            let (taken, others) = resends.state.lock().take(&key, all);
            if !taken.is_empty() {
                (recognized, messages) = (taken, messages.select(others));
            }
        }
        let write = self.writes.lock().entry(topic.to_owned()).or_insert_with(|| Writes::new(())).subscribe();
        let (client_id, messages) = (client_id.to_owned(), Arc::new(messages));
        Some(Delivery { resends, key, client_id, recognized, messages, outcomes: Vec::new(), _write: write })
    }
}

impl Delivery {
    /// The records that are still to be stored.
    pub(super) const fn messages(&self) -> &Arc<Messages> {
        &self.messages
    }

    pub(super) fn is_whole_batch(&self) -> bool {
        self.recognized.is_empty()
    }

    pub(super) fn set_outcomes(&mut self, outcomes: Vec<Outcome>) {
        self.outcomes = outcomes;
    }

    /// Call it once the success has been sent.
    pub fn acknowledge(mut self) {
        self.recognized.clear();
        self.outcomes.clear();
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let mut stored = std::mem::take(&mut self.recognized);
        for (index, outcome) in self.outcomes.iter().enumerate() {
            if matches!(outcome, Outcome::Stored) {
                stored.push(self.resends.fingerprint(&self.client_id, &self.messages, index));
            }
        }
        if !stored.is_empty() {
            self.resends.state.lock().add(self.key.clone(), stored);
        }
    }
}
