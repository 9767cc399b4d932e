//! Waits for the conditions that the demos check.

use std::time::{Duration, Instant};

use model::{Code, Error, Result};

/// Nothing in the demo takes this long unless it fails.
pub(crate) const PATIENCE: Duration = Duration::from_secs(25);
pub(crate) const LOOK_AGAIN: Duration = Duration::from_millis(50);

pub(crate) fn wrong(what: String) -> Error {
    Error::text(Code::Internal, what)
}

#[expect(clippy::disallowed_methods, reason = "the demo measures what a user would see")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Polls `done` until it is true. Returns false after a timeout.
pub(crate) async fn wait_for<F: Future<Output = Result<bool>>>(done: impl Fn() -> F) -> Result<bool> {
    let started = now();
    while started.elapsed() < PATIENCE {
        if done().await? {
            return Ok(true);
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    Ok(false)
}
