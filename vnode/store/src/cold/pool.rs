//! Runs reads that may wait for the cold store. They get a bounded number of threads of their own, so that a hanging store
//! leaves the blocking pool to flushes and local queries.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures::FutureExt as _;
use model::{Code, Error, Result};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

use super::client::Client;

pub(super) const THREADS_MAX: usize = 32;
/// As for query threads, because a scan evaluates filters.
const STACK_BYTES: usize = 8 << 20;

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

/// A runtime of which only the blocking threads are used. They start on demand.
#[derive(Debug)]
struct OwnThreads(Option<Runtime>);

impl Drop for OwnThreads {
    fn drop(&mut self) {
        // A plain drop would wait for the threads, which panics in a task.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct ReadPool {
    client: Arc<Client>,
    threads: Arc<Semaphore>,
    /// Empty for a simulated store, because paused time waits only for the threads of its own runtime.
    own: Arc<OwnThreads>,
}

impl ReadPool {
    pub(super) fn new(client: &Arc<Client>) -> Result<Self> {
        let build = || {
            let mut builder = Builder::new_current_thread();
            builder.max_blocking_threads(THREADS_MAX).thread_name("cold-read").thread_stack_size(STACK_BYTES);
            builder.build().map_err(|e| Error::with(Code::Io, "cannot start the read pool").caused_by(e))
        };
        let own = OwnThreads(client.store.simulated_wait().is_none().then(build).transpose()?);
        Ok(Self {
            client: Arc::clone(client),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            own: Arc::new(own),
        })
    }

    pub(super) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> ColdTask<T> {
        let cancelled = Arc::new(AtomicBool::new(false));
        let (pool, flag) = (self.clone(), Arc::clone(&cancelled));
        let task = tokio::spawn(async move {
            let (thread, caller) = (pool.admit().await?, Handle::current());
            let runtime = pool.own.0.as_ref().map_or(&caller, Runtime::handle).clone();
            let running = runtime.spawn_blocking(move || {
                let _held = (thread, Running, caller.enter());
                CANCELLED.set(Some(flag));
                work()
            });
            running.await.map_err(raft::of_join)?
        });
        ColdTask { task, cancelled }
    }

    /// Waits for a thread. Gives up if the store fails and has answered nothing for a whole timeout.
    async fn admit(&self) -> Result<OwnedSemaphorePermit> {
        let client = &self.client;
        if let Some(wait) = client.store.simulated_wait() {
            // After a timeout the work still runs, because it may need only the cache.
            client.until_closed(wait).await.ok();
        }
        let mut thread = Box::pin(Arc::clone(&self.threads).acquire_owned());
        let failed = client.counters.failed_requests.load(Ordering::Relaxed);
        loop {
            let answers = client.counters.answers.load(Ordering::Relaxed);
            if let Ok(thread) = tokio::time::timeout(client.timeout, &mut thread).await {
                return thread.map_err(Error::internal);
            }
            let is_silent = client.counters.answers.load(Ordering::Relaxed) == answers;
            if let Some(error) = client.failure_since(failed).filter(|_| is_silent) {
                return Err(error);
            }
        }
    }
}
