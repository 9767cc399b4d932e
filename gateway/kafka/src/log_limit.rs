//! Limits the warnings that clients can cause.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(10);

/// When one kind of warning was last logged.
pub(crate) struct LogLimit(Mutex<Option<Instant>>);

impl LogLimit {
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// True at most once in ten seconds.
    pub fn allows(&self, now: Instant) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| now >= last + INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_warnings_do_not_delay_the_next() {
        let (limit, start) = (LogLimit::new(), Instant::now());
        let allowed = [0, 1, 9, 10, 11].map(|seconds| limit.allows(start + Duration::from_secs(seconds)));
        assert_eq!(allowed, [true, false, false, true, false]);
    }
}
