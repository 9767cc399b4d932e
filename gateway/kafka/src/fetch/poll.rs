//! Decides when a fetch is answered, and how its partitions share the response.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::cursor::Cursor;

/// How long a read can delay a response. A slower one, such as that of a vgroup without a leader, serves a later fetch.
const READ_PATIENCE: Duration = Duration::from_millis(500);
/// Errors are not sent sooner, because some clients fetch again at once.
const ERROR_DELAY: Duration = Duration::from_millis(100);
/// Also bounds the time for which a waiting fetch holds messages.
const WAIT_MAX_MS: i32 = 30_000;

/// A partition that a connection fetches.
#[derive(Default)]
pub(super) struct Partition {
    pub cursor: Cursor,
    /// The number of the last fetch that asked for it.
    pub asked_turn: u64,
    /// The number of the last fetch in which it had its turn.
    pub served_turn: u64,
    /// Whether its vgroup took writes at the last fetch.
    pub was_writable: bool,
    /// Its bytes in the response.
    pub share: usize,
    /// Whether that is its turn, and not just what other partitions have left over.
    pub has_turn: bool,
}

/// The conditions for answering a fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct LongPoll {
    pub started: Instant,
    pub wait: Duration,
    pub min_bytes: usize,
    /// Whether a partition was refused before it got a cursor.
    pub has_error: bool,
}

impl LongPoll {
    /// Reads until the partitions have `min_bytes` of messages, one of them is full or has failed, or the wait is over.
    /// Hidden rows do not end the wait, or a selective topic would make its clients spin.
    pub async fn run(self, partitions: &mut [&mut Partition]) {
        let deadline = self.started + self.wait;
        let (mut timer, mut is_first) = (pin!(sleep_until(deadline)), true);
        poll_fn(|cx| {
            let now = Instant::now();
            let may_read = std::mem::take(&mut is_first) || now < deadline;
            for partition in partitions.iter_mut() {
                partition.cursor.poll(cx, may_read, now);
            }
            let due = self.due(partitions);
            if due <= now {
                return Poll::Ready(());
            }
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            timer.as_mut().poll(cx)
        })
        .await;
    }

    /// When to answer if nothing changes.
    fn due(&self, partitions: &[&mut Partition]) -> Instant {
        let cursors = || partitions.iter().map(|partition| &partition.cursor);
        let available: usize = cursors().map(Cursor::available).sum();
        let has_messages = cursors().any(Cursor::has_messages);
        let wait = if available >= self.min_bytes || cursors().any(Cursor::is_full) {
            Duration::ZERO
        } else if self.has_error || cursors().any(|cursor| cursor.error().is_some()) {
            self.wait.min(ERROR_DELAY)
        } else if cursors().any(Cursor::has_backdated_marker) {
            // kafka-go continues after the end of a batch only if the response comes before the wait is over.
            self.wait / 2
        } else {
            self.wait
        };
        // Even a fetch that does not wait gets what is in the log, and the high watermark of each partition.
        let awaited = cursors().filter(|cursor| !has_messages || cursor.bounds().is_none());
        let reads = awaited.filter_map(Cursor::reading_since).map(|started| started + READ_PATIENCE);
        reads.fold(self.started + wait, Instant::max)
    }
}

/// `max_wait_ms`, made up to a sixteenth longer so that the waits of idle consumers end together. The server then wakes
/// once for many of them.
pub(super) fn aligned_wait(max_wait_ms: i32, now_ns: i64) -> Duration {
    let wait_ns = i64::from(max_wait_ms.clamp(0, WAIT_MAX_MS)) * 1_000_000;
    let step_ns = (wait_ns / 16).clamp(1, 50_000_000);
    let extra_ns = (step_ns - now_ns.saturating_add(wait_ns).rem_euclid(step_ns)) % step_ns;
    Duration::from_nanos((wait_ns + extra_ns).unsigned_abs())
}

/// Divides `budget` bytes, beginning with the partition that has gone without for longest. The first gets at least one
/// message whatever the limits, so each has its turn even with messages that exceed them. Returns the sum of the shares.
pub(super) fn divide(partitions: &mut [&mut Partition], budget: usize) -> usize {
    partitions.sort_by_key(|partition| (!partition.cursor.has_messages(), partition.served_turn));
    let mut total = 0;
    for partition in partitions {
        let (least, demand) = (partition.cursor.least_size(), partition.cursor.demand());
        let share = demand.min(budget.saturating_sub(total));
        partition.has_turn = total == 0 || share == demand;
        partition.share = match (share >= least, total) {
            (true, _) => share,
            (false, 0) => least,
            (false, _) => 0,
        };
        total += partition.share;
    }
    total
}
