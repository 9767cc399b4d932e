//! The values that were not stored as they were sent. They are rows in the database `_ingest`.
//!
//! A sender only adds to a queue in memory, which one task writes at a limited rate. A node has a fixed number of
//! slots for each day. When the queue or the slots are full, the busiest sender loses its oldest value.

pub(crate) mod entry;
mod fair_queue;
mod reader;
mod writer;

use std::hash::RandomState;
use std::sync::Arc;
use std::time::Duration;

use engine::{Engine, RejectedSource};
use futures::future::BoxFuture;
use ingest::RejectedValue;
use model::{Backoff, Clock as _};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::entry::{Entry, NO_DATABASE};
use self::fair_queue::FairQueue;
use self::writer::Writer;

/// The most values that wait to be written. The longest ones take 9 MB.
const QUEUE_MAX: usize = 2_000;
/// The shortest pause between two writes.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause for each row that was written, which limits a flood to 1,000 rows a second.
const PAUSE_PER_ROW: Duration = Duration::from_millis(1);
/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long a statement or the shutdown waits for the queue to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The rejected log of one node.
#[derive(Debug)]
pub struct RejectedLog {
    engine: Arc<Engine>,
    /// Keyed at random, so that a sender cannot get into another's group.
    hasher: RandomState,
    queue: parking_lot::Mutex<FairQueue<Entry>>,
    queued: Notify,
    writer: tokio::sync::Mutex<Writer>,
}

impl RejectedLog {
    /// Creates no database until a value is rejected.
    #[must_use]
    pub fn new(engine: Arc<Engine>) -> Self {
        let (hasher, queue, queued, writer) = Default::default();
        Self { engine, hasher, queue, queued, writer }
    }

    /// Counts and queues a value.
    pub fn record(&self, source: &RejectedSource<'_>, value: &RejectedValue) {
        metrics::counter!("tidemark_rejected_values_total", "protocol" => source.protocol.name())
            .increment(1);
        let metadata = self.engine.metadata();
        let database = metadata.catalog().database(source.database);
        let database_id = database.map_or(NO_DATABASE, |database| database.info.id.0.into());
        let entry = Entry::new(self.engine.clock().now_ns(), database_id, source, value);
        let groups = entry.groups(&self.hasher);
        let mut queue = self.queue.lock();
        let evicted = if queue.len() < QUEUE_MAX { None } else { queue.evict() };
        queue.push(groups, entry);
        drop(queue);
        match evicted {
            Some(_) => count_dropped("queue_full", 1),
            None => self.queued.notify_one(),
        }
    }

    /// Writes the queue whenever it has values. It never returns.
    #[inline(never)]
    pub fn keep_writing(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let backoff = Backoff::new(PAUSE_MIN..=PAUSE_MAX, self.engine.cluster().id().0.into());
            let mut failures = 0_u32;
            loop {
                if failures == 0 {
                    self.queued.notified().await;
                }
                let pause = match self.write_queue().await {
                    Ok(rows) => {
                        failures = 0;
                        PAUSE_MIN.max(PAUSE_PER_ROW.saturating_mul(rows.try_into().unwrap_or(u32::MAX)))
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot write the rejected log");
                        failures = failures.saturating_add(1);
                        backoff.pause_after(failures)
                    }
                };
                sleep(pause).await;
            }
        })
    }

    /// Writes what is queued, or gives up after a few seconds.
    #[inline(never)]
    pub fn flush(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if !matches!(timeout(FLUSH_TIMEOUT, self.write_queue()).await, Ok(Ok(_))) {
                // The task tries again, and logs the cause.
                self.queued.notify_one();
            }
        })
    }
}

fn count_dropped(reason: &'static str, count: usize) {
    metrics::counter!("tidemark_rejected_values_dropped_total", "reason" => reason).increment(count as u64);
}
