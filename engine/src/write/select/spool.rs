//! Holds a query result in a spill file.

use arrow::record_batch::RecordBatch;
use model::{Error, Result};
use query::from_datafusion;
use query::memory::{QueryMemory, SpilledBatches};

/// Batches that are appended, and then read back in order.
pub(super) struct Spool {
    batches: SpilledBatches,
    next: usize,
}

impl Spool {
    pub(super) async fn create(memory: QueryMemory) -> Result<Self> {
        blocking(move || Ok(Self { batches: SpilledBatches::new(memory.spill_file()?), next: 0 })).await
    }

    pub(super) async fn append(mut self, batch: RecordBatch) -> Result<Self> {
        blocking(move || {
            self.batches.push(&batch).map_err(from_datafusion)?;
            Ok(self)
        })
        .await
    }

    /// The next batch, and the rest.
    pub(super) async fn read(mut self) -> Result<Option<(RecordBatch, Self)>> {
        blocking(move || {
            let batch = self.batches.get(self.next).map_err(from_datafusion)?;
            self.next += 1;
            Ok(batch.map(|batch| (batch, self)))
        })
        .await
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(Error::internal)?
}
