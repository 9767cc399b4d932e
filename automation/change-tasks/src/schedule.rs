//! When a task runs its query, and how much time lies between two runs.

use std::time::Duration;

use routing::SystemClock;
use tokio::time::timeout;

const NS_PER_MS: i64 = 1_000_000;
/// A failed run is repeated after this time at the latest.
const RETRY_NS: i64 = 60_000 * NS_PER_MS;
/// How often a waiting task checks whether the clock was set.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The times at which runs are due, in nanoseconds.
pub trait Ticks {
    /// The due time of a run that begins at `time_ns`.
    fn at(&self, time_ns: i64) -> i64;

    /// The due time that follows `tick_ns`.
    fn after(&self, tick_ns: i64) -> i64;
}

/// The multiples of an interval, shifted by the id of a task.
#[derive(Clone, Copy, Debug)]
pub struct Period {
    every_ns: i64,
    phase_ns: i64,
}

impl Period {
    /// Tasks with different ids are spread over the interval.
    pub fn new(every_ms: u64, id: i64) -> Self {
        let every_ms = i64::try_from(every_ms).unwrap_or(i64::MAX).clamp(1, i64::MAX / NS_PER_MS);
        Self { every_ns: every_ms * NS_PER_MS, phase_ns: id.rem_euclid(every_ms) * NS_PER_MS }
    }
}

impl Ticks for Period {
    fn at(&self, time_ns: i64) -> i64 {
        time_ns.saturating_sub(time_ns.saturating_sub(self.phase_ns).rem_euclid(self.every_ns))
    }

    fn after(&self, tick_ns: i64) -> i64 {
        tick_ns.saturating_add(self.every_ns)
    }
}

/// The first run is due at once, and the others at the ticks.
#[derive(Debug)]
pub struct Schedule<T> {
    ticks: T,
    last: Option<LastRun>,
}

#[derive(Debug)]
struct LastRun {
    start_ns: i64,
    /// When it was due.
    due_ns: i64,
    /// How long it took, with its wait for a slot. `None` if it has failed and is to be repeated.
    took_ns: Option<i64>,
}

impl<T: Ticks> Schedule<T> {
    /// A schedule without a run so far.
    pub const fn new(ticks: T) -> Self {
        Self { ticks, last: None }
    }

    /// When the next run is due. That is not after `now_ns` if the clock has been set back.
    pub fn next_ns(&self, now_ns: i64) -> i64 {
        let Some(last) = &self.last else { return now_ns };
        let tick_ns = self.ticks.at(last.start_ns);
        if now_ns < tick_ns.min(last.start_ns) {
            return now_ns;
        }
        let retry_ns = if last.took_ns.is_none() { last.start_ns.saturating_add(RETRY_NS) } else { i64::MAX };
        self.ticks.after(tick_ns).min(retry_ns)
    }

    /// Notes a run that began at `start_ns`. Returns the time since the previous one that counts toward an alert's FOR.
    ///
    /// It is measured between the due times, so that five runs a minute apart are exactly five minutes. It leaves out
    /// failed runs, a frozen process and a jump of the clock.
    pub fn note_run(&mut self, start_ns: i64, took_ns: Option<i64>) -> i64 {
        let tick_ns = self.ticks.at(start_ns);
        // The first run and a repeated one lie between two due times.
        let is_regular =
            self.last.as_ref().is_some_and(|last| last.took_ns.is_some() || last.due_ns < tick_ns);
        let due_ns = if is_regular { tick_ns } else { start_ns };
        match self.last.replace(LastRun { start_ns, due_ns, took_ns }) {
            Some(LastRun { due_ns: before_ns, took_ns: Some(busy_ns), .. }) => {
                let every_ns = self.ticks.after(tick_ns).saturating_sub(tick_ns).max(1);
                let missed_ns = busy_ns - busy_ns % every_ns;
                due_ns.saturating_sub(before_ns).min(every_ns.saturating_add(missed_ns)).max(0)
            }
            _ => 0,
        }
    }
}

/// Waits until the clock shows `due_ns`. It returns earlier every few seconds, so that the caller notices a jump.
pub async fn wait_until(clock: &SystemClock, due_ns: i64) {
    let _ = timeout(WAIT_MAX, clock.sleep_until(due_ns)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due_ms(schedule: &Schedule<Period>, now_ms: i64) -> i64 {
        schedule.next_ns(now_ms * NS_PER_MS) / NS_PER_MS
    }

    fn note_run(schedule: &mut Schedule<Period>, start_ms: i64, took_ms: Option<i64>) -> i64 {
        schedule.note_run(start_ms * NS_PER_MS, took_ms.map(|ms| ms * NS_PER_MS)) / NS_PER_MS
    }

    #[test]
    fn alerts_are_spread_over_the_interval() {
        for (alert, next_ms) in [(7_100, 6_100), (900, 5_900)] {
            let mut schedule = Schedule::new(Period::new(1_000, alert));
            assert_eq!(due_ms(&schedule, 5_500), 5_500);
            note_run(&mut schedule, 5_500, Some(1));
            assert_eq!(due_ms(&schedule, 5_501), next_ms);
            assert_eq!(due_ms(&schedule, 2_000), 2_000, "the clock was set back");
        }
    }

    #[test]
    fn a_failed_run_does_not_wait_for_a_long_interval() {
        let mut schedule = Schedule::new(Period::new(3_600_000, 0));
        note_run(&mut schedule, 1_000, None);
        assert_eq!(due_ms(&schedule, 1_001), 61_000);
        note_run(&mut schedule, 61_000, None);
        assert_eq!(due_ms(&schedule, 61_001), 121_000);
        assert_eq!(note_run(&mut schedule, 121_000, Some(5)), 0);
        assert_eq!(due_ms(&schedule, 121_005), 3_600_000);
        assert_eq!(note_run(&mut schedule, 3_600_000, Some(5)), 3_479_000);
    }

    #[test]
    fn only_the_time_between_complete_runs_counts() {
        let mut schedule = Schedule::new(Period::new(1_000, 0));
        assert_eq!(note_run(&mut schedule, 400, Some(5)), 0);
        assert_eq!(note_run(&mut schedule, 1_009, Some(5)), 600);
        assert_eq!(note_run(&mut schedule, 2_001, Some(3_500)), 1_000);
        assert_eq!(note_run(&mut schedule, 5_501, Some(5)), 3_000, "the previous run was slow");
        assert_eq!(note_run(&mut schedule, 90_000, Some(5)), 1_000, "the process was frozen");
        note_run(&mut schedule, 91_000, None);
        assert_eq!(note_run(&mut schedule, 92_000, Some(5)), 0);
        assert_eq!(note_run(&mut schedule, 3_000, Some(5)), 0, "the clock was set back");
    }
}
