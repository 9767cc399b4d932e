//! Recognizes the resends of producers without idempotence. It is kept in memory, on each node by itself.
//!
//! A record can be stored although its producer is never told: the connection has closed during a slow write, or another
//! record of the batch has failed. Each such record then stands for one later record with the same timestamp and content from
//! the same sender. So every acknowledged record has a row of its own, even if equal records are no resends.
//! A record without a timestamp is never recognized, because a later reading with the same value would look the same.

#[cfg(test)]
mod tests;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::source_pack::{Messages, Outcome};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// By default, no client resends a record for longer.
const KEPT: Duration = Duration::from_mins(5);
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
    /// Numbers the links in the order in which they close.
    closed_links: u64,
}

/// The user, the host and the topic.
type Key = (Arc<str>, IpAddr, String);
/// The number of a closed [`Link`], and a channel that closes when its writes have ended.
type Abandoned = (u64, watch::Receiver<()>);

#[derive(Default)]
struct Unacknowledged {
    links: Vec<Abandoned>,
    /// How many stored records have each fingerprint.
    counts: HashMap<u64, usize>,
    added_at: Option<Instant>,
}

/// The producers' side of one connection. Drop it once its writes have ended.
pub(crate) struct Link {
    resends: Arc<Resends>,
    user: Arc<str>,
    host: IpAddr,
    state: Mutex<LinkState>,
    has_given_up: watch::Sender<bool>,
    alive: watch::Sender<()>,
}

#[derive(Default)]
struct LinkState {
    /// Set when it closes.
    number: Option<u64>,
    /// Of the Produce requests that are not answered, oldest first.
    deadlines: VecDeque<Option<Instant>>,
    /// For each topic that it has written to, the records whose answer came after it closed. Its own later records are no
    /// resends of these.
    topics: BTreeMap<String, Vec<u64>>,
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
}

impl Resends {
    pub fn link(self: &Arc<Self>, user: Arc<str>, host: IpAddr) -> Link {
        let (has_given_up, alive) = (watch::Sender::new(false), watch::Sender::new(()));
        Link { resends: Arc::clone(self), user, host, state: Mutex::default(), has_given_up, alive }
    }

    /// `None` if the sender has nothing unacknowledged.
    fn abandoned_links(&self, key: &Key) -> Option<Vec<Abandoned>> {
        let mut state = self.state.lock();
        if state.senders.is_empty() {
            return None;
        }
        state.sweep(Instant::now());
        state.senders.get(key).map(|sender| sender.links.clone())
    }

    fn has_records(&self, key: &Key) -> bool {
        self.state.lock().senders.get(key).is_some_and(|sender| !sender.counts.is_empty())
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
            sender.links.retain(|(_, alive)| alive.has_changed().is_ok());
            let is_recent = sender.added_at.is_some_and(|added_at| now < added_at + KEPT);
            !sender.links.is_empty() || (is_recent && !sender.counts.is_empty())
        });
        self.records = self.senders.values().map(|sender| sender.counts.len()).sum();
        self.swept_at = Some(now);
    }
}

impl Link {
    /// Says that no further response may reach the client. Its resends then wait until this is dropped.
    ///
    /// A client that leaves while a response is overdue resends all its requests. Any other may have exited, so the
    /// requests that it has sent are still stored.
    pub fn close(&self) {
        let mut state = self.state.lock();
        if state.number.is_some() {
            return;
        }
        let mut all = self.resends.state.lock();
        all.closed_links += 1;
        let number = all.closed_links;
        state.number = Some(number);
        for topic in state.topics.keys() {
            self.abandon(&mut all, topic, number);
        }
        if state.deadlines.iter().flatten().any(|deadline| *deadline <= Instant::now()) {
            self.has_given_up.send_replace(true);
        }
    }

    pub fn is_closed(&self) -> bool {
        self.state.lock().number.is_some()
    }

    /// Notes a Produce request.
    pub fn received(&self, deadline: Option<Instant>) {
        self.state.lock().deadlines.push_back(deadline);
    }

    /// Ends the oldest such request. Unless this has closed, its response has been sent.
    pub fn answered(&self, deliveries: impl IntoIterator<Item = Delivery>) {
        let mut state = self.state.lock();
        state.deadlines.pop_front();
        let is_closed = state.number.is_some();
        for mut delivery in deliveries {
            if is_closed && let Some(stored) = state.topics.get_mut(&delivery.key.2) {
                let room = RECORDS_MAX.saturating_sub(stored.len());
                stored.extend(delivery.fingerprints().into_iter().take(room));
            }
            delivery.recognized.clear();
            delivery.outcomes.clear();
        }
    }

    pub(super) fn has_given_up(&self) -> bool {
        *self.has_given_up.borrow()
    }

    pub(super) async fn given_up(&self) {
        // This holds the sender, so the channel stays open.
        let _ = self.has_given_up.subscribe().wait_for(|has_given_up| *has_given_up).await;
    }

    /// Waits for the sender's abandoned writes, and leaves out the records that are stored already.
    pub(super) async fn deliver(&self, topic: &str, client_id: &str, mut messages: Messages) -> Delivery {
        let (resends, key, mut recognized) = (Arc::clone(&self.resends), self.key(topic), Vec::new());
        let own = self.add_topic(topic);
        if let Some(links) = resends.abandoned_links(&key) {
            for (number, mut alive) in links {
                // Only for those that closed earlier, so that no two wait for each other.
                if own.is_none_or(|own| number < own) {
                    // Nothing is sent, so this returns when the channel closes.
                    let _ = alive.changed().await;
                }
            }
            if resends.has_records(&key) {
                let all = Vec::from_iter(
                    (0..messages.len()).map(|at| resends.fingerprint(client_id, &messages, at)),
                );
                let (taken, others) = resends.state.lock().take(&key, all);
                if !taken.is_empty() {
                    (recognized, messages) = (taken, messages.select(others));
                }
            }
        }
        let (client_id, messages) = (client_id.to_owned(), Arc::new(messages));
        Delivery { resends, key, client_id, recognized, messages, outcomes: Vec::new() }
    }

    /// Returns the link's number.
    fn add_topic(&self, topic: &str) -> Option<u64> {
        let mut state = self.state.lock();
        if !state.topics.contains_key(topic) {
            state.topics.insert(topic.to_owned(), Vec::new());
            if let Some(number) = state.number {
                self.abandon(&mut self.resends.state.lock(), topic, number);
            }
        }
        state.number
    }

    fn abandon(&self, all: &mut State, topic: &str, number: u64) {
        all.senders.entry(self.key(topic)).or_default().links.push((number, self.alive.subscribe()));
    }

    fn key(&self, topic: &str) -> Key {
        (Arc::clone(&self.user), self.host, topic.to_owned())
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let topics = std::mem::take(&mut self.state.get_mut().topics);
        for (topic, stored) in topics.into_iter().filter(|(_, stored)| !stored.is_empty()) {
            self.resends.state.lock().add(self.key(&topic), stored);
        }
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

    /// Of the stored records that can be recognized.
    fn fingerprints(&self) -> Vec<u64> {
        let mut stored = self.recognized.clone();
        for (index, (outcome, message)) in self.outcomes.iter().zip(self.messages.iter()).enumerate() {
            // Some clients send 0 for none.
            let has_time = message.record.and_then(|record| record.timestamp_ms).is_some_and(|ms| ms > 0);
            if has_time && matches!(outcome, Outcome::Stored) {
                stored.push(self.resends.fingerprint(&self.client_id, &self.messages, index));
            }
        }
        stored
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let stored = self.fingerprints();
        if !stored.is_empty() {
            self.resends.state.lock().add(self.key.clone(), stored);
        }
    }
}
