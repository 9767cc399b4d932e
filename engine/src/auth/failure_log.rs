//! Counts failed logins, and logs them at a bounded rate.

use std::net::SocketAddr;
use std::sync::Arc;

use model::{Clock as _, Result};
use parking_lot::Mutex;
use routing::SystemClock;

const COUNTER: &str = "tidemark_auth_failures_total";
const LINES_PER_SECOND_MAX: u32 = 20;
const USER_BYTES_LOGGED: usize = 32;

pub(super) struct FailureLog {
    clock: Arc<SystemClock>,
    rate: Mutex<RateLimit>,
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
        Self { clock, rate: Mutex::default() }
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
        let Some(suppressed) = self.log.rate.lock().admit(self.log.clock.now_ns() / 1_000_000_000) else {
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

#[derive(Default)]
struct RateLimit {
    second: i64,
    lines: u32,
    suppressed: u64,
}

impl RateLimit {
    /// If a line may be logged, returns how many were suppressed before it.
    fn admit(&mut self, second: i64) -> Option<u64> {
        if second != self.second {
            (self.second, self.lines) = (second, 0);
        }
        if self.lines == LINES_PER_SECOND_MAX {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_line_reports_suppressed_ones() {
        let mut rate = RateLimit::default();
        assert_eq!((0..50).filter_map(|_| rate.admit(1)).count(), 20);
        assert_eq!([rate.admit(2), rate.admit(2)], [Some(30), Some(0)]);
    }
}
