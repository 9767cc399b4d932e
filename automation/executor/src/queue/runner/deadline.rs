//! The timeout of an attempt. It measures how long the attempt makes no progress, so the size of a pack and the load of
//! the executor do not make messages time out.

use std::pin::Pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

/// The timeout passes in this many slices. A slice that ends late, on a starved or frozen executor, still counts as one.
const SLICES: u32 = 8;

/// The messages that have recently ended in all packs of a queue.
pub(in crate::queue) struct Activity {
    slice: Duration,
    /// The current period and the one before it.
    periods: Mutex<[Option<Period>; 2]>,
}

/// At most one slice of time.
#[derive(Clone, Copy)]
struct Period {
    start: Instant,
    /// When the oldest of the messages that ended in it was submitted.
    submitted: Instant,
}

impl Activity {
    pub(in crate::queue) fn new(timeout: Duration) -> Self {
        Self { slice: timeout / SLICES, periods: Mutex::default() }
    }

    fn record(&self, submitted: Instant, now: Instant) {
        let mut periods = self.periods.lock();
        match &mut *periods {
            [Some(current), _] if now < current.start + self.slice => {
                current.submitted = current.submitted.min(submitted)
            }
            [current, previous] => *previous = current.replace(Period { start: now, submitted }),
        }
    }

    /// Whether a message that was submitted no later than `submitted` may have ended in the last slice.
    fn has_older(&self, submitted: Instant, now: Instant) -> bool {
        let is_older = |period: &Period| now < period.start + 2 * self.slice && period.submitted <= submitted;
        self.periods.lock().iter().flatten().any(is_older)
    }
}

pub(super) struct Deadline<'a> {
    activity: &'a Activity,
    timer: Pin<Box<Sleep>>,
    idle_slices: u32,
    /// When the attempt last submitted a message.
    submitted: Instant,
}

impl<'a> Deadline<'a> {
    pub(super) fn new(activity: &'a Activity) -> Self {
        Self { activity, timer: Box::pin(sleep(activity.slice)), idle_slices: 0, submitted: Instant::now() }
    }

    pub(super) fn submitted(&mut self, now: Instant) {
        self.submitted = now;
        self.restart(now);
    }

    /// A message that was submitted at `submitted` has ended.
    pub(super) fn ended(&mut self, submitted: Instant, now: Instant) {
        self.activity.record(submitted, now);
        self.restart(now);
    }

    /// Waits for the timeout. Cancel safe.
    ///
    /// It starts again while a message waits for the server, and when an older message of another pack ends, because
    /// this attempt's messages may be waiting behind that one.
    pub(super) async fn passed(&mut self, is_waiting_for_server: impl Fn() -> bool) {
        while self.idle_slices < SLICES {
            self.timer.as_mut().await;
            let now = Instant::now();
            let restarts_timeout = is_waiting_for_server() || self.activity.has_older(self.submitted, now);
            self.idle_slices = if restarts_timeout { 0 } else { self.idle_slices + 1 };
            self.timer.as_mut().reset(now + self.activity.slice);
        }
    }

    fn restart(&mut self, now: Instant) {
        self.idle_slices = 0;
        self.timer.as_mut().reset(now + self.activity.slice);
    }
}
