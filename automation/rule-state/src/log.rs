//! Writes messages to the log of a queue.

use std::time::Duration;

use model::dead_letter::BODY_BYTES_MAX;
use model::rules::{MAIN, Queued, Uuid};
use model::{Code, Error, Result};
use row_writer::Stored;
use system_logs::queue_rows;
use tokio::time::Instant;

use crate::service::RuleState;

/// The most names of missing queues that are remembered, so that each is logged once.
const MISSING_QUEUES_MAX: usize = 1_000;
/// A closed queue's log must stay empty this long before it is dropped, because earlier writes may still arrive.
pub(crate) const DRAIN_QUIET: Duration = Duration::from_secs(1);

impl RuleState {
    /// Stores messages in a queue, or in Main if that queue is gone, and waits until they are durable.
    pub(crate) async fn enqueue(&self, queue: &str, messages: Vec<Queued>) -> Result<()> {
        let mut writes = Vec::with_capacity(messages.len());
        for queued in &messages {
            writes.push(self.start_enqueue(queue, queued).await?);
        }
        for write in writes {
            write.finish(self).await?;
        }
        Ok(())
    }

    /// Queues the write of a message. No later message of its originator can overtake it.
    #[doc(hidden)] // Public for the tests in `services`.
    pub async fn start_enqueue(&self, queue: &str, queued: &Queued) -> Result<LogWrite> {
        let started = Instant::now();
        let (queue, log) = match self.logs.ensure_queue_log(queue).await {
            Err(error) if error.code() == Code::RuleNotExist => {
                self.warn_of_missing_queue(queue);
                self.logs.ensure_queue_log(MAIN).await?
            }
            log => log?,
        };
        let rows = queue_rows(log, queued.partition_key(), vec![queued.encode()?]);
        Ok(LogWrite { stored: self.writer.queue_system_rows(rows).await?, queue: queue.id, started })
    }

    /// Like [`Self::start_enqueue`], for a dead letter. It may be larger than other messages, unless an earlier release has
    /// created the log.
    pub(crate) async fn start_requeue(&self, queue: &str, queued: &Queued) -> Result<LogWrite> {
        let (queue, log) = self.logs.ensure_queue_log(queue).await?;
        let has_blob = log.stable.schema.columns.iter().any(|column| column.data_type.is_blob());
        let bytes = if has_blob { queued.encode_up_to(BODY_BYTES_MAX) } else { queued.encode() }?;
        let (started, rows) = (Instant::now(), queue_rows(log, queued.partition_key(), vec![bytes]));
        Ok(LogWrite { stored: self.writer.queue_system_rows(rows).await?, queue: queue.id, started })
    }

    fn warn_of_missing_queue(&self, queue: &str) {
        let mut missing = self.missing_queues.lock();
        if missing.len() < MISSING_QUEUES_MAX && missing.insert(queue.to_owned()) {
            tracing::warn!(queue, "the queue does not exist, so its messages go to Main");
        }
    }
}

/// The write of one message.
#[doc(hidden)]
pub struct LogWrite {
    stored: Stored,
    queue: Uuid,
    started: Instant,
}

impl LogWrite {
    /// DROP QUEUE waits only [`DRAIN_QUIET`] for writes in flight. A slower one may have gone unseen, so it fails with a
    /// retryable error, and its retry goes to Main.
    pub async fn finish(self, rules: &RuleState) -> Result<()> {
        let stored = self.stored.all().await;
        if self.started.elapsed() >= DRAIN_QUIET / 2 {
            let metadata = rules.engine.metadata();
            let queue = metadata.rules().queues.iter().find(|queue| queue.id == self.queue);
            if queue.is_none_or(|queue| metadata.is_queue_closed(queue, || rules.engine.now_ms())) {
                return Err(Error::with(Code::Conflict, "the queue was dropped during the write"));
            }
        }
        stored
    }
}
