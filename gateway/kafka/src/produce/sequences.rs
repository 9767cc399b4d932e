//! Stores each batch of an idempotent producer once and in order. It is kept in memory, on each node by itself.
//!
//! Two records are kept for a producer and partition. The *window* has its last five batches, and which of their records are
//! stored. A resend waits for an attempt that is still running, and then stores only the rest.
//!
//! For each connection, a batch waits for the one before it and fails with it. librdkafka takes a success as that of all earlier
//! batches, so it would not resend the failed one. The failure is retriable: on OUT_OF_ORDER_SEQUENCE_NUMBER, clients would
//! renumber or drop their batches. A resend does not follow its predecessor on the connection unless that is resent too, so a
//! batch that the producer gives up blocks no other.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, oneshot};

use crate::batch::read::{Refusal, Sequence};
use crate::errors::ErrorCode;

/// The most batches that an idempotent producer has in flight.
const WINDOW_BATCHES: usize = 5;
/// A producer is forgotten after at least this many others have written, and at most twice as many.
const PRODUCERS_KEPT: usize = 10_000;
/// The requests of a producer's cut connections can still be read while it resends them.
const CONNECTIONS_KEPT: usize = 8;
/// Sequence numbers wrap. One that is further back than this counts as being ahead.
const BEHIND_MAX: i32 = 1 << 24;
/// How long a batch waits for its predecessor and for an earlier attempt.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// With the user, so that nobody can disturb another's producer by guessing its id.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub user: Arc<str>,
    pub topic: String,
    pub partition: i32,
    pub producer: i64,
}

#[derive(Default)]
pub(super) struct Sequences {
    recent: HashMap<Key, Producer>,
    older: HashMap<Key, Producer>,
}

struct Producer {
    epoch: i16,
    /// Behind the furthest batch that has arrived, whether or not that was stored.
    next: i32,
    /// The last batch of each connection, oldest first.
    connections: VecDeque<LastBatch>,
    window: Arc<Mutex<Window>>,
}

struct LastBatch {
    peer: SocketAddr,
    next: i32,
    /// Closed without a value if it fails.
    stored: oneshot::Receiver<()>,
}

/// Oldest first.
#[derive(Default)]
struct Window(VecDeque<Known>);

struct Known {
    sequence: Sequence,
    fingerprint: u64,
    /// Locked during an attempt.
    unstored: Arc<AsyncMutex<Unstored>>,
}

/// The indexes of the records that are not stored yet. `None` stands for all.
type Unstored = Option<Vec<usize>>;

/// A batch that has its place on its connection. If it is dropped, the batch has failed.
pub(super) struct Arrival {
    sequence: Sequence,
    previous: Option<oneshot::Receiver<()>>,
    stored: oneshot::Sender<()>,
    window: Arc<Mutex<Window>>,
}

/// The sole right to store a batch. If it is dropped, the batch has failed and no further record counts as stored.
pub(super) struct Attempt {
    unstored: OwnedMutexGuard<Unstored>,
    stored: oneshot::Sender<()>,
}

impl Sequences {
    pub fn knows(&self, key: &Key) -> bool {
        self.recent.contains_key(key) || self.older.contains_key(key)
    }

    /// Call it in the order of a connection's requests. An unknown producer and a new epoch may start at any number.
    ///
    /// `allows_gap` says that the producer may have sent batches to another node meanwhile.
    pub fn arrive(
        &mut self,
        key: Key,
        peer: SocketAddr,
        sequence: Sequence,
        allows_gap: bool,
    ) -> Result<Arrival, Refusal> {
        if self.recent.len() >= PRODUCERS_KEPT && !self.recent.contains_key(&key) {
            let returning = self.older.remove_entry(&key);
            self.older = std::mem::take(&mut self.recent);
            self.older.extend(returning);
        }
        let older = &mut self.older;
        let producer = self
            .recent
            .entry(key)
            .or_insert_with_key(|key| older.remove(key).unwrap_or_else(|| Producer::new(sequence)));
        producer.advance(sequence, allows_gap)?;
        Ok(producer.follow(peer, sequence))
    }
}

impl Producer {
    fn new(start: Sequence) -> Self {
        Self { epoch: start.epoch, next: start.first, connections: VecDeque::new(), window: Arc::default() }
    }

    fn advance(&mut self, sequence: Sequence, allows_gap: bool) -> Result<(), Refusal> {
        if sequence.epoch < self.epoch {
            let text =
                format!("the producer has a newer epoch: epoch={} newest={}", sequence.epoch, self.epoch);
            return Err(Refusal::new(ErrorCode::InvalidProducerEpoch, text));
        }
        if sequence.epoch > self.epoch {
            *self = Self::new(sequence);
        }
        let goes_back = is_before(sequence.first, self.next);
        if sequence.first != self.next && !goes_back && !allows_gap {
            let text =
                format!("earlier batches are missing: sequence={} expected={}", sequence.first, self.next);
            return Err(Refusal::new(ErrorCode::OutOfOrderSequenceNumber, text));
        }
        if !goes_back || is_before(self.next, sequence.next) {
            self.next = sequence.next;
        }
        Ok(())
    }

    fn follow(&mut self, peer: SocketAddr, sequence: Sequence) -> Arrival {
        let index = self.connections.iter().position(|last| last.peer == peer);
        let last = index.and_then(|index| self.connections.remove(index));
        if self.connections.len() >= CONNECTIONS_KEPT {
            self.connections.pop_front();
        }
        let (stored, receiver) = oneshot::channel();
        self.connections.push_back(LastBatch { peer, next: sequence.next, stored: receiver });
        let previous = last.filter(|last| last.next == sequence.first).map(|last| last.stored);
        Arrival { sequence, previous, stored, window: Arc::clone(&self.window) }
    }
}

impl Window {
    /// Other records under known numbers are a new batch. KafkaJS reuses the numbers of a batch that it has given up, even if
    /// that was stored.
    fn find_or_add(
        &mut self,
        sequence: Sequence,
        fingerprint: u64,
    ) -> Result<Arc<AsyncMutex<Unstored>>, Refusal> {
        if let Some(known) = self.0.iter().find(|it| it.sequence == sequence && it.fingerprint == fingerprint)
        {
            return Ok(Arc::clone(&known.unstored));
        }
        if self.0.len() >= WINDOW_BATCHES {
            if self.0.iter().all(|known| is_before(sequence.first, known.sequence.first)) {
                let text = format!("the batch is older than the last five: sequence={}", sequence.first);
                return Err(Refusal::new(ErrorCode::OutOfOrderSequenceNumber, text));
            }
            self.0.pop_front();
        }
        let unstored = Arc::default();
        self.0.push_back(Known { sequence, fingerprint, unstored: Arc::clone(&unstored) });
        Ok(unstored)
    }
}

impl Arrival {
    /// Waits until the previous batch is stored, and no other connection is storing this one.
    pub async fn attempt(self, fingerprint: u64) -> Result<Attempt, Refusal> {
        let Self { sequence, previous, stored, window } = self;
        let attempt = async move {
            if let Some(previous) = previous {
                previous.await.map_err(|_| send_again("the batch before this one was not stored"))?;
            }
            let unstored = window.lock().find_or_add(sequence, fingerprint)?;
            Ok(Attempt { unstored: unstored.lock_owned().await, stored })
        };
        let ended = tokio::time::timeout(WAIT_MAX, attempt).await;
        ended.unwrap_or_else(|_| Err(send_again("an earlier batch is still being stored")))
    }
}

impl Attempt {
    /// The indexes of the records that earlier attempts have left. `None` if they have stored none.
    pub fn unstored(&self) -> Option<&[usize]> {
        self.unstored.as_deref()
    }

    /// `failed` has the positions of the records that are still not stored, among those that this attempt has tried.
    pub fn finish(mut self, failed: Vec<usize>) {
        if failed.is_empty() {
            // The producer may have been forgotten.
            let _ = self.stored.send(());
        }
        *self.unstored = Some(match self.unstored.as_deref() {
            Some(tried) => failed.into_iter().filter_map(|position| tried.get(position).copied()).collect(),
            None => failed,
        });
    }
}

fn is_before(earlier: i32, later: i32) -> bool {
    (1..=BEHIND_MAX).contains(&(later.wrapping_sub(earlier) & i32::MAX))
}

fn send_again(text: &str) -> Refusal {
    Refusal::new(ErrorCode::NotLeaderOrFollower, text)
}
