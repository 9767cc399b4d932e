//! A result that is read in parts.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use engine::{Engine, ResultMemory};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::errors::PgResult;
use crate::values::{Column, Rows};

/// The rows that have not been sent yet. Dropping it ends the query.
pub(super) struct Reader {
    /// `None` at the end.
    batches: Option<BoxStream<'static, model::Result<RecordBatch>>>,
    /// What is left of the current batch. Never empty.
    rest: Option<RecordBatch>,
    pub memory: Option<Arc<ResultMemory>>,
}

impl Reader {
    pub fn new(rows: Rows) -> (Vec<Column>, Self) {
        (rows.columns, Self { batches: Some(rows.batches), rest: None, memory: rows.memory })
    }

    /// The next rows, at least one and at most `rows_max`. They stay until [`Self::advance`].
    pub async fn peek(&mut self, rows_max: usize) -> PgResult<Option<RecordBatch>> {
        while self.rest.is_none()
            && let Some(batches) = &mut self.batches
        {
            match batches.next().await.transpose()? {
                Some(batch) => self.rest = Some(batch).filter(|batch| batch.num_rows() > 0),
                None => (self.batches, self.memory) = (None, None),
            }
        }
        Ok(self.rest.as_ref().map(|rest| rest.slice(0, rest.num_rows().min(rows_max))))
    }

    pub fn advance(&mut self, rows: usize) {
        let rest = self.rest.take().filter(|rest| rows < rest.num_rows());
        self.rest = rest.map(|rest| rest.slice(rows, rest.num_rows() - rows));
    }
}

/// A reader between two fetches. Its query is dropped if it is killed, evicted or unread for too long.
pub(super) struct Suspended {
    reader: Arc<Mutex<Option<PgResult<Reader>>>>,
    watcher: Option<AbortHandle>,
}

impl Suspended {
    pub fn new(engine: &Arc<Engine>, reader: Reader) -> Self {
        let memory = reader.memory.clone();
        let reader = Arc::new(Mutex::new(Some(Ok(reader))));
        let watcher = memory.map(|memory| {
            let (engine, reader) = (Arc::clone(engine), Arc::downgrade(&reader));
            let watch = async move {
                let error = engine.result_abandoned(Some(&memory)).await;
                if let Some(reader) = reader.upgrade() {
                    *reader.lock() = Some(Err(error.into()));
                }
            };
            tokio::spawn(watch).abort_handle()
        });
        Self { reader, watcher }
    }

    /// Fails with the reason if the query was dropped.
    pub fn resume(self) -> PgResult<Reader> {
        let reader = self.reader.lock().take();
        reader.unwrap_or_else(|| Err(model::Error::internal("a portal was resumed twice").into()))
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        if let Some(watcher) = &self.watcher {
            watcher.abort();
        }
    }
}
