//! What ends a statement early: a CancelRequest, `statement_timeout`, or a client that has left.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use model::{Code, Error};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::failure::{Failure, Handled};
use super::socket::Socket;
use crate::errors::{PgError, PgResult};

/// A shorter statement runs to its end even if its client has closed the socket, and costs no extra read.
const WATCH_AFTER: Duration = Duration::from_secs(1);

/// The interrupts of a connection's current statement.
pub(super) struct Interrupts {
    cancel: Arc<Notify>,
    started: Instant,
    timeout: Option<Duration>,
}

impl Interrupts {
    pub fn new(cancel: Arc<Notify>) -> Self {
        Self { cancel, started: Instant::now(), timeout: None }
    }

    /// Starts the time of a statement.
    pub fn start(&mut self, timeout: Option<Duration>) {
        (self.started, self.timeout) = (Instant::now(), timeout);
    }

    /// Forgets a CancelRequest that arrived too late for its statement.
    pub fn clear(&self) {
        self.cancel.notified().now_or_never();
    }

    /// Fails if the statement is cancelled or has timed out.
    pub fn check(&self) -> PgResult<()> {
        if self.cancel.notified().now_or_never().is_some() {
            return Err(cancelled());
        }
        match self.timeout {
            Some(timeout) if self.started.elapsed() >= timeout => Err(timed_out()),
            _ => Ok(()),
        }
    }

    /// Waits until the statement is cancelled or times out.
    pub async fn fired(&self) -> PgError {
        let deadline = async {
            match self.timeout.and_then(|timeout| self.started.checked_add(timeout)) {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.cancel.notified() => cancelled(),
            () = deadline => timed_out(),
        }
    }

    /// Awaits `work`, or drops it if the statement is interrupted or the client leaves.
    pub async fn guard<T>(&self, socket: &mut Socket, work: impl Future<Output = PgResult<T>>) -> Handled<T> {
        self.check()?;
        tokio::select! {
            biased;
            done = work => Ok(done?),
            failure = self.watch(socket) => Err(failure),
        }
    }

    async fn watch(&self, socket: &mut Socket) -> Failure {
        let left = async {
            sleep_until(self.started + WATCH_AFTER).await;
            socket.closed().await;
        };
        tokio::select! {
            biased;
            error = self.fired() => Failure::Error(error),
            () = left => Failure::Closed,
        }
    }
}

// Some drivers tell the two apart by PostgreSQL's wording.
fn cancelled() -> PgError {
    let error = Error::text(Code::Terminated, "canceling statement due to user request");
    error.hint("a statement that writes may have taken effect").into()
}

fn timed_out() -> PgError {
    let error = Error::text(Code::Terminated, "canceling statement due to statement timeout");
    error.hint("raise statement_timeout; a statement that writes may have taken effect").into()
}
