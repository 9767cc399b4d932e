//! Has a reader's messages stored in packs, and returns their receipts in order.

mod store;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::dead_letter::of_cut_source;
use model::executor::EventKind;
use model::source_pack::{Message, Messages};
use model::{Code, Error, Result};
use tokio::task::JoinSet;

use self::store::Store;
use super::reading::{Reading, panicked};

/// The name and the value of a Kafka header.
pub(super) type Header<'a> = (Cow<'a, str>, &'a [u8]);

/// Holds one batch that is being filled, and one that is being stored. That bounds the read-ahead. `R` is what
/// acknowledges a batch to the broker. Dropping it cancels the call.
///
/// Packs do not overlap, because a retried one would be stored after a later one. Its rows would then get later times than
/// newer rows, or overwrite them.
pub(super) struct Writer<R> {
    store: Arc<Store>,
    pub(super) batch: Batch<R>,
    in_flight: Option<InFlight<R>>,
}

/// The messages of the next pack.
pub(super) struct Batch<R> {
    pub(super) receipt: R,
    messages: Messages,
    /// Of messages that are too large to pass on.
    letters: Vec<EventKind>,
    /// It includes skipped messages.
    count: usize,
    count_max: usize,
}

struct InFlight<R> {
    receipt: R,
    count: usize,
    has_failed: Arc<AtomicBool>,
    task: JoinSet<()>,
}

impl<R: Default> Batch<R> {
    pub(super) fn new(count_max: usize) -> Self {
        Self {
            receipt: R::default(),
            messages: Messages::default(),
            letters: Vec::new(),
            count: 0,
            count_max,
        }
    }

    pub(super) fn add(&mut self, message: Message<'_>, headers: &[Header<'_>]) {
        let key = message.record.and_then(|record| record.key).unwrap_or_default();
        let header_bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        let bytes = message.topic.len() + message.payload.len() + key.len() + header_bytes;
        if bytes > Messages::MESSAGE_BYTES_MAX {
            return self.add_too_large(message, bytes);
        }
        self.messages.push(message);
        headers.iter().for_each(|(name, value)| self.messages.push_header(name, value));
        self.count += 1;
    }

    /// Adds the dead letter of a message of `bytes`. Its payload may be incomplete.
    pub(super) fn add_too_large(&mut self, message: Message<'_>, bytes: usize) {
        let text = format!("the message has {bytes} bytes, and the limit is {}", Messages::MESSAGE_BYTES_MAX);
        let error = Error::text(Code::MqttTooLarge, text).hint("send smaller messages");
        self.letters.push(of_cut_source(message, &error));
        self.count += 1;
    }

    /// Counts a message that is acknowledged without being stored.
    pub(super) const fn skip(&mut self) {
        self.count += 1;
    }

    /// While it is full, the reader must pause.
    pub(super) fn is_full(&self) -> bool {
        self.count >= self.count_max || self.messages.is_full() || !self.letters.is_empty()
    }

    #[cfg(test)]
    pub(super) fn contents(&self) -> (&Messages, &[EventKind]) {
        (&self.messages, &self.letters)
    }
}

impl<R: Default> Writer<R> {
    pub(super) fn new(reading: &Arc<Reading>) -> Self {
        Self {
            store: Arc::new(Store::new(Arc::clone(reading))),
            batch: Batch::new(reading.pack_messages_max),
            in_flight: None,
        }
    }

    /// Starts storing the batch, if nothing else is being stored. A broker's window may be smaller than a
    /// pack, so it never waits for more messages. Returns whether the batch was taken.
    pub(super) fn submit(&mut self) -> bool {
        if self.batch.count == 0 || self.in_flight.is_some() {
            return false;
        }
        let next = Batch::new(self.batch.count_max);
        let Batch { receipt, messages, letters, count, .. } = std::mem::replace(&mut self.batch, next);
        let has_failed = Arc::new(AtomicBool::new(false));
        let task = self.store.start(messages, letters, Arc::clone(&has_failed));
        self.in_flight = Some(InFlight { receipt, count, has_failed, task });
        true
    }

    /// Waits until the pack is stored, and returns its receipt. Waits for ever if there is none. Cancel safe.
    pub(super) async fn stored(&mut self) -> Result<R> {
        let Some(pack) = &mut self.in_flight else { return std::future::pending().await };
        // After a panic the task is gone, so every later call fails too.
        pack.task.join_next().await.and_then(Result::ok).ok_or_else(panicked)?;
        self.in_flight.take().map(|pack| pack.receipt).ok_or_else(panicked)
    }

    /// Whether every message has been stored.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.batch.count == 0
    }

    /// Whether a pack is being retried, or has taken minutes.
    pub(super) fn is_failing(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|pack| pack.has_failed.load(Ordering::Relaxed))
    }

    /// The messages that are not stored yet.
    pub(super) fn pending(&self) -> usize {
        self.batch.count + self.in_flight.as_ref().map_or(0, |pack| pack.count)
    }

    /// The messages are still stored, but not acknowledged.
    pub(super) fn forget_receipts(&mut self) {
        self.batch.receipt = R::default();
        if let Some(pack) = &mut self.in_flight {
            pack.receipt = R::default();
        }
    }
}
