//! Appends and applies the proposals of a group that has no other member, without openraft.
//!
//! Such a group commits a record by writing it. openraft only elects the leader, and then idles with an outdated view of
//! the log. So its core must not append, vote or follow again: the replica starts another one before it takes members.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::Result;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use wal::Version;

use crate::entry::{Content, Entry, Proposed};
use crate::log_store::LogStore;
use crate::machine::{self, APPLY_MAX};
use crate::proposal::StateMachine;
use crate::shared::Shared;
use crate::types::log_id;

/// The task that writes the log in one term. Dropping this lets it end once its queue is empty.
pub(crate) struct Direct {
    queue: Arc<Queue>,
    task: tokio::sync::Mutex<Option<JoinHandle<()>>>,
}

#[derive(Default)]
struct Queue {
    state: Mutex<Queued>,
    changed: Notify,
}

#[derive(Default)]
struct Queued {
    /// Bounded by the permits that they hold.
    proposals: VecDeque<Arc<Proposed>>,
    is_closed: bool,
}

impl Direct {
    /// Takes over a log that is applied to its end.
    pub(crate) fn start(shared: &Arc<Shared>, state: &Arc<RwLock<dyn StateMachine>>, term: u64) -> Self {
        let queue = Arc::<Queue>::default();
        let writer = Writer {
            queue: Arc::clone(&queue),
            shared: Arc::clone(shared),
            state: Arc::clone(state),
            log: LogStore::new(Arc::clone(shared)),
            term,
        };
        Self { queue, task: tokio::sync::Mutex::new(Some(tokio::spawn(writer.run()))) }
    }

    /// Queues a proposal. False if the task has failed or is stopping.
    pub(crate) fn push(&self, proposed: &Arc<Proposed>) -> bool {
        let mut queued = self.queue.state.lock();
        if queued.is_closed {
            return false;
        }
        queued.proposals.push_back(Arc::clone(proposed));
        drop(queued);
        self.queue.changed.notify_one();
        true
    }

    /// Returns once the queued proposals are applied or have failed. Cancel safe.
    pub(crate) async fn stop(&self) {
        self.close();
        let mut task = self.task.lock().await;
        if let Some(running) = &mut *task
            && let Err(error) = running.await
        {
            tracing::warn!(%error, "raft log writer did not shut down cleanly");
        }
        *task = None;
    }

    fn close(&self) {
        self.queue.state.lock().is_closed = true;
        self.queue.changed.notify_one();
    }
}

impl Drop for Direct {
    fn drop(&mut self) {
        self.close();
    }
}

struct Writer {
    queue: Arc<Queue>,
    shared: Arc<Shared>,
    state: Arc<RwLock<dyn StateMachine>>,
    log: LogStore,
    term: u64,
}

impl Writer {
    async fn run(mut self) {
        // Outlives a failure, so that the proposers find its cause.
        let mut batch = Vec::new();
        loop {
            let is_closed = {
                let mut queued = self.queue.state.lock();
                let count = queued.proposals.len().min(APPLY_MAX);
                batch.extend(queued.proposals.drain(..count));
                queued.is_closed
            };
            if batch.is_empty() {
                if is_closed {
                    return;
                }
                self.queue.changed.notified().await;
                continue;
            }
            if let Err(error) = self.commit(&batch).await {
                self.shared.fail(error);
                return;
            }
            batch.clear();
            let has_more = !self.queue.state.lock().proposals.is_empty();
            if has_more {
                // The task that was woken last can run only on this thread.
                tokio::task::yield_now().await;
            }
        }
    }

    async fn commit(&mut self, batch: &[Arc<Proposed>]) -> Result<()> {
        let versions = (self.shared.wal.next_version().get()..).map(Version);
        let entries = batch.iter().zip(versions).map(|(proposed, version)| Entry {
            log_id: log_id(version, self.term),
            content: Content::Proposed(Arc::clone(proposed)),
            record: None,
        });
        let entries: Vec<_> = entries.collect();
        let entries = self.log.write_and_return(entries).await?;
        self.shared.committed_next.fetch_max(self.shared.wal.next_version().get(), Ordering::AcqRel);
        machine::apply(&self.shared, &self.state, &entries)
    }
}

impl Drop for Writer {
    /// Dropping a proposal tells its proposer that it has failed.
    fn drop(&mut self) {
        let closed = Queued { proposals: VecDeque::new(), is_closed: true };
        let _dropped = std::mem::replace(&mut *self.queue.state.lock(), closed);
    }
}
