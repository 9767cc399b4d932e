//! The memory that all queries share: whoever holds rows for one says how many bytes, and is refused past the budget.
//!
//! DataFusion's operators say so themselves. What is ours does it here: scans of vnodes and the operators of
//! [`crate::operator`]. Sorts and aggregations are never refused: they are told when to spill to a [`SpillFile`].

mod disk_manager;
mod pool;
mod spill_file;
mod spillable;
mod spilled;

use std::sync::Arc;

use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryPool, MemoryReservation, UnboundedMemoryPool,
};
use model::{Error, Result};

use crate::error::from_datafusion;

pub use disk_manager::configure_spilling;
pub use pool::Budget;
pub use pool::GROUPS;
pub(crate) use pool::QueryPool;
pub use pool::Waiting;
pub use spill_file::{SPILL_BYTES_DEFAULT, SPILL_FILE_PREFIX, SpillFile, SpillSettings};
pub(crate) use spillable::Spillable;
pub use spilled::SpilledBatches;
pub(crate) use spilled::{plain_schema, with_schema};

/// Bytes that the server holds, by `holder`: here `queries`, of vnodes `memtables`, `last_caches`, `merges` and `open_files`.
/// Through the `metrics` facade, for whatever recorder the process has when the server starts.
pub const MEMORY_BYTES: &str = "tidemark_memory_bytes";

/// A query's way to the shared budget. Without one (see [`Default`]) nothing is refused: for reads that no query makes.
#[derive(Clone, Debug)]
pub struct QueryMemory(Arc<dyn MemoryPool>);

/// Holders of rows that wait to be taken: what [`QueryMemory::wait`] bounds. All else is what an operator works with.
const WAITING_ROWS: [&str; 2] = [SCAN_ROWS, RESULT_ROWS];
/// Rows that a scan has read, and what it reads them from.
pub const SCAN_ROWS: &str = "rows of a scan";
/// Rows of a result on their way to the client.
pub const RESULT_ROWS: &str = "rows of a result";

impl Default for QueryMemory {
    fn default() -> Self {
        Self(Arc::new(UnboundedMemoryPool::default()))
    }
}

impl QueryMemory {
    /// The budget of the queries that `pool` is for.
    #[must_use]
    pub fn new(pool: Arc<dyn MemoryPool>) -> Self {
        Self(pool)
    }

    /// The memory of the query that runs in `context`.
    pub fn of(context: &TaskContext) -> Self {
        Self(Arc::clone(context.memory_pool()))
    }

    /// The query's rows wait for its client from here on, until what it answers is dropped. The rows of all queries that
    /// wait take half of the budget at most: where it would be more, those that have waited longest are to end (see
    /// [`Waiting::evicted`]), so that clients which read go on.
    #[must_use]
    pub fn wait(&self) -> Waiting {
        QueryPool::of(&self.0).map(Waiting::new).unwrap_or_default()
    }

    /// Whether the query may add `bytes` to the cache of decoded blocks. All its scans together may add `bytes_max` or
    /// the size of the working memory, whichever is less, which bounds what it evicts and how much the process grows.
    #[must_use]
    pub fn admit_to_cache(&self, bytes: u64, bytes_max: u64) -> bool {
        QueryPool::of(&self.0).map_or(bytes <= bytes_max, |pool| pool.admit_to_cache(bytes, bytes_max))
    }

    /// Whether all queries hold less than half of the budget, apart from what they can spill. Memory that only saves time
    /// is taken only then, so that a scan that starts later gets its first batch.
    #[must_use]
    pub fn is_half_free(&self) -> bool {
        self.budget().is_none_or(|budget| budget.is_half_free())
    }

    fn budget(&self) -> Option<&Arc<Budget>> {
        self.0.downcast_ref::<QueryPool>().map(QueryPool::budget)
    }

    /// The size of the shared budget.
    pub(crate) fn budget_bytes(&self) -> usize {
        self.budget().map_or(usize::MAX, |budget| budget.bytes())
    }

    /// Memory for an operator that can release it.
    pub(crate) fn spillable(&self) -> Spillable {
        Spillable::new(self.budget().cloned())
    }

    /// Creates a temporary file. Blocks.
    ///
    /// # Errors
    /// If spilling is turned off, or the file cannot be created.
    pub fn spill_file(&self) -> Result<Arc<SpillFile>> {
        self.budget().ok_or_else(|| Error::internal("a read outside a query cannot spill"))?.space().create()
    }

    /// A reservation of nothing yet, under a name that the error of a refusal shows.
    #[must_use]
    pub fn reservation(&self, holder: &str) -> Reservation {
        Reservation(MemoryConsumer::new(holder).register(&self.0))
    }
}

/// Bytes of the budget. Dropped, it gives them back.
#[derive(Debug)]
pub struct Reservation(MemoryReservation);

impl Reservation {
    /// Makes it so many bytes in all.
    ///
    /// # Errors
    /// [`model::Code::OutOfMemory`]; it is as it was then.
    pub fn resize(&self, bytes: usize) -> Result<()> {
        self.0.try_resize(bytes).map_err(from_datafusion)
    }

    /// Adds so many bytes.
    ///
    /// # Errors
    /// [`model::Code::OutOfMemory`]; it is as it was then.
    pub fn grow(&self, bytes: usize) -> Result<()> {
        self.0.try_grow(bytes).map_err(from_datafusion)
    }

    /// Adds bytes even beyond the budget, for holders that have their own limit.
    pub fn force_grow(&self, bytes: usize) {
        self.0.grow(bytes);
    }

    /// Another one of the same holder, of so many bytes.
    ///
    /// # Errors
    /// [`model::Code::OutOfMemory`].
    pub fn another(&self, bytes: usize) -> Result<Self> {
        let other = Self(self.0.new_empty());
        other.grow(bytes)?;
        Ok(other)
    }
}
