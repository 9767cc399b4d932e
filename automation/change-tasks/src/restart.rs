//! When a task that has failed starts again.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::{Backoff, Error, Result};
use tokio::time::{Instant, timeout_at};

use crate::supervisor::Signal;

/// The backoff between the attempts of one task.
#[derive(Debug)]
pub struct Restart {
    backoff: Backoff,
    stable_after: Duration,
    /// When the present attempt began, or the next may begin.
    start: Instant,
}

impl Restart {
    /// An attempt that lasts for `stable_after` resets `backoff`.
    pub fn new(backoff: Backoff, stable_after: Duration) -> Self {
        Self { backoff, stable_after, start: Instant::now() }
    }

    /// When the next attempt may begin.
    pub const fn due(&self) -> Instant {
        self.start
    }

    /// An attempt begins.
    pub fn note_start(&mut self) {
        self.start = Instant::now();
    }

    /// The attempt has failed.
    pub fn note_failure(&mut self) {
        if self.start.elapsed() >= self.stable_after {
            self.backoff.reset();
        }
        self.start = Instant::now() + self.backoff.next_pause();
    }

    /// Runs `attempt` when it is due, and returns its error. `None` if it succeeds, or the task is stopped before it begins.
    pub async fn attempt(&mut self, signal: &Signal, attempt: BoxFuture<'_, Result<()>>) -> Option<Error> {
        if timeout_at(self.start, signal.stopped()).await.is_ok() {
            return None;
        }
        self.note_start();
        let result = AssertUnwindSafe(attempt).catch_unwind().await;
        let error = result.unwrap_or_else(|_| Err(Error::internal("the task panicked"))).err()?;
        self.note_failure();
        Some(error)
    }
}
