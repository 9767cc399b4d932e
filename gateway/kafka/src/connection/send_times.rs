//! Estimates when a client sent its requests. They can wait in the buffers of both sockets, while its timeout runs.
//!
//! All that was sent before some moment has been read once the server has since waited for input long enough, or has read more
//! than sockets hold. So the bytes behind that point were sent after that moment.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// In this much waiting, a client's buffered bytes arrive.
const QUIET: Duration = Duration::from_millis(250);
/// More than the buffers of two sockets hold.
const BUFFERED_BYTES_MAX: u64 = 16 << 20;
/// A wait of this length may also have been a pause of the server.
const PAUSE_MIN: Duration = Duration::from_secs(5);

pub(super) struct SendTimes {
    read_bytes: u64,
    /// The bytes from each position on were sent after its time. Ascending.
    marks: VecDeque<(u64, Instant)>,
    /// The last mark that a request has passed.
    sent_after: Instant,
    /// The time and position at which the last mark was added, and the wait since.
    marked: (Instant, u64),
    waited: Duration,
    /// The end of the last wait of [`PAUSE_MIN`].
    resumed_at: Option<Instant>,
}

impl SendTimes {
    pub fn new(now: Instant) -> Self {
        Self {
            read_bytes: 0,
            marks: VecDeque::new(),
            sent_after: now,
            marked: (now, 0),
            waited: Duration::ZERO,
            resumed_at: None,
        }
    }

    /// Notes a wait for input, before the bytes that end it.
    pub fn add_wait(&mut self, wait: Duration, now: Instant) {
        let (marked_at, marked_bytes) = self.marked;
        self.waited += wait;
        if wait >= PAUSE_MIN {
            self.resumed_at = Some(now);
        }
        if self.waited >= QUIET || self.read_bytes - marked_bytes >= BUFFERED_BYTES_MAX {
            if self.marks.back().is_some_and(|(position, _)| *position == self.read_bytes) {
                self.marks.pop_back();
            }
            self.marks.push_back((self.read_bytes, if wait >= QUIET { now } else { marked_at }));
            (self.marked, self.waited) = ((now, self.read_bytes), Duration::ZERO);
        }
    }

    pub const fn add_bytes(&mut self, bytes: usize) {
        self.read_bytes += bytes as u64;
    }

    /// Goes on to the request that ends at this position.
    pub fn advance(&mut self, end: u64) {
        while let Some((_, time)) = self.marks.front().copied().filter(|(position, _)| *position < end) {
            self.sent_after = time;
            self.marks.pop_front();
        }
    }

    /// The earliest time at which the client can have sent the end of that request.
    pub const fn sent_after(&self) -> Instant {
        self.sent_after
    }

    /// Whether that request may be older than `age`.
    pub fn may_be_older(&self, age: Duration, now: Instant) -> bool {
        now > self.sent_after + age || self.resumed_at.is_some_and(|resumed_at| now < resumed_at + age)
    }
}

/// Times a wait for input, also one that is cancelled.
pub(super) struct Wait<'a> {
    times: &'a mut SendTimes,
    started: Instant,
}

impl<'a> Wait<'a> {
    pub fn start(times: &'a mut SendTimes) -> Self {
        Self { times, started: Instant::now() }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        self.times.add_wait(now - self.started, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The age of the last of 1,000 requests. For each, the server waits, reads it and works.
    fn last_age(wait_ms: u64, bytes: usize, work_ms: u64) -> Duration {
        let mut now = Instant::now();
        let mut times = SendTimes::new(now);
        for count in 1..=1_000 {
            now += Duration::from_millis(work_ms + wait_ms);
            times.add_wait(Duration::from_millis(wait_ms), now);
            times.add_bytes(bytes);
            times.advance(count * bytes as u64);
        }
        now - times.sent_after()
    }

    #[test]
    fn requests_grow_old_only_in_a_backlog_that_sockets_can_hold() {
        assert_eq!(last_age(0, 1_000, 100), Duration::from_secs(100));
        assert_eq!(last_age(1_000, 1_000, 100), Duration::ZERO);
        assert!(last_age(10, 1_000, 10) <= Duration::from_secs(1));
        assert!(last_age(0, 1 << 20, 100) <= Duration::from_secs(4));
    }

    #[test]
    fn a_request_that_is_read_ahead_keeps_its_time() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut times = SendTimes::new(start);
        for count in 1..=3 {
            times.add_wait(second, start + second * count);
            times.add_bytes(10);
        }
        let sent = [10, 20, 30].map(|end| {
            times.advance(end);
            (times.sent_after() - start).as_secs()
        });
        assert_eq!(sent, [1, 2, 3]);
    }
}
