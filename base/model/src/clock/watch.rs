//! Notices jumps of the wall clock, and says by which time data may be deleted.
//!
//! A jump pauses deletion by age for a grace period. Only the monotonic time of a running server counts towards it.
//! Across a restart there is no monotonic time, so a downtime looks like a jump and is treated as one.

use std::time::Duration;

use super::CLOCK_TOLERANCE_NS;

const MINUTE_NS: i64 = 60_000_000_000;
/// A shorter downtime is ignored. The record of a server that was killed is up to a minute old.
const DOWNTIME_IGNORED_NS: i64 = 2 * MINUTE_NS;
/// A shorter downtime only delays deletion by its own length. A pause after each maintenance would fill disks.
const DOWNTIME_PAUSING_NS: i64 = 60 * MINUTE_NS;
const PENDING_MAX: usize = 16;

/// Both clocks at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// Nanoseconds since the epoch.
    pub wall_ns: i64,
    /// Nanoseconds since any moment that is fixed for this process.
    pub monotonic_ns: i64,
}

/// What a [`ClockWatch`] must remember across a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockRecord {
    /// The last reading of the wall clock.
    pub wall_ns: i64,
    /// For how long deletion stays paused.
    pub pause_left_ns: i64,
    /// How long ago the current series of jumps began. A series ends after a grace period without a jump.
    pub series_ns: i64,
    /// When it ends; 0 if there is none.
    pub series_left_ns: i64,
    /// Jumps and downtimes of the last grace period, oldest first.
    pub pending: Vec<PendingJump>,
}

/// A jump that does not count towards the age of data yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingJump {
    /// Negative if backwards.
    pub by_ns: i64,
    /// What is left of its grace period.
    pub left_ns: i64,
}

/// Something that an operator should know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockEvent {
    /// The wall clock has moved this much further than real time.
    Jumped {
        /// Negative if backwards.
        by_ns: i64,
    },
    /// The wall clock is far from its last reading before the restart.
    Restarted {
        /// Negative if backwards.
        by_ns: i64,
    },
    /// There is data, but no record of the clock.
    Unrecorded,
    /// The grace period is over.
    Resumed,
}

/// Compares the wall clock with monotonic time. No I/O.
#[derive(Clone, Debug)]
pub struct ClockWatch {
    grace_ns: i64,
    record: ClockRecord,
    monotonic_ns: i64,
    /// Wall minus monotonic time after the last jump. Small steps add up against it.
    offset_ns: i64,
}

impl ClockWatch {
    /// A watch that trusts the reading `now`.
    #[must_use]
    pub fn new(grace: Duration, now: ClockReading) -> Self {
        Self {
            grace_ns: i64::try_from(grace.as_nanos()).unwrap_or(i64::MAX),
            record: ClockRecord { wall_ns: now.wall_ns, ..ClockRecord::default() },
            monotonic_ns: now.monotonic_ns,
            offset_ns: now.wall_ns.saturating_sub(now.monotonic_ns),
        }
    }

    /// Continues from the `record` of an earlier process, as of the last reading. `None` if there is data without one.
    pub fn resume(&mut self, record: Option<ClockRecord>) -> Option<ClockEvent> {
        let Some(record) = record else {
            self.pause();
            return (self.grace_ns > 0).then_some(ClockEvent::Unrecorded);
        };
        let by_ns = self.record.wall_ns.saturating_sub(record.wall_ns);
        self.record = ClockRecord { wall_ns: self.record.wall_ns, ..record };
        // The grace period may have been shortened.
        let grace_ns = self.grace_ns;
        self.change_waits(|left_ns| left_ns.min(grace_ns));
        let pauses = !(-CLOCK_TOLERANCE_NS..=DOWNTIME_PAUSING_NS).contains(&by_ns);
        if pauses || by_ns > DOWNTIME_IGNORED_NS {
            self.add_pending(by_ns);
        }
        pauses.then(|| {
            self.pause();
            ClockEvent::Restarted { by_ns }
        })
    }

    /// Takes in a reading. Readings must come in the order in which they were made.
    pub fn observe(&mut self, now: ClockReading) -> Option<ClockEvent> {
        // First, because the jump may have come at the very end of this time.
        let resumed = self.pass(now.monotonic_ns.saturating_sub(self.monotonic_ns));
        (self.monotonic_ns, self.record.wall_ns) = (now.monotonic_ns, now.wall_ns);
        let offset_ns = now.wall_ns.saturating_sub(now.monotonic_ns);
        let by_ns = offset_ns.saturating_sub(self.offset_ns);
        if by_ns.saturating_abs() <= CLOCK_TOLERANCE_NS {
            return resumed;
        }
        self.offset_ns = offset_ns;
        self.add_pending(by_ns);
        self.pause();
        Some(ClockEvent::Jumped { by_ns })
    }

    /// Counts real time that no reading shows.
    pub fn pass(&mut self, elapsed_ns: i64) -> Option<ClockEvent> {
        let (elapsed_ns, was_paused) = (elapsed_ns.max(0), self.record.pause_left_ns > 0);
        self.record.series_ns = self.record.series_ns.saturating_add(elapsed_ns);
        self.change_waits(|left_ns| left_ns.saturating_sub(elapsed_ns));
        (was_paused && self.record.pause_left_ns == 0).then_some(ClockEvent::Resumed)
    }

    /// Pauses deletion for at least `left_ns`, but for no longer than a grace period. Returns whether that adds time.
    pub fn pause_for(&mut self, left_ns: i64) -> bool {
        let (before_ns, left_ns) = (self.record.pause_left_ns, left_ns.min(self.grace_ns));
        self.record.pause_left_ns = before_ns.max(left_ns);
        left_ns > before_ns
    }

    /// Trusts the last reading. Returns whether that ended a wait.
    pub fn confirm(&mut self) -> bool {
        let was_waiting = self.expiry_now_ns() != Some(self.record.wall_ns);
        self.change_waits(|_| 0);
        was_waiting
    }

    /// The time by which to delete, as of the last reading: the earliest that the clock would show had it not made
    /// the pending jumps. `None` during a pause.
    #[must_use]
    pub fn expiry_now_ns(&self) -> Option<i64> {
        let (mut before_ns, mut earliest_ns) = (self.record.wall_ns, self.record.wall_ns);
        for jump in self.record.pending.iter().rev() {
            before_ns = before_ns.saturating_sub(jump.by_ns);
            earliest_ns = earliest_ns.min(before_ns);
        }
        (self.record.pause_left_ns == 0).then_some(earliest_ns)
    }

    /// The state as of the last reading.
    #[must_use]
    pub const fn record(&self) -> &ClockRecord {
        &self.record
    }

    /// Jumps that keep coming stop renewing the pause, or a server that runs only by day would never delete.
    fn pause(&mut self) {
        if self.record.series_ns < self.grace_ns {
            self.record.pause_left_ns = self.grace_ns;
        }
        self.record.series_left_ns = self.grace_ns;
    }

    fn add_pending(&mut self, by_ns: i64) {
        if self.grace_ns == 0 {
            return;
        }
        let pending = &mut self.record.pending;
        pending.push(PendingJump { by_ns, left_ns: self.grace_ns });
        if pending.len() > PENDING_MAX {
            // Of the two readings before the oldest jumps, the earlier one stands for both.
            let oldest = pending.remove(0);
            if let Some(next) = pending.first_mut() {
                next.by_ns = next.by_ns.saturating_add(oldest.by_ns.max(0));
            }
        }
    }

    fn change_waits(&mut self, change: impl Fn(i64) -> i64) {
        let ClockRecord { pause_left_ns, series_ns, series_left_ns, pending, .. } = &mut self.record;
        let waits = pending.iter_mut().map(|jump| &mut jump.left_ns);
        for left_ns in waits.chain([pause_left_ns, &mut *series_left_ns]) {
            *left_ns = change(*left_ns).max(0);
        }
        pending.retain(|jump| jump.left_ns > 0);
        if *series_left_ns == 0 {
            *series_ns = 0;
        }
    }
}

#[cfg(test)]
mod tests;
