//! A member of the consumer group: what it has read, stored and committed, and librdkafka's callbacks.

use std::sync::Arc;
use std::time::Duration;

use model::source_pack::{KafkaRecord, Message, WalEpoch};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext, Rebalance};
use rdkafka::error::KafkaError;
use rdkafka::message::BorrowedMessage;
use rdkafka::{ClientContext, Message as _, TopicPartitionList};
use tokio::time::{Instant, timeout};

use super::blocking::wait;
use super::client::KafkaSource;
use super::cluster::{self, Offsets, Partition};
use super::headers::headers;
use crate::managed::on_workers;
use crate::sink::kafka::Callbacks;
use crate::source::health::Problem;
use crate::source::reading::Reading;
use crate::source::writer::Writer;

/// How long the packs may take that were read before a stop.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);
/// A waiting thread looks for a stop at this interval.
pub(super) const WAIT_STEP: Duration = Duration::from_millis(100);
const DURABLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a member has left its group.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ended {
    Stopped,
    /// The server may have lost rows that were stored, so reading must resume at the committed offsets.
    Rewind,
}

pub(super) type Consumer = BaseConsumer<Member>;

/// The offset after each run of records of one partition, in the order of reading.
type Receipt = Vec<(Partition, i64)>;

pub(super) struct Member {
    pub(super) source: Arc<KafkaSource>,
    pub(super) reading: Arc<Reading>,
    pub(super) callbacks: Callbacks,
    /// Only the polling thread locks it, but also from within a poll.
    pub(super) intake: Mutex<Intake>,
    pub(super) progress: Mutex<Progress>,
    /// An error that a poll has returned.
    pub(super) polling: Problem,
    committing: Problem,
    /// Held during a commit, so that none is under way when partitions are released.
    commit_turn: Mutex<()>,
    /// The server's epoch before the first pack.
    epoch: WalEpoch,
}

pub(super) struct Intake {
    pub(super) writer: Writer<Receipt>,
    /// The partitions that were paused because the writer is full.
    pub(super) paused: Option<TopicPartitionList>,
}

#[derive(Default)]
pub(super) struct Progress {
    /// `None` while it is joining the group.
    pub(super) assigned: Option<Vec<Partition>>,
    /// The records that have been polled and are not stored yet.
    pub(super) pending: usize,
    /// Where `from` starts new topics, until that is committed.
    pub(super) start: Offsets,
    /// Set when the member must leave the group.
    pub(super) end: Option<Result<Ended>>,
    /// Stored, and not committed yet.
    stored: Offsets,
}

impl Member {
    pub(super) fn new(
        source: Arc<KafkaSource>,
        reading: Arc<Reading>,
        callbacks: Callbacks,
        epoch: WalEpoch,
    ) -> Self {
        Self {
            intake: Mutex::new(Intake { writer: Writer::new(&reading), paused: None }),
            progress: Mutex::default(),
            polling: reading.health.problem(),
            committing: reading.health.problem(),
            commit_turn: Mutex::new(()),
            source,
            reading,
            callbacks,
            epoch,
        }
    }

    pub(super) fn is_ending(&self) -> bool {
        self.reading.stop.is_requested()
            || self.reading.health.has_ended()
            || self.progress.lock().end.is_some()
    }

    /// The first reason counts.
    pub(super) fn end(&self, reason: Result<Ended>) {
        self.progress.lock().end.get_or_insert(reason);
    }

    pub(super) fn failed(&self, cause: impl std::fmt::Display) -> Error {
        self.source.failed(Code::DeliveryFailed, &self.callbacks, cause)
    }

    /// Adds a record to the next pack. Returns whether that is full.
    pub(super) fn add(&self, record: &BorrowedMessage<'_>) -> bool {
        let (topic, partition, offset) = (record.topic(), record.partition(), record.offset());
        let batch = &mut self.intake.lock().writer.batch;
        match record.payload() {
            Some(payload) => {
                let timestamp_ms = record.timestamp().to_millis();
                let kafka = KafkaRecord { key: record.key(), partition, offset, timestamp_ms };
                batch.add(Message { topic, payload, record: Some(kafka) }, &headers(record));
            }
            None => batch.skip(),
        }
        let next = offset.saturating_add(1);
        match batch.receipt.last_mut() {
            Some(((name, number), last)) if *number == partition && name == topic => *last = next,
            _ => batch.receipt.push(((topic.to_owned(), partition), next)),
        }
        batch.is_full()
    }

    /// Starts the next pack if it can, and notes those that are stored. Waits up to `limit` for the first of them.
    pub(super) fn advance(&self, writer: &mut Writer<Receipt>, mut limit: Duration) {
        writer.submit();
        while let Some(stored) = wait(limit, writer.stored()) {
            match stored {
                Ok(receipt) => self.progress.lock().stored.extend(receipt),
                Err(error) => return self.end(Err(error)),
            }
            writer.submit();
            limit = Duration::ZERO;
        }
        self.progress.lock().pending = writer.pending();
    }

    /// Stores and commits what has been read. What cannot be stored now is read again from the committed offsets.
    ///
    /// A rebalance waits for a slow pack. Its rows would still be stored, and the partition's next owner would double them.
    pub(super) fn finish(&self, consumer: &Consumer) {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        let writer = &mut self.intake.lock().writer;
        let has_time = || Instant::now() < deadline || !self.reading.stop.is_requested();
        while !writer.is_idle() && !writer.is_failing() && has_time() {
            if self.reading.health.has_ended() || self.progress.lock().end.is_some() {
                break;
            }
            self.advance(writer, WAIT_STEP);
        }
        *writer = Writer::new(&self.reading);
        self.commit(consumer);
        let mut progress = self.progress.lock();
        progress.stored.clear();
        progress.pending = 0;
        self.committing.clear();
    }

    /// Makes the stored rows durable, and then commits their offsets. After a failure, the next call tries again.
    pub(super) fn commit(&self, consumer: &Consumer) {
        let _turn = self.commit_turn.lock();
        let offsets = self.progress.lock().stored.clone();
        if offsets.is_empty() {
            return;
        }
        let syncing = on_workers(&self.reading.server, make_durable(Arc::clone(&self.reading)));
        let synced = wait(DURABLE_TIMEOUT, syncing).and_then(Result::ok);
        let committed = match synced.unwrap_or_else(|| Err(Error::of(Code::Unreachable))) {
            Ok(epoch) if epoch != self.epoch => return self.end(Ok(Ended::Rewind)),
            Ok(_) => cluster::commit(consumer, &offsets).map_err(|cause| self.failed(cause)),
            Err(error) => Err(error.about("making the rows durable")),
        };
        match committed {
            Ok(()) => {
                self.progress
                    .lock()
                    .stored
                    .retain(|partition, offset| offsets.get(partition) != Some(&*offset));
                self.committing.clear();
            }
            Err(error) => self.committing.report(&error),
        }
    }

    /// A pause would outlast a rebalance.
    pub(super) fn resume(&self, consumer: &Consumer) {
        let paused = self.intake.lock().paused.take();
        if let Some(Err(error)) = paused.map(|partitions| consumer.resume(&partitions)) {
            self.end(Err(self.failed(error)));
        }
    }
}

impl AsRef<Callbacks> for Member {
    fn as_ref(&self) -> &Callbacks {
        &self.callbacks
    }
}

impl ClientContext for Member {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        // Only the log tells that librdkafka has replaced an offset that is out of range.
        if facility == "OFFSET" && text.contains("offset reset") {
            let detail =
                text.strip_prefix("[thrd:").and_then(|rest| rest.split_once("]: ")).map_or(text, |s| s.1);
            let text = format!(
                "Kafka no longer has the next record, so reading continues at the earliest: {detail}"
            );
            self.reading
                .owner
                .lost(&Error::text(Code::BacklogLost, text).hint("raise the topic's retention"));
        }
        self.callbacks.log(level, facility, text);
    }

    /// The poll also returns these errors.
    fn error(&self, _: KafkaError, _: &str) {}
}

impl ConsumerContext for Member {
    /// The assignors are eager, so a rebalance revokes all partitions.
    fn pre_rebalance(&self, consumer: &Consumer, rebalance: &Rebalance<'_>) {
        let mut assigned = None;
        if let Rebalance::Assign(partitions) = rebalance {
            let start = std::mem::take(&mut self.progress.lock().start);
            if let Err(cause) = cluster::commit(consumer, &start) {
                return self.end(Err(self.failed(cause)));
            }
            let entries = partitions.elements();
            assigned =
                Some(entries.iter().map(|entry| (entry.topic().to_owned(), entry.partition())).collect());
            self.polling.clear();
            self.reading.health.set_started();
        } else {
            self.finish(consumer);
        }
        self.resume(consumer);
        self.progress.lock().assigned = assigned;
    }
}

pub(super) async fn make_durable(reading: Arc<Reading>) -> Result<WalEpoch> {
    let synced = timeout(DURABLE_TIMEOUT, reading.owner.host().make_durable(reading.id)).await;
    synced.unwrap_or_else(|_| Err(Error::with(Code::Unreachable, "syncing the WAL timed out")))
}
