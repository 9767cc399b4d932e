//! Memory accounting for a result between the query and the client.

use std::sync::{Arc, OnceLock};

use model::{Error, Result};
use parking_lot::Mutex;
use query::memory::{QueryMemory, RESULT_ROWS, Reservation, Waiting};

use crate::execution::running_queries::RunningQuery;

/// The target size of one result message. It bounds what a client has to buffer.
pub const MESSAGE_BYTES: usize = 512 << 10;
/// Messages queued for a slow client before the query pauses. Three let a short result (header, rows, end) go out in
/// one packet.
pub const MESSAGES_AHEAD: usize = 3;
/// The queued messages, one waiting to be queued, and one in the transport.
const MESSAGES_HELD: usize = MESSAGES_AHEAD + 2;
/// Batches computed ahead of the encoder.
pub(crate) const BATCHES_AHEAD: usize = 1;
/// The queued batches, one waiting to be queued, and one being encoded.
const BATCHES_HELD: usize = BATCHES_AHEAD + 2;

/// A result's reservation in the query memory pool, from its first batch to its last message.
///
/// Its queues are bounded by count, so it holds at most a multiple of its largest batch. That amount is reserved
/// when the batch arrives. A result is therefore refused early or not at all, and never waits for another result's
/// memory.
#[derive(Debug)]
pub struct ResultMemory {
    memory: QueryMemory,
    rows: Mutex<Rows>,
    batches_held: usize,
    query: OnceLock<Arc<RunningQuery>>,
}

#[derive(Debug)]
struct Rows {
    reservation: Reservation,
    largest_batch_bytes: usize,
}

impl ResultMemory {
    /// `batches_between` is the number of batches that the plan buffers between operators.
    pub(crate) fn new(memory: QueryMemory, batches_between: usize) -> Self {
        let reservation = memory.reservation(RESULT_ROWS);
        let rows = Rows { reservation, largest_batch_bytes: 0 };
        let batches_held = BATCHES_HELD + batches_between;
        Self { memory, rows: Mutex::new(rows), batches_held, query: OnceLock::new() }
    }

    /// Lets KILL QUERY end the result while it waits for its client.
    pub(crate) fn belongs_to(&self, query: Arc<RunningQuery>) {
        self.query.get_or_init(|| query);
    }

    /// Waits until the result's query is killed.
    pub(crate) async fn killed(&self) -> Error {
        match self.query.get() {
            Some(query) => query.killed().await,
            None => std::future::pending().await,
        }
    }

    /// Grows the reservation if this is the largest batch so far. Fails with [`model::Code::OutOfMemory`].
    pub(crate) fn reserve(&self, batch_bytes: usize) -> Result<()> {
        let mut rows = self.rows.lock();
        if batch_bytes > rows.largest_batch_bytes {
            rows.reservation.resize(self.batches_held * batch_bytes + messages_bytes(batch_bytes))?;
            rows.largest_batch_bytes = batch_bytes;
        }
        Ok(())
    }

    /// Releases the batches' share once the query has ended.
    pub fn end(&self) -> Result<()> {
        let rows = self.rows.lock();
        rows.reservation.resize(messages_bytes(rows.largest_batch_bytes))
    }

    /// Marks the result as blocked on its client, and so evictable, until the guard is dropped.
    pub fn wait(&self) -> Waiting {
        self.memory.wait()
    }
}

const fn messages_bytes(batch_bytes: usize) -> usize {
    MESSAGES_HELD * if batch_bytes < MESSAGE_BYTES { batch_bytes } else { MESSAGE_BYTES }
}
