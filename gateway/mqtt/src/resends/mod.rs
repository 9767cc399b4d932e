//! Recognizes a message that a client sends again because its connection ended before the acknowledgement.
//!
//! A resend has DUP, and the sender, packet id and content of its first copy. Each first copy stands in for one resend, so
//! every acknowledgement is backed by a stored message of its own.
//!
//! Only a client that continues its session can resend. After a clean start its packet ids begin again, so an equal message
//! with DUP may be a new one.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, ready};
use model::mqtt::Message;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use services::{Outcomes, Written};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::mailbox::message_bytes;

/// Clients wait up to two minutes before they connect again.
const KEPT: Duration = Duration::from_mins(5);
const BYTES_MAX: usize = 32 << 20;

/// What has become of a message that was not acknowledged.
#[derive(Clone)]
pub(super) enum FirstCopy {
    /// It is stored, and subscribers have it.
    Forwarded,
    /// Subscribers have it, but it may be lost.
    Unsynced,
    /// It has timed out, and may still be stored.
    Late(LateWrite),
}

/// One message of a batch that has timed out.
#[derive(Clone)]
pub(super) struct LateWrite {
    message: Arc<Message>,
    /// Says which messages of the batch are stored. Dropping the last clone ends the task that waits for that.
    batch: Shared<BoxFuture<'static, Arc<[bool]>>>,
    index: usize,
    /// If not, subscribers get its resend.
    is_forwarded: bool,
    /// Its share of the batch's memory.
    bytes: usize,
}

impl FirstCopy {
    /// Follows a batch that has timed out, and returns a first copy for each message with QoS 1 or 2. `forwarded` says
    /// which of them subscribers get.
    pub fn of_batch(
        messages: &[Arc<Message>],
        forwarded: &[bool],
        outcomes: BoxFuture<'static, Vec<Result<()>>>,
    ) -> Vec<(Arc<Message>, Self)> {
        let resendable = Vec::from_iter(messages.iter().enumerate().filter(|(_, message)| message.qos > 0));
        let total: usize = messages.iter().map(|message| message_bytes(message)).sum();
        let Some(bytes) = total.checked_div(resendable.len()) else { return Vec::new() };
        // A task, because the batch may hold locks that other connections need.
        let mut task = JoinSet::new();
        task.spawn(outcomes);
        let stored = async move {
            let results = task.join_next().await.and_then(Result::ok).unwrap_or_default();
            results.iter().map(Result::is_ok).collect::<Arc<[bool]>>()
        };
        let batch = stored.boxed().shared();
        let late = |(index, message): (usize, &Arc<Message>)| {
            let is_forwarded = forwarded.get(index) == Some(&true);
            let write =
                LateWrite { message: Arc::clone(message), batch: batch.clone(), index, is_forwarded, bytes };
            (Arc::clone(message), Self::Late(write))
        };
        resendable.into_iter().map(late).collect()
    }

    /// Whether subscribers have it.
    pub const fn is_forwarded(&self) -> bool {
        matches!(self, Self::Forwarded | Self::Unsynced | Self::Late(LateWrite { is_forwarded: true, .. }))
    }

    /// Whether [`store_missing`] has found that it is not stored.
    pub fn has_failed(&self) -> bool {
        let Self::Late(write) = self else { return false };
        write.batch.peek().is_some_and(|stored| stored.get(write.index) != Some(&true))
    }

    /// Waits for its outcome, and returns whether it makes the write of `resend` needless.
    async fn covers(self, resend: &Message) -> bool {
        let Self::Late(write) = self else { return matches!(self, Self::Forwarded) };
        let is_stored = write.batch.await.get(write.index) == Some(&true);
        // These sessions have the first copy in their queues, so they must not get the resend live.
        if is_stored && let Some(sessions) = write.message.queued_for.get() {
            resend.queued_for.get_or_init(|| Arc::clone(sessions));
        }
        is_stored
    }
}

/// Waits for the first copies, which are keyed by the index of their resend, and then submits the messages that are still
/// missing, in order. After `stop`, it submits nothing.
#[expect(clippy::async_yields_async, reason = "the caller queues further messages before it awaits these")]
pub(super) fn store_missing(
    messages: Vec<Arc<Message>>,
    mut copies: BTreeMap<usize, FirstCopy>,
    stop: Arc<Notify>,
    submit: impl FnOnce(Vec<Arc<Message>>, Arc<Notify>) -> BoxFuture<'static, Outcomes> + Send + 'static,
) -> BoxFuture<'static, Outcomes> {
    Box::pin(async move {
        let mut written = Written::new(vec![Ok(()); messages.len()]);
        let (mut indexes, mut missing) = (Vec::new(), Vec::new());
        let find_missing = async {
            for (index, message) in messages.into_iter().enumerate() {
                if let Some(copy) = copies.remove(&index)
                    && copy.covers(&message).await
                {
                    metrics::counter!("tidemark_mqtt_recognized_resends_total").increment(1);
                    continue;
                }
                indexes.push(index);
                missing.push(message);
            }
        };
        let is_stopped = tokio::select! {
            biased;
            () = stop.notified() => true,
            () = find_missing => false,
        };
        if is_stopped {
            written.results.fill(Err(Error::of(Code::Overloaded)));
        }
        if is_stopped || missing.is_empty() {
            return ready(written).boxed();
        }
        let outcomes = submit(missing, stop).await;
        let merged = async move {
            written.merge(&indexes, outcomes.await);
            written
        };
        merged.boxed()
    })
}

/// The first copies that the ended connections of this node have left. The oldest are forgotten first.
#[derive(Default)]
pub(super) struct Resends {
    hasher: RandomState,
    entries: Mutex<Entries>,
}

/// The hashes of a sender, and of a packet id with its content.
type Digest = (u64, u64);

#[derive(Default)]
struct Entries {
    /// By digest and number.
    all: BTreeMap<(Digest, u64), Entry>,
    /// The digest of each number. Numbers rise.
    digests: BTreeMap<u64, Digest>,
    last_number: u64,
    bytes: usize,
}

struct Entry {
    sender: String,
    id: u16,
    message: Arc<Message>,
    copy: FirstCopy,
    until: Instant,
}

impl Resends {
    /// Keeps the first copy of the `message` that `sender` has published with the packet id `id`.
    pub fn remember(&self, sender: &str, id: u16, message: Arc<Message>, copy: FirstCopy, now: Instant) {
        let digest = self.digest(sender, id, &message);
        let entry = Entry { sender: sender.to_owned(), id, message, copy, until: now + KEPT };
        let mut entries = self.entries.lock();
        entries.last_number += 1;
        entries.bytes += entry.bytes();
        let number = entries.last_number;
        entries.digests.insert(number, digest);
        entries.all.insert((digest, number), entry);
        entries.trim(now);
    }

    /// Takes the first copy of a message that has DUP.
    pub fn take(&self, sender: &str, id: u16, message: &Message, now: Instant) -> Option<FirstCopy> {
        let digest = self.digest(sender, id, message);
        let mut entries = self.entries.lock();
        entries.trim(now);
        let (&key, _) = entries.all.range((digest, 0)..=(digest, u64::MAX)).find(|(_, entry)| {
            entry.sender == sender && entry.id == id && content(&entry.message) == content(message)
        })?;
        entries.remove(key).map(|entry| entry.copy)
    }

    /// Drops the first copies of a `sender` that may use their packet ids for new messages.
    pub fn forget(&self, sender: &str) {
        let hash = self.hasher.hash_one(sender);
        let mut entries = self.entries.lock();
        let keys = ((hash, 0), 0)..=((hash, u64::MAX), u64::MAX);
        for key in Vec::from_iter(entries.all.range(keys).map(|(key, _)| *key)) {
            entries.remove(key);
        }
    }

    fn digest(&self, sender: &str, id: u16, message: &Message) -> Digest {
        (self.hasher.hash_one(sender), self.hasher.hash_one((id, content(message))))
    }
}

impl Entries {
    fn trim(&mut self, now: Instant) {
        while let Some((&number, &digest)) = self.digests.first_key_value()
            && (self.bytes > BYTES_MAX || self.all.get(&(digest, number)).is_none_or(|it| now >= it.until))
        {
            self.remove((digest, number));
        }
    }

    fn remove(&mut self, (digest, number): (Digest, u64)) -> Option<Entry> {
        self.digests.remove(&number);
        let entry = self.all.remove(&(digest, number))?;
        self.bytes -= entry.bytes();
        Some(entry)
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        let batch = match &self.copy {
            FirstCopy::Forwarded | FirstCopy::Unsynced => 0,
            FirstCopy::Late(write) => write.bytes,
        };
        size_of::<Self>() + self.sender.len() + message_bytes(&self.message) + batch
    }
}

/// What a resend has in common with its first copy.
#[derive(PartialEq, Eq, Hash)]
struct Content<'a> {
    topic: &'a str,
    payload: &'a [u8],
    qos: u8,
    retain: bool,
    user_properties: &'a [(String, String)],
    correlation_data: Option<&'a [u8]>,
}

fn content(message: &Message) -> Content<'_> {
    Content {
        topic: &message.topic,
        payload: &message.payload,
        qos: message.qos,
        retain: message.retain,
        user_properties: &message.properties.user,
        correlation_data: message.properties.correlation_data.as_deref(),
    }
}
