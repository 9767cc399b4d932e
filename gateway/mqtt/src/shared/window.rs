//! The polled messages that a member has not finished, in the order of delivery.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use arrow::array::{Array as _, ArrayRef};
use client::{Block, Message};
use engine::{ClientAccount, Reservation};
use model::{Error, Result};

use super::progress::Progress;

/// Polling pauses while this many messages wait for acknowledgements.
const MESSAGES_MAX: usize = 256;
/// The same for their rows, which stay in memory until then.
const ROWS_MAX: usize = 16_384;
/// The subscription service itself counts a message of this size or more against the account.
const CHARGED_BYTES_MAX: usize = 32 << 10;

/// Names a delivered row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticket {
    entry: u64,
    row: usize,
}

pub(super) struct Entry {
    id: u64,
    pub message: Arc<Message>,
    pub progress: Progress,
    rows: usize,
    /// The last offset that was committed for it.
    committed: Option<i64>,
    /// The block of the last sent row, and the number of rows before that block.
    cursor: (usize, usize),
    _memory: Reservation,
}

/// An offset to commit, and the message that it lies in.
pub(super) struct Commit {
    entry: u64,
    pub message: Arc<Message>,
    pub offset: i64,
}

/// Only the last entry can have unsent rows.
#[derive(Default)]
pub(super) struct Window {
    entries: VecDeque<Entry>,
    next_id: u64,
    failure: Option<Error>,
    connection: Option<Waker>,
}

impl Window {
    pub fn push(&mut self, message: Arc<Message>, progress: Progress, account: &ClientAccount) {
        let (id, rows) = (self.next_id, message.rows_len());
        let _memory = account.charge(memory_bytes(&message).min(CHARGED_BYTES_MAX));
        self.next_id += 1;
        self.entries.push_back(Entry {
            id,
            message,
            progress,
            rows,
            committed: None,
            cursor: (0, 0),
            _memory,
        });
        self.wake_connection();
    }

    pub fn fail(&mut self, error: Error) {
        self.failure = Some(error);
        self.wake_connection();
    }

    /// The next row to send, as its block and its index there.
    pub fn poll_row(&mut self, cx: &Context<'_>) -> Poll<Result<(Ticket, Block, usize)>> {
        if let Some(error) = &self.failure {
            return Poll::Ready(Err(error.clone()));
        }
        if let Some(entry) = self.entries.back_mut()
            && let Some(row) = entry.progress.take_row()
        {
            let ticket = Ticket { entry: entry.id, row };
            return Poll::Ready(entry.locate(row).map(|(block, index)| (ticket, block, index)));
        }
        self.connection = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Does nothing if the row's vgroup has moved to another member.
    pub fn acknowledge(&mut self, ticket: Ticket) {
        let found = self.entries.binary_search_by_key(&ticket.entry, |entry| entry.id);
        if let Some(entry) = found.ok().and_then(|at| self.entries.get_mut(at)) {
            entry.progress.acknowledge(ticket.row);
        }
    }

    /// Whether the connection has taken every row.
    pub fn is_drained(&self) -> bool {
        self.entries.back().is_none_or(|entry| entry.progress.is_sent())
    }

    /// While memory is scarce, it takes one message at a time.
    pub fn has_room(&self, is_scarce: bool) -> bool {
        if is_scarce {
            return self.is_empty();
        }
        let rows = || self.entries.iter().map(|entry| entry.rows).sum::<usize>();
        self.is_drained() && self.entries.len() < MESSAGES_MAX && rows() < ROWS_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    pub fn retain(&mut self, keep: impl FnMut(&Entry) -> bool) {
        self.entries.retain(keep);
    }

    /// For each vgroup, the offset up to which every row is acknowledged, unless that is committed already.
    pub fn due_commits(&self) -> Vec<Commit> {
        let (mut commits, mut blocked) = (Vec::<Commit>::new(), BTreeSet::new());
        for entry in &self.entries {
            let (vgroup, offset) = (entry.message.vgroup(), entry.progress.acknowledged_offset());
            if blocked.contains(&vgroup) {
                continue;
            }
            if !entry.progress.is_complete() {
                blocked.insert(vgroup);
            }
            if entry.committed != Some(offset) {
                commits.retain(|commit| commit.message.vgroup() != vgroup);
                commits.push(Commit { entry: entry.id, message: Arc::clone(&entry.message), offset });
            }
        }
        commits
    }

    /// Removes the messages that `commit` has covered.
    pub fn committed(&mut self, commit: &Commit) {
        self.entries.retain_mut(|entry| {
            if entry.id == commit.entry {
                entry.committed = Some(commit.offset);
                return commit.offset < entry.message.next();
            }
            entry.id > commit.entry || entry.message.vgroup() != commit.message.vgroup()
        });
    }

    fn wake_connection(&mut self) {
        if let Some(waker) = self.connection.take() {
            waker.wake();
        }
    }
}

impl Entry {
    /// Rows are located in ascending order.
    fn locate(&mut self, row: usize) -> Result<(Block, usize)> {
        let (index, rows_before) = &mut self.cursor;
        while let Some(block) = self.message.blocks().get(*index) {
            if row < *rows_before + block.rows_len() {
                return Ok((block.clone(), row - *rows_before));
            }
            *index += 1;
            *rows_before += block.rows_len();
        }
        Err(Error::internal("a message has fewer rows than its WAL records"))
    }
}

/// An estimate of the memory of a message. Neighboring blocks share a batch.
fn memory_bytes(message: &Message) -> usize {
    let column_bytes = |column: &ArrayRef| {
        column.to_data().get_slice_memory_size().unwrap_or_else(|_| column.get_buffer_memory_size())
    };
    let runs = message.blocks().chunk_by(|a, b| std::ptr::eq(a.shared_batch().0, b.shared_batch().0));
    let columns = runs.filter_map(<[Block]>::first).flat_map(|block| block.shared_batch().0.columns());
    size_of_val(message.blocks()) + columns.map(column_bytes).sum::<usize>()
}
