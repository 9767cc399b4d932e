//! What concurrent schemaless writes share.

use std::sync::Arc;

use ingest::SchemaCache;
use ingest::points::SeriesCache;
use model::{Error, Result};
use tokio::sync::Semaphore;

use crate::keyed_lock::{Guard, KeyedLock};

const SERIES_CACHE_BYTES_MAX: usize = 256 << 20;

#[derive(Debug)]
pub(crate) struct SchemalessState {
    pub series: Arc<SeriesCache>,
    pub schemas: Arc<SchemaCache>,
    /// One permit for each core, so that decoding leaves blocking threads for the WAL and flushes.
    threads: Arc<Semaphore>,
    ddl_queues: KeyedLock<String>,
}

impl SchemalessState {
    pub fn new(query_memory_bytes: usize) -> Self {
        Self {
            series: Arc::new(SeriesCache::new((query_memory_bytes / 8).min(SERIES_CACHE_BYTES_MAX))),
            schemas: Arc::default(),
            threads: Arc::new(Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from))),
            ddl_queues: KeyedLock::new(),
        }
    }

    /// Runs CPU-bound work off the I/O threads.
    pub async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let permit = Arc::clone(&self.threads).acquire_owned().await.map_err(Error::internal)?;
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        task.await.map_err(Error::internal)
    }

    /// Queues for one DDL statement in a database. The mnode also runs one at a time, but in no order, so among many
    /// writers some would time out. Writes that need no DDL never wait here.
    pub async fn lock_ddl(&self, database: &str) -> Guard<String> {
        self.ddl_queues.lock(database.to_owned()).await
    }
}
