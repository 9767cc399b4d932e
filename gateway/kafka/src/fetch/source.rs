//! Reads a partition and encodes its rows, within the memory that the server can spare.

use std::sync::Arc;

use engine::{RequestMemory, RowBatch, RowBounds, RowRequest, TopicRowReader};
use futures::future::BoxFuture;
use model::{Code, Error, Result, TopicId, VgroupId};

use super::rows;
use crate::batch::write::Records;
use crate::errors::ErrorCode;
use crate::request::Client;

/// The least that a read asks for, and all that it gets when memory is short.
pub(super) const READ_BYTES_MIN: usize = 16 << 10;
/// The memory of a read for each byte that it asks for: the rows, their JSON and its index.
const MEMORY_FACTOR: usize = 3;
/// Up to these sizes, encoding takes about as long as the way to another thread and back.
const INLINE_VALUES_MAX: usize = 1_000;
const INLINE_BYTES_MAX: usize = 32 << 10;

/// The messages of one partition.
pub(super) trait Source: Send {
    /// Reads about `size` bytes from the offset `from`, but at least one message if there is one. It does not wait for
    /// new ones.
    fn read(&mut self, from: u64, size: usize) -> BoxFuture<'_, Result<Chunk>>;

    /// Waits until a read after the last chunk may find something.
    fn ready(&mut self) -> BoxFuture<'_, ()>;
}

/// The result of one read.
pub(super) struct Chunk {
    /// All messages from the start of the read up to `next`.
    pub records: Records,
    pub next: u64,
    pub bounds: RowBounds,
    /// Whether memory was short. Nothing more is read until this chunk is sent.
    pub is_reduced: bool,
    /// Released with the records.
    pub _memory: Option<RequestMemory>,
}

/// The rows that a topic shows in one vgroup.
pub(super) struct TopicSource {
    client: Arc<Client>,
    reader: TopicRowReader,
    /// The mean size of the last messages. Rows that are read beyond a chunk's size have to be read again.
    row_bytes: usize,
    /// Whether the last chunk ended before the rows that were read for it.
    was_cut: bool,
}

impl TopicSource {
    pub fn new(client: &Arc<Client>, topic: TopicId, vgroup: VgroupId) -> Self {
        let reader = client.engine.row_reader(topic, vgroup);
        Self { client: Arc::clone(client), reader, row_bytes: 128, was_cut: false }
    }

    async fn read_chunk(&mut self, from: u64, size: usize) -> Result<Chunk> {
        let mut memory = self.client.engine.reserve_request(0).await?;
        let is_reduced = !memory.grow_if_spare(size * MEMORY_FACTOR);
        let size = if is_reduced { READ_BYTES_MIN } else { size };
        let request = RowRequest { from, rows_max: (size / self.row_bytes).max(1), bytes_max: size };
        let batch = self.reader.read(&self.client.session, request).await?;
        let (next, bounds, is_small, row_bytes) =
            (batch.next, batch.bounds, is_small(&batch), self.row_bytes);
        let encode = move || {
            let count = batch.rows();
            let mut records = Records::with_capacity(count, count.saturating_mul(row_bytes).min(size));
            rows::encode(&batch, size, &mut records).map(|left_out| (records, left_out))
        };
        let (records, left_out) = if is_small {
            encode()
        } else {
            tokio::task::spawn_blocking(encode).await.map_err(Error::internal)?
        }?;
        self.was_cut = left_out.is_some();
        if !records.is_empty() {
            self.row_bytes = records.size().div_ceil(records.len());
        }
        memory.shrink_to(records.heap_bytes());
        // Only a single large row needs more, and it is sent even if the budget is used up.
        let _ = memory.grow_to(records.heap_bytes());
        Ok(Chunk { records, next: left_out.unwrap_or(next), bounds, is_reduced, _memory: Some(memory) })
    }
}

impl Source for TopicSource {
    fn read(&mut self, from: u64, size: usize) -> BoxFuture<'_, Result<Chunk>> {
        Box::pin(self.read_chunk(from, size))
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        if self.was_cut {
            return Box::pin(async {});
        }
        self.reader.ready()
    }
}

/// Whether `batch` can be encoded on a thread that also serves writes.
fn is_small(batch: &RowBatch) -> bool {
    let blocks = || batch.blocks.iter();
    blocks().map(|block| block.numbers.len() * block.rows.schema.columns.len()).sum::<usize>()
        <= INLINE_VALUES_MAX
        && blocks().map(|block| block.rows.bytes()).sum::<usize>() <= INLINE_BYTES_MAX
}

/// The code for a failed read or search in a partition that the catalog shows to the client.
pub(super) fn error_code(error: &Error) -> ErrorCode {
    tracing::debug!(%error, "cannot read a partition");
    match error.code() {
        // The catalog has changed since, or the vnode lags behind it. The next request tells which.
        Code::NoPrivilege | Code::TopicNotExist | Code::InvalidVgroup => ErrorCode::NotLeaderOrFollower,
        _ => ErrorCode::of(error),
    }
}
