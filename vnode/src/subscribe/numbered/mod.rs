//! Reads a topic by row number, without a consumer group.
//!
//! A row's number is the first number of its record plus its position in the record's blocks, before any filter. It
//! therefore depends neither on the topic nor on the replica. `search` finds the record of a number, `scan` reads
//! records from there, and `collect` applies the topic to many of them at once. `rest` checks a record that a group
//! has read in part, and `last` finds the last message of a range.

mod collect;
mod last;
mod rest;
mod scan;
mod search;
mod types;

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Error, Result, TopicId, Version};
use tokio::sync::watch;

use self::scan::Scanner;
use super::compiled::{Compiled, TopicCache};
use super::read_tracker::ReadTracker;
use crate::replica::Replica;
use crate::state::VnodeState;

pub(super) use search::RowIndex;
pub(crate) use search::find_row;
pub use types::{NumberedBlock, RowBatch, RowBounds, RowPosition, RowRequest, RowSearch};

/// A reader of one topic on this vnode. Each read names its first number, so the reader only remembers where to find it.
pub struct NumberedReader {
    replica: Arc<Replica>,
    topics: Arc<TopicCache>,
    tracker: Arc<ReadTracker>,
    topic: TopicId,
    scanner: Scanner,
    /// Set if the last read reached the end.
    idle_at: Option<Head>,
    closing: watch::Receiver<bool>,
    status: watch::Receiver<raft::Status>,
}

/// What must change before a reader at the end has something new to report.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Head {
    next_row: u64,
    definition_version: Option<u32>,
}

impl Head {
    fn of(state: &VnodeState, topic: TopicId) -> Self {
        let definition_version = state.topics.get(topic).map(|topic| topic.definition_version);
        Self { next_row: state.rows.next(), definition_version }
    }
}

/// The topic and the end of the WAL at the start of a read.
struct View {
    topic: Arc<Compiled>,
    head: Head,
    end: Version,
    has_table: bool,
}

impl NumberedReader {
    pub(crate) fn new(
        replica: Arc<Replica>,
        topics: Arc<TopicCache>,
        tracker: Arc<ReadTracker>,
        topic: TopicId,
    ) -> Self {
        let scanner = Scanner::new(&replica.group.log());
        let (closing, status) = (replica.closing.subscribe(), replica.group.status());
        Self { replica, topics, tracker, topic, scanner, idle_at: None, closing, status }
    }

    /// Reads a bounded amount of the WAL. The batch passes at least one number, unless `from` is the end or the topic's
    /// table was dropped. A number that the counter has jumped over continues at the next row. Cancel safe.
    ///
    /// # Errors
    /// [`Code::OffsetOutOfRange`] if `from` is beyond the end, or retention may have deleted a message from there on;
    /// [`Code::TopicNotExist`]; [`Code::NotLeader`]; [`Code::ShuttingDown`]; I/O errors and WAL corruption.
    #[inline(never)]
    pub fn read(&mut self, request: RowRequest) -> BoxFuture<'_, Result<RowBatch>> {
        Box::pin(async move {
            self.idle_at = None;
            loop {
                if let Some(batch) = self.try_read(request).await? {
                    return Ok(batch);
                }
                tokio::task::yield_now().await;
            }
        })
    }

    /// `None` if it found only records without rows, or retention overtook it.
    async fn try_read(&mut self, request: RowRequest) -> Result<Option<RowBatch>> {
        let from = request.from;
        let mut view = self.view()?;
        if from > view.head.next_row {
            // A deposed leader's log may end before a number that its successor has returned.
            self.replica.proposer.read_barrier().await?;
            view = self.view()?;
        }
        let (wal, next_row) = (self.replica.group.log(), view.head.next_row);
        let first = match self.tracker.rows.first(wal.first_version()) {
            Some((_, first)) => first,
            None => find_row(&self.replica, &self.tracker, RowSearch::First).await?.number,
        };
        let bounds = RowBounds { first: first.min(next_row), next: next_row };
        if from > next_row {
            return Err(search::out_of_range(&self.replica, from, bounds));
        }
        self.replica.serve_rows(next_row).await?;
        let (blocks, next) = if !view.has_table && view.topic.awaits_reload(&self.replica.state.read()) {
            // If the table is created again, RELOAD TOPIC shows the rows that were written in the meantime.
            (Vec::new(), from)
        } else if from == next_row || !view.has_table {
            self.scanner.start_at(next_row, view.end);
            (Vec::new(), next_row)
        } else {
            let start = self.locate(from, wal.first_version()).await?;
            let scanned = self.scanner.scan(&self.replica, &self.tracker, &view, start, request);
            // The tags of a deleted record may be forgotten, which would hide its rows.
            if wal.first_version() > start {
                return Ok(None);
            }
            scanned?
        };
        if next == next_row || !view.has_table {
            self.idle_at = Some(view.head);
            self.scanner.release_buffer();
        } else if next == from {
            return Ok(None);
        }
        Ok(Some(RowBatch { blocks, next, bounds, has_table: view.has_table }))
    }

    /// A retained version before which no message has the number `from` or a higher one.
    async fn locate(&mut self, from: u64, retained: Version) -> Result<Version> {
        if let Some(version) = self.scanner.version_of(from).filter(|version| *version >= retained) {
            return Ok(version);
        }
        let found = find_row(&self.replica, &self.tracker, RowSearch::Number(from)).await?;
        let first = self.replica.group.log().first_version();
        if found.is_trimmed && !self.replica.state.read().hides_deleted_rows(self.topic, from, first) {
            return Err(search::out_of_range(&self.replica, from, found.bounds));
        }
        Ok(found.version)
    }

    fn view(&self) -> Result<View> {
        if *self.closing.borrow() {
            return Err(Error::of(Code::ShuttingDown));
        }
        self.replica.group.serving_term()?;
        let state = &self.replica.state;
        let (definition, head, end) = {
            let state = state.read();
            (state.topics.get(self.topic).cloned(), Head::of(&state, self.topic), state.applied().next())
        };
        let Some(definition) = definition else {
            self.topics.forget(self.topic);
            return Err(Error::with(Code::TopicNotExist, format_args!("id={}", self.topic)));
        };
        let topic = self.topics.get(&definition, |owner| state.read().current_schema(owner).cloned())?;
        let has_table = topic.has_table(&state.read());
        Ok(View { topic, head, end, has_table })
    }

    /// Waits until rows are written, the topic is reloaded or dropped, or the vnode closes or stops leading. Returns at
    /// once unless the last [`read`](Self::read) reached the end. Cancel safe.
    #[inline(never)]
    pub fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(head) = self.idle_at else { return };
            if *self.closing.borrow_and_update() {
                return;
            }
            let (status, replica, topic) = (&mut self.status, &self.replica, self.topic);
            let deposed =
                async { while replica.group.serving_term().is_ok() && status.changed().await.is_ok() {} };
            let unchanged_at = || {
                let state = replica.state.read();
                (Head::of(&state, topic) == head).then(|| state.applied())
            };
            let changed = async {
                let applied = replica.group.applied();
                while let Some(seen) = unchanged_at() {
                    applied.passed(seen).await;
                }
            };
            tokio::select! {
                biased;
                _ = self.closing.changed() => {}
                () = deposed => {}
                () = changed => {}
            }
        })
    }
}

impl fmt::Debug for NumberedReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NumberedReader")
            .field("vgroup", &self.replica.vgroup)
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}
