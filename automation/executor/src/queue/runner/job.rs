//! One attempt of one message, inside its pack or detached from it.

use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::rules::{Queue, Queued};
use model::{Code, Error, Result};
use rules::{Journal, Outcome, Progress};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout};

use crate::queue::calls::Calls;
use crate::queue::chains::Version;
use crate::queue::monitor::Monitor;
use crate::stop::Stop;

/// The acknowledged and late messages of one queue that may be running.
const DETACHED_MAX: usize = 10_000;
const DETACHED_TIMEOUT: Duration = Duration::from_mins(10);

/// What the messages of one attempt share.
pub(super) struct Environment {
    pub(super) version: Arc<Version>,
    pub(super) queue: Arc<Queue>,
    pub(super) calls: Calls,
    pub(super) monitor: Arc<Monitor>,
    /// It outlasts the attempt.
    pub(super) journal: Arc<Journal>,
    /// Counts the pack's attempts from 1.
    pub(super) number: u32,
}

/// A running message. Its future ends when the message has ended for its pack. Dropping it cancels the message.
pub(super) struct Job<'a> {
    /// Its position in the pack.
    pub(super) index: usize,
    submitted: Instant,
    pub(super) progress: Arc<Progress>,
    /// `None` once it is detached.
    future: Option<BoxFuture<'static, Result<()>>>,
    detached: &'a Detached,
}

/// How a [`Job`] has ended.
pub(super) struct End {
    pub(super) index: usize,
    pub(super) submitted: Instant,
    pub(super) result: Result<()>,
}

impl<'a> Job<'a> {
    pub(super) fn new(
        index: usize,
        mut queued: Result<Queued>,
        environment: &Arc<Environment>,
        detached: &'a Detached,
        now: Instant,
    ) -> Self {
        let begin =
            |queued: &mut Queued| environment.journal.begin(index, environment.number, &mut queued.message);
        let progress = Arc::new(queued.as_mut().map(begin).map(Progress::of).unwrap_or_default());
        let run = run(queued, Arc::clone(environment), Arc::clone(&progress));
        Self { index, submitted: now, progress, future: Some(Box::pin(run)), detached }
    }

    /// Lets the message go on outside its pack, unless too many do. Returns whether it does.
    pub(super) fn detach(&mut self) -> bool {
        let Ok(permit) = Arc::clone(&self.detached.permits).try_acquire_owned() else { return false };
        if let Some(future) = self.future.take() {
            self.detached.spawn(future, permit);
        }
        true
    }
}

impl Future for Job<'_> {
    type Output = End;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<End> {
        let polled = self.future.as_mut().map_or(Poll::Ready(Ok(())), |future| future.poll_unpin(cx));
        let result = match polled {
            Poll::Ready(Err(error)) if self.progress.is_acknowledged() => {
                self.detached.monitor.failed_outside_pack(error);
                Ok(())
            }
            Poll::Ready(result) => result,
            Poll::Pending if self.progress.is_acknowledged() && self.detach() => Ok(()),
            Poll::Pending => return Poll::Pending,
        };
        Poll::Ready(End { index: self.index, submitted: self.submitted, result })
    }
}

async fn run(queued: Result<Queued>, environment: Arc<Environment>, progress: Arc<Progress>) -> Result<()> {
    let (queued, Environment { version, queue, calls, monitor, .. }) = (queued?, &*environment);
    let newer = match version.unknown_node(&queued.route) {
        Some(node) => Box::pin(version.newer_with(node)).await,
        None => None,
    };
    let chains = &newer.as_ref().unwrap_or(version).chains;
    // The panic's own text is left out, because it may hold a secret or a row.
    match AssertUnwindSafe(chains.process(queued, queue, calls, &progress)).catch_unwind().await {
        Ok(Outcome::Success) => Ok(()),
        Ok(Outcome::Unrouted) => {
            monitor.count_unrouted();
            Ok(())
        }
        Ok(Outcome::Failed(failure)) => Err(blame(failure.error, &failure.chain, &failure.node)),
        Err(_) => Err(at_last_node(Error::internal("a rule node panicked"), version, &progress)),
    }
}

/// Adds the node that a message has entered last.
pub(super) fn at_last_node(error: Error, version: &Version, progress: &Progress) -> Error {
    match progress.last_node().and_then(|node| version.chains.node(node)) {
        Some(node) => blame(error, &node.chain_name, &node.name),
        None => error,
    }
}

/// `node` is empty if the failure is that of the whole chain.
fn blame(error: Error, chain: &str, node: &str) -> Error {
    if node.is_empty() {
        return error.about(format_args!("chain={chain:?}"));
    }
    error.about(format_args!("chain={chain:?} node={node:?}"))
}

/// The messages of a queue that run outside their packs. They outlast a restart of its consumer.
pub(in crate::queue) struct Detached {
    workers: Handle,
    monitor: Arc<Monitor>,
    permits: Arc<Semaphore>,
    /// Each message holds a receiver.
    pub(in crate::queue) stop: watch::Sender<Option<Instant>>,
}

impl Detached {
    pub(in crate::queue) fn new(workers: Handle, monitor: Arc<Monitor>) -> Self {
        Self {
            workers,
            monitor,
            permits: Arc::new(Semaphore::new(DETACHED_MAX)),
            stop: watch::Sender::new(None),
        }
    }

    fn spawn(&self, future: BoxFuture<'static, Result<()>>, permit: OwnedSemaphorePermit) {
        let (monitor, stop) = (Arc::clone(&self.monitor), Stop(self.stop.subscribe()));
        self.workers.spawn(async move {
            let cancelled = |why| Err(Error::with(Code::PackTimeout, format_args!("cancelled {why}")));
            let result = tokio::select! {
                biased;
                ended = timeout(DETACHED_TIMEOUT, future) => ended.unwrap_or_else(|_| cancelled("after 10 minutes")),
                () = stop.expired() => cancelled("because the queue has stopped"),
            };
            if let Err(error) = result {
                monitor.failed_outside_pack(error);
            }
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_failure_without_a_node_names_only_its_chain() {
        let error = super::blame(model::Error::internal("failed"), "c", "");
        assert!(error.message().ends_with(r#"chain="c""#), "{error}");
    }
}
