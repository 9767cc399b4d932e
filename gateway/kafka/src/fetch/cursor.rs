//! A connection's position in one partition, and the messages that are read but not sent.

use std::collections::VecDeque;
use std::task::{Context, Poll};
use std::time::Duration;

use engine::RowBounds;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::{Error, Result};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::source::{Chunk, Source};
use crate::batch::write::{MARKER_BYTES, write_backdated_marker, write_marker};
use crate::codec::Writer;

/// Messages that were read ahead are read again after this time, because their table may have been dropped.
const READ_AHEAD_AGE_MAX: Duration = Duration::from_secs(1);

/// What a fetch asks of a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wanted {
    pub offset: u64,
    /// The version of the topic's query.
    pub definition: u32,
    /// The partition's limit in a response.
    pub size_max: usize,
    /// The size of a read. The cursor holds less than twice as much.
    pub read_size: usize,
    /// Whether the client would deliver a marker at or after its offset as a message.
    pub delivers_markers: bool,
}

/// Only a cache: the client names its offset in each fetch, and any offset is served correctly.
#[derive(Default)]
pub(super) struct Cursor {
    /// Its offset moves past the messages that are sent, but not past a marker. KafkaJS ignores one that follows messages.
    wanted: Wanted,
    /// The chunks have all messages from the wanted offset up to this one.
    next: u64,
    /// Each with the start of its read. None is empty.
    chunks: VecDeque<(Chunk, Instant)>,
    /// The bytes of the chunks as batches.
    size: usize,
    /// `None` until the first read has finished.
    bounds: Option<RowBounds>,
    /// Whether messages were sent since the source was opened. All later ones are then read ahead.
    has_sent: bool,
    state: State,
}

#[derive(Default)]
enum State {
    #[default]
    Closed,
    /// Returns the source once it may have something. It outlives a fetch, so an idle partition costs one poll.
    Waiting(BoxFuture<'static, Box<dyn Source>>),
    /// A task, so that it goes on between fetches and may take longer than one.
    Reading(Read),
    Failed(Error),
}

struct Read {
    task: JoinHandle<(Box<dyn Source>, Result<Chunk>)>,
    started: Instant,
}

impl Drop for Read {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Cursor {
    /// Moves to the wanted offset. It starts over with a source from `open` unless what it holds is still valid there.
    pub fn seek(&mut self, wanted: Wanted, now: Instant, open: impl FnOnce() -> Box<dyn Source>) {
        let oldest = self.chunks.front().map(|(_, started)| *started).or_else(|| self.reading_since());
        let is_stale = self.has_sent && oldest.is_some_and(|started| started + READ_AHEAD_AGE_MAX < now);
        let is_valid = !matches!(self.state, State::Closed)
            && !is_stale
            && wanted.definition == self.wanted.definition
            && (self.wanted.offset..=self.next).contains(&wanted.offset);
        if is_valid {
            self.wanted = wanted;
            self.skip_to(wanted.offset);
        } else {
            let state = State::Waiting(Box::pin(std::future::ready(open())));
            *self = Self { wanted, next: wanted.offset, state, ..Self::default() };
        }
    }

    fn skip_to(&mut self, offset: u64) {
        self.wanted.offset = offset;
        while let Some((chunk, _)) = self.chunks.front_mut() {
            self.size -= chunk.records.size();
            chunk.records.skip_to(offset);
            self.size += chunk.records.size();
            if !chunk.records.is_empty() {
                break;
            }
            self.chunks.pop_front();
        }
    }

    /// Takes the result of a read, and starts the next if `may_read`. The task is woken when there is more to do.
    pub fn poll(&mut self, cx: &mut Context<'_>, may_read: bool, now: Instant) {
        loop {
            let may_read = may_read && !self.is_full();
            self.state = match &mut self.state {
                State::Waiting(ready) if may_read => {
                    let Poll::Ready(mut source) = ready.poll_unpin(cx) else { return };
                    let (from, size) = (self.next, self.wanted.read_size);
                    let task = tokio::spawn(async move {
                        let chunk = source.read(from, size).await;
                        (source, chunk)
                    });
                    State::Reading(Read { task, started: now })
                }
                State::Reading(read) => match (read.task.poll_unpin(cx), read.started) {
                    (Poll::Pending, _) => return,
                    (Poll::Ready(Ok((mut source, Ok(chunk)))), started) => {
                        self.add(chunk, started);
                        State::Waiting(Box::pin(async move {
                            source.ready().await;
                            source
                        }))
                    }
                    (Poll::Ready(Ok((_, Err(error)))), _) => State::Failed(error),
                    (Poll::Ready(Err(error)), _) => State::Failed(Error::internal(error)),
                },
                State::Waiting(_) | State::Closed | State::Failed(_) => return,
            };
        }
    }

    fn add(&mut self, chunk: Chunk, started: Instant) {
        (self.next, self.bounds) = (chunk.next, Some(chunk.bounds));
        if !chunk.records.is_empty() {
            self.size += chunk.records.size();
            self.chunks.push_back((chunk, started));
        }
    }

    /// Whether it reads no more until something is sent.
    pub fn is_full(&self) -> bool {
        self.size >= self.wanted.read_size || self.chunks.back().is_some_and(|(chunk, _)| chunk.is_reduced)
    }

    /// The start of the read that is in progress.
    pub const fn reading_since(&self) -> Option<Instant> {
        if let State::Reading(read) = &self.state { Some(read.started) } else { None }
    }

    pub const fn bounds(&self) -> Option<RowBounds> {
        self.bounds
    }

    /// Why it cannot read on, once the messages before that point are sent.
    pub fn error(&self) -> Option<&Error> {
        if let (State::Failed(error), 0) = (&self.state, self.size) { Some(error) } else { None }
    }

    pub fn has_messages(&self) -> bool {
        !self.chunks.is_empty()
    }

    /// Whether all that it has to send is a backdated marker.
    pub fn has_backdated_marker(&self) -> bool {
        self.wanted.delivers_markers && !self.has_messages() && self.wanted.offset < self.next
    }

    /// The bytes of messages that it has, up to the partition's limit.
    pub fn available(&self) -> usize {
        self.size.min(self.wanted.size_max)
    }

    /// The bytes that it could use in a response. A marker alone is exempt from the partition's limit.
    pub fn demand(&self) -> usize {
        if self.has_messages() {
            (self.size + MARKER_BYTES).min(self.wanted.size_max)
        } else {
            self.least_size()
        }
    }

    /// The fewest bytes that move the client on. 0 if there is nothing to send.
    pub fn least_size(&self) -> usize {
        match self.chunks.front() {
            Some((chunk, _)) => chunk.records.first_size(),
            None if self.wanted.offset < self.next && self.error().is_none() => MARKER_BYTES,
            None => 0,
        }
    }

    /// Appends at most `size_max` bytes of batches. They end with a marker if the last rows that were read are hidden.
    pub fn write(&mut self, size_max: usize, now_ms: i64, out: &mut Writer) {
        let (end, is_backdated) = (out.buffer.len() + size_max, self.has_backdated_marker());
        while let Some(last) =
            self.chunks.front().and_then(|(chunk, _)| chunk.records.write(end - out.buffer.len(), out))
        {
            self.has_sent = true;
            self.skip_to(last + 1);
        }
        if !self.has_messages() && self.wanted.offset < self.next && out.buffer.len() + MARKER_BYTES <= end {
            // Behind messages, a backdated marker would lie after the client's offset. The next fetch gets it.
            if is_backdated {
                write_backdated_marker(self.wanted.offset..self.next, now_ms, out);
            } else if !self.wanted.delivers_markers {
                write_marker(self.next - 1, now_ms, out);
            }
        }
    }
}
