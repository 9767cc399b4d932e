//! Runs reads that may wait for the cold store. They get a bounded number of threads, so that a hanging store leaves the
//! blocking pool to flushes and local queries.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures::FutureExt as _;
use model::{Error, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

use super::client::{Client, no_answer};
use crate::blocking::blocking;

const THREADS_MAX: usize = 32;

thread_local! {
    /// Whether the task that this thread runs was dropped.
    static CANCELLED: RefCell<Option<Arc<AtomicBool>>> = const { RefCell::new(None) };
}

/// Whether this thread runs a [`ColdTask`] that was dropped.
pub(super) fn is_cancelled() -> bool {
    CANCELLED.with_borrow(|flag| flag.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed)))
}

/// Clears [`CANCELLED`] when the work ends or panics, because the thread is reused.
struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        CANCELLED.set(None);
    }
}

/// Work on the read pool. Dropping it cancels the work.
#[derive(Debug)]
#[must_use = "dropping the task cancels it"]
pub struct ColdTask<T> {
    task: JoinHandle<Result<T>>,
    cancelled: Arc<AtomicBool>,
}

impl<T> Future for ColdTask<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.task.poll_unpin(cx).map(|joined| joined.map_err(raft::of_join)?)
    }
}

impl<T> Drop for ColdTask<T> {
    fn drop(&mut self) {
        self.cancelled.store(true, Ordering::Relaxed);
        self.task.abort();
    }
}

#[derive(Clone, Debug)]
pub(super) struct ReadPool {
    client: Arc<Client>,
    threads: Arc<Semaphore>,
}

impl ReadPool {
    pub(super) fn new(client: &Arc<Client>) -> Self {
        Self { client: Arc::clone(client), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    pub(super) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> ColdTask<T> {
        let cancelled = Arc::new(AtomicBool::new(false));
        let (pool, flag) = (self.clone(), Arc::clone(&cancelled));
        let task = tokio::spawn(async move {
            let thread = pool.admit().await?;
            blocking(move || {
                let _held = (thread, Running);
                CANCELLED.set(Some(flag));
                work()
            })
            .await
        });
        ColdTask { task, cancelled }
    }

    /// Waits for a thread. Gives up if the store fails and has answered nothing for a whole timeout.
    async fn admit(&self) -> Result<OwnedSemaphorePermit> {
        let client = &self.client;
        if let Some(wait) = client.store.simulated_wait() {
            // After a timeout the work still runs, because it may need only the cache.
            client.within(client.timeout, wait).await.ok();
        }
        let mut thread = Box::pin(Arc::clone(&self.threads).acquire_owned());
        loop {
            let answers = client.counters.answers.load(Ordering::Relaxed);
            if let Ok(thread) = tokio::time::timeout(client.timeout, &mut thread).await {
                return thread.map_err(Error::internal);
            }
            if client.fault.lock().is_failing && client.counters.answers.load(Ordering::Relaxed) == answers {
                return Err(no_answer(client.timeout));
            }
        }
    }
}
