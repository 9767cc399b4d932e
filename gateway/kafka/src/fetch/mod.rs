//! Fetch and ListOffsets. An offset is a row number, and a message is a row as JSON.
//!
//! Each module imports only those after it:
//!
//! 1. `offsets` answers ListOffsets, and `poll` decides when and with what a fetch is answered.
//! 2. `cursor` keeps what a connection has read of a partition, and `history` from which log.
//! 3. `source` reads from the engine, and `rows` encodes the rows.
//! 4. `message` is the layout of Fetch.

mod cursor;
mod history;
mod message;
mod offsets;
mod poll;
mod rows;
mod source;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use engine::{RequestMemory, RowBounds};
use mnode::KafkaPartitionState;
use model::{Clock as _, TopicId, VgroupId};
use tokio::time::Instant;

use self::cursor::{Cursor, Wanted};
use self::history::History;
pub(crate) use self::history::LastLogs;
use self::message::{Asked, Fetch};
use self::poll::{LongPoll, Partition};
use self::source::{READ_BYTES_MIN, TopicSource};
use crate::api::Api;
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics::{self, Topic};

/// The most bytes of batches in a response, whatever the client allows, unless a single message is larger.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// The same when memory is short.
const REDUCED_RESPONSE_BYTES: usize = 64 << 10;
const READ_BYTES_MAX: usize = 4 << 20;
/// Clients leave out the partitions whose messages they have not yet consumed, so a cursor is kept this long.
const UNUSED_MAX: Duration = Duration::from_secs(10);

/// The readers of one connection.
#[derive(Default)]
pub(crate) struct Fetcher {
    /// Each with the time of the last fetch that asked for it.
    partitions: BTreeMap<Key, (Partition, Instant)>,
    history: History,
    last_logs: Arc<LastLogs>,
    /// The partitions that this connection has entered in `last_logs`.
    entered: BTreeSet<Key>,
    /// Counts the fetches.
    turn: u64,
    /// Whether the client of the current fetch needs backdated markers.
    delivers_markers: bool,
}

type Key = (TopicId, VgroupId);

/// How a partition of a request is answered.
#[derive(Clone, Copy)]
enum Slot {
    Read(Key),
    /// It has no vnode, and the client is at its end.
    Ended(u64),
    Refused(ErrorCode),
}

impl Fetcher {
    pub fn new(last_logs: Arc<LastLogs>) -> Self {
        Self { last_logs, ..Self::default() }
    }

    /// Answers Fetch or ListOffsets.
    pub async fn handle(&mut self, request: &mut Request, out: &mut Writer) -> Decoded<()> {
        if request.api == Api::ListOffsets {
            return Box::pin(offsets::list(request, &mut self.history, out)).await;
        }
        let Request { version, client_id, body, client, memory, .. } = request;
        let fetch = Fetch::decode(*version, &mut Reader::new(body))?;
        if fetch.session != 0 {
            message::write_head(*version, ErrorCode::FetchSessionIdNotFound, out);
            out.count(0);
            return Ok(());
        }
        self.delivers_markers = fetch.delivers_markers(*version, client_id);
        let slots = self.gather(client, &fetch).await;
        self.warn_of_stale_offsets(client, client_id, &fetch, &slots);
        self.divide(fetch.max_bytes.min(RESPONSE_BYTES_MAX), memory, out);
        self.respond(*version, &fetch, &slots, client.engine.clock().now_ns() / 1_000_000, out);
        Ok(())
    }

    /// Closes the readers, and frees the messages that were read ahead.
    pub fn release(&mut self) {
        for (partition, _) in self.partitions.values_mut() {
            partition.cursor = Cursor::default();
        }
    }

    fn warn_of_stale_offsets(&mut self, client: &Client, client_id: &str, fetch: &Fetch<'_>, slots: &[Slot]) {
        let (user, mut slots) = (&*client.session.user, slots.iter());
        for (name, partitions) in &fetch.topics {
            for (asked, slot) in partitions.iter().zip(&mut slots) {
                if let Slot::Read(key) = *slot
                    && self.entered.insert(key)
                    && self.last_logs.may_be_stale((user, client_id, *name, asked.index), key.1, asked.offset)
                {
                    tracing::warn!(
                        peer = %client.peer,
                        client_id,
                        topic = *name,
                        partition = asked.index,
                        offset = asked.offset,
                        "a Kafka consumer may skip rows, because its topic was recreated on another database: \
                         if its offset is from the old topic, seek to the beginning"
                    );
                }
            }
        }
    }

    /// Reads and waits until the fetch is due. Returns a slot for each of its partitions.
    async fn gather(&mut self, client: &Arc<Client>, fetch: &Fetch<'_>) -> Vec<Slot> {
        let (started, metadata) = (Instant::now(), client.engine.metadata());
        let slots = self.resolve(client, fetch, started);
        self.history.prune(|name| metadata.catalog().topic(name).is_ok());
        let turn = self.turn;
        self.partitions
            .retain(|_, (partition, asked)| partition.asked_turn == turn || started < *asked + UNUSED_MAX);
        let long_poll = LongPoll {
            started,
            wait: poll::aligned_wait(fetch.max_wait_ms, client.engine.clock().now_ns()),
            min_bytes: fetch.min_bytes,
            has_error: slots.iter().any(|slot| matches!(slot, Slot::Refused(_))),
        };
        long_poll.run(&mut self.asked()).await;
        // A REVOKE or RELOAD TOPIC during the wait also applies to the messages that are already read.
        if Arc::ptr_eq(&metadata, &client.engine.metadata()) {
            return slots;
        }
        let mut current = self.resolve(client, fetch, started);
        for (current, earlier) in current.iter_mut().zip(slots) {
            if let Slot::Refused(_) = earlier {
                *current = earlier;
            }
        }
        current
    }

    /// Checks the client's privileges, and moves the cursors to the offsets of `fetch`.
    fn resolve(&mut self, client: &Arc<Client>, fetch: &Fetch<'_>, now: Instant) -> Vec<Slot> {
        self.turn += 1;
        let count: usize = fetch.topics.iter().map(|(_, partitions)| partitions.len()).sum();
        let read_size_max = (RESPONSE_BYTES_MAX / count.max(1)).min(fetch.max_bytes).min(READ_BYTES_MAX);
        let mut slots = Vec::with_capacity(count);
        for (name, partitions) in &fetch.topics {
            let topic = topics::readable(client, name);
            let is_empty = topic.is_err() && topics::is_empty(client, name);
            for asked in partitions {
                if is_empty && (asked.index, asked.offset) == (0, 0) {
                    slots.push(Slot::Ended(0));
                    continue;
                }
                let topic = topic.as_ref().map_err(|code| *code);
                let slot = topic.and_then(|topic| self.seek(client, topic, asked, read_size_max, now));
                slots.push(slot.unwrap_or_else(Slot::Refused));
            }
        }
        slots
    }

    fn seek(
        &mut self,
        client: &Arc<Client>,
        topic: &Topic,
        asked: &Asked,
        read_size_max: usize,
        now: Instant,
    ) -> Result<Slot, ErrorCode> {
        let listed = topic.partition(asked.index)?;
        let offset = u64::try_from(asked.offset).map_err(|_| ErrorCode::OffsetOutOfRange)?;
        if !self.history.admit(&topic.info.name, asked.index, listed.vgroup, offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let key = (topic.info.id, listed.vgroup);
        let is_writable =
            matches!(listed.state, KafkaPartitionState::Served) && !topic.database.info.is_retired(key.1);
        let (partition, asked_at) = self.partitions.entry(key).or_insert_with(|| (Partition::default(), now));
        if partition.asked_turn == self.turn {
            // The request lists it twice.
            return Err(ErrorCode::InvalidRequest);
        }
        if std::mem::replace(&mut partition.was_writable, is_writable) && !is_writable {
            // Makes the client ask for metadata. It would otherwise learn of a split's children only minutes later.
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if let Some(slot) = without_vnode(listed.state, offset) {
            return Ok(slot);
        }
        (partition.asked_turn, *asked_at) = (self.turn, now);
        let wanted = Wanted {
            offset,
            definition: topic.info.definition_version,
            size_max: asked.max_bytes,
            read_size: asked.max_bytes.min(read_size_max).max(READ_BYTES_MIN),
            delivers_markers: self.delivers_markers,
        };
        partition.cursor.seek(wanted, now, || Box::new(TopicSource::new(client, key.0, key.1)));
        Ok(Slot::Read(key))
    }

    /// The partitions of the current fetch.
    fn asked(&mut self) -> Vec<&mut Partition> {
        let turn = self.turn;
        let partitions = self.partitions.values_mut().map(|(partition, _)| partition);
        partitions.filter(|partition| partition.asked_turn == turn).collect()
    }

    /// Gives each partition its share of the response, and reserves the memory for it.
    fn divide(&mut self, budget: usize, memory: &mut RequestMemory, out: &mut Writer) {
        let mut partitions = self.asked();
        let mut total = poll::divide(&mut partitions, budget);
        if total > REDUCED_RESPONSE_BYTES && !memory.grow_if_spare(total) {
            total = poll::divide(&mut partitions, budget.min(REDUCED_RESPONSE_BYTES));
        }
        // The other fields of a partition and of its topic take less than 256 bytes.
        out.buffer.reserve(total + 256 * partitions.len());
    }

    fn respond(&mut self, version: i16, fetch: &Fetch<'_>, slots: &[Slot], now_ms: i64, out: &mut Writer) {
        message::write_head(version, ErrorCode::None, out);
        out.count(fetch.topics.len());
        let mut slots = slots.iter();
        for (name, partitions) in &fetch.topics {
            out.string(name).count(partitions.len());
            for (asked, slot) in partitions.iter().zip(&mut slots) {
                let (error, bounds) = self.status(*slot);
                if let Some(bounds) = bounds {
                    self.history.extend(name, asked.index, bounds.next);
                }
                message::write_partition(version, asked.index, error, bounds, out);
                let length_at = out.buffer.len();
                let start = out.count(0).buffer.len();
                if let Slot::Read(key) = slot
                    && let Some((partition, _)) = self.partitions.get_mut(key)
                {
                    send(partition, now_ms, out);
                }
                let length = out.buffer.len() - start;
                out.set_count(length_at, length);
            }
        }
    }

    fn status(&self, slot: Slot) -> (ErrorCode, Option<RowBounds>) {
        match slot {
            Slot::Refused(error) => (error, None),
            Slot::Ended(end) => (ErrorCode::None, Some(RowBounds { first: end, next: end })),
            Slot::Read(key) => {
                let cursor = self.partitions.get(&key).map(|(partition, _)| &partition.cursor);
                match cursor.and_then(Cursor::error) {
                    Some(error) => (source::error_code(error), None),
                    None => (ErrorCode::None, cursor.and_then(Cursor::bounds)),
                }
            }
        }
    }
}

/// The answer for a partition whose vnode is gone. Its only valid offset is the one that ListOffsets returns.
const fn without_vnode(state: KafkaPartitionState, offset: u64) -> Option<Slot> {
    let end = match state {
        KafkaPartitionState::Served => return None,
        KafkaPartitionState::Ended { next_row } => next_row,
        KafkaPartitionState::Lost => 0,
    };
    Some(if offset == end { Slot::Ended(end) } else { Slot::Refused(ErrorCode::OffsetOutOfRange) })
}

/// Appends a partition's share of the response.
fn send(partition: &mut Partition, now_ms: i64, out: &mut Writer) {
    if partition.cursor.error().is_some() {
        partition.cursor = Cursor::default();
    } else if partition.share > 0 {
        if partition.has_turn {
            partition.served_turn = partition.asked_turn;
        }
        partition.cursor.write(partition.share, now_ms, out);
        // Reads ahead while the client works on this response. The next fetch collects the result.
        partition.cursor.poll(&mut Context::from_waker(Waker::noop()), true, Instant::now());
    }
}

/// Decodes a request without answering it.
#[cfg(test)]
pub(crate) fn decode(api: Api, version: i16, body: &[u8]) -> Decoded<()> {
    let input = &mut Reader::with_layout(body, api.is_flexible(version));
    if api == Api::ListOffsets {
        offsets::decode(version, input).map(drop)
    } else {
        Fetch::decode(version, input).map(drop)
    }
}
