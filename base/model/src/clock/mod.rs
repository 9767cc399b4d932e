//! The seam through which drivers learn the time, and the rules for a clock that may be wrong. Deciding code is given
//! `now` and never holds a clock.

mod history;
mod status;
mod watch;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

pub use history::{ClockError, ClockHistory, ClockJump};
pub use status::{ClockAgreement, ClockStatus};
pub use watch::{ClockEvent, ClockReading, ClockRecord, ClockWatch, PendingJump};

/// Two clocks, or two readings of one, that differ by more than this cannot both be right.
pub const CLOCK_TOLERANCE_NS: i64 = 10_000_000_000;
/// The default for how long nothing is deleted by age after a jump of the clock.
pub const CLOCK_GRACE: Duration = Duration::from_hours(24);

/// Wall clock. The server's own reads the system's; tests move a [`ManualClock`].
pub trait Clock: Send + Sync + fmt::Debug {
    /// Nanoseconds since 1970-01-01T00:00:00Z.
    fn now_ns(&self) -> i64;

    /// The time by which to delete data for its age, or `None` while the clock is in doubt. It may be earlier than
    /// [`now_ns`](Self::now_ns), which nothing may be deleted by: a jump can come between two calls. Takes a lock.
    fn expiry_now_ns(&self) -> Option<i64> {
        Some(self.now_ns())
    }

    /// The time by which queries hide rows past KEEP. While the nodes may disagree, it is the earliest of their times,
    /// so that a clock that is ahead hides no current rows. Takes a lock.
    fn hiding_now_ns(&self) -> i64 {
        self.now_ns()
    }

    /// The past jumps of [`now_ns`](Self::now_ns). No log shows a jump forwards. Takes a lock.
    fn history(&self) -> ClockHistory {
        ClockHistory::default()
    }
}

/// Whether `time_ns` is later than `other_ns` by more than the [tolerance](CLOCK_TOLERANCE_NS).
#[must_use]
pub const fn is_far_ahead(time_ns: i64, other_ns: i64) -> bool {
    time_ns.saturating_sub(other_ns) > CLOCK_TOLERANCE_NS
}

/// The time of a log record that follows one of `previous_ns`. It falls only if the clock was set back, so that one
/// wrong reading is not passed on to all later records.
#[must_use]
pub fn next_record_time(previous_ns: i64, now_ns: i64) -> i64 {
    if is_far_ahead(previous_ns, now_ns) { now_ns } else { previous_ns.max(now_ns) }
}

/// A clock that stands still until it is moved.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ns: AtomicI64,
    is_expiry_paused: AtomicBool,
}

impl ManualClock {
    /// Standing at `now_ns`.
    #[must_use]
    pub const fn at(now_ns: i64) -> Self {
        Self { now_ns: AtomicI64::new(now_ns), is_expiry_paused: AtomicBool::new(false) }
    }

    /// Moves it; negative moves it back, as operators do.
    pub fn advance_ns(&self, by: i64) {
        self.now_ns.fetch_add(by, Ordering::SeqCst);
    }

    /// Sets whether it is in doubt, as the server's clock is after a jump.
    pub fn pause_expiry(&self, is_paused: bool) {
        self.is_expiry_paused.store(is_paused, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now_ns(&self) -> i64 {
        self.now_ns.load(Ordering::SeqCst)
    }

    fn expiry_now_ns(&self) -> Option<i64> {
        let now_ns = self.now_ns();
        (!self.is_expiry_paused.load(Ordering::SeqCst)).then_some(now_ns)
    }
}
