//! Counts failed logins, and logs them at a bounded rate.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::{Clock as _, LogLimit, Result};
use routing::SystemClock;

const COUNTER: &str = "tidemark_auth_failures_total";
const LINES_PER_SECOND_MAX: usize = 20;
const USER_BYTES_LOGGED: usize = 32;

pub(super) struct FailureLog {
    clock: Arc<SystemClock>,
    rate: LogLimit<i64>,
}

/// A login in progress. Dropping it counts as a failure, so that a client cannot hide guesses by disconnecting.
pub(super) struct Login<'a> {
    log: &'a FailureLog,
    user: &'a str,
    peer: Option<SocketAddr>,
    is_finished: bool,
}

impl FailureLog {
    pub fn new(clock: Arc<SystemClock>) -> Self {
        metrics::counter!(COUNTER).increment(0);
        Self { clock, rate: LogLimit::new(LINES_PER_SECOND_MAX, Duration::from_secs(1)) }
    }

    pub fn begin<'a>(&'a self, user: &'a str, peer: Option<SocketAddr>) -> Login<'a> {
        Login { log: self, user, peer, is_finished: false }
    }
}

impl Login<'_> {
    pub fn finish<T>(mut self, result: Result<T>) -> Result<T> {
        self.is_finished = true;
        result.inspect_err(|error| self.record(error.message()))
    }

    fn record(&self, cause: &str) {
        metrics::counter!(COUNTER).increment(1);
        let Some(suppressed) = self.log.rate.admit(self.log.clock.now_ns()) else {
            return;
        };
        let (user, _) = self.user.split_at(self.user.floor_char_boundary(USER_BYTES_LOGGED));
        let peer = self.peer.map(tracing::field::display);
        // `Debug` escapes quotes and control characters.
        tracing::warn!(peer, ?user, cause, suppressed, "login failed");
    }
}

impl Drop for Login<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.record("the client disconnected");
        }
    }
}
