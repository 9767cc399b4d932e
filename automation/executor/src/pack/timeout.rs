//! The pack timeout. It measures how long an attempt makes no progress, so a slow sink does not lose the end of a pack.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::Results;

/// Progress is looked for this often within the timeout, so that a result need not touch a timer.
const SLICES: u32 = 8;

pub(super) struct Timeout {
    slice: Duration,
    timer: Pin<Box<Sleep>>,
    idle_slices: u32,
    has_progressed: bool,
}

impl Timeout {
    pub(super) fn new(timeout: Duration) -> Self {
        let slice = timeout / SLICES;
        Self { slice, timer: Box::pin(sleep(slice)), idle_slices: 0, has_progressed: false }
    }

    /// A call has ended.
    pub(super) const fn restart(&mut self) {
        self.has_progressed = true;
    }

    /// Waits until the running `calls` have made no progress for the whole timeout. Cancel safe.
    pub(super) async fn passed(&mut self, calls: &Calls) {
        while self.idle_slices < SLICES {
            self.timer.as_mut().await;
            let progressed = calls.values().filter(|(_, results)| results.take_progress()).count();
            let restarts_timeout = std::mem::take(&mut self.has_progressed)
                || progressed > 0
                || calls.values().all(|(_, results)| results.is_queued());
            self.idle_slices = if restarts_timeout { 0 } else { self.idle_slices + 1 };
            self.timer.as_mut().reset(Instant::now() + self.slice);
        }
    }
}

/// The positions and the results of each running call, by its first position.
pub(super) type Calls = std::collections::BTreeMap<usize, (Vec<usize>, Results)>;
