//! Decides whether a continuous query runs, and keeps its status.

use std::ops::Range;

use change_tasks::{Schedule, Ticks as _};
use mnode::{ContinuousStatus, MissedRange};
use model::{Code, Error, Result, truncate};

use super::timing::Timing;

/// Beyond this many ranges of missed intervals, the two nearest ones become one.
pub(super) const MISSED_MAX: usize = 8;

/// A reading of the clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub time_ns: i64,
    /// False while the clock is in doubt.
    pub is_trusted: bool,
}

/// What a query does when it is due.
#[derive(Debug)]
pub(super) enum Step {
    /// It computes these times, and calls [`Progress::finish`]. The range can be empty.
    Compute(Range<i64>),
    /// It cannot run.
    Fail(Error),
}

/// The state of one query on the node that runs it.
pub(super) struct Progress {
    timing: Timing,
    schedule: Schedule<Timing>,
    created_ns: i64,
    pub status: ContinuousStatus,
}

impl Progress {
    /// The first run is due at once. It computes only what RESAMPLE covers, whatever was missed before.
    pub const fn new(timing: Timing, created_ns: i64, status: ContinuousStatus) -> Self {
        Self { timing, schedule: Schedule::new(timing), created_ns, status }
    }

    pub fn due_ns(&self, now_ns: i64) -> i64 {
        self.schedule.next_ns(now_ns)
    }

    /// A late run computes all intervals since it was due. After a jump they would include those whose points the new time
    /// hides as expired, so the query starts anew.
    pub fn note_jump(&mut self, now_ns: i64) {
        if self.timing.after(self.due_ns(now_ns)) <= now_ns {
            self.schedule = Schedule::new(self.timing);
        }
    }

    /// `None` unless a run is due.
    pub fn step(&mut self, now: Now) -> Option<Step> {
        let due_ns = self.due_ns(now.time_ns);
        if now.time_ns < due_ns {
            return None;
        }
        // The points of past intervals may have expired, and their results would be overwritten.
        if !now.is_trusted && self.status.trusted_run_ns.is_some_and(|run_ns| now.time_ns < run_ns) {
            self.schedule = Schedule::new(self.timing);
            let error = Error::with(Code::ClockUncertain, "the clock shows a time before the last run");
            return Some(Step::Fail(
                error.hint("correct the clock, or run CONFIRM CLOCK in SQL if it is right"),
            ));
        }
        // Even a failed run is not repeated.
        self.schedule.note_run(now.time_ns, Some(0));
        Some(Step::Compute(self.timing.range(due_ns, now.time_ns)))
    }

    /// Notes a [`Step::Compute`]. `written` is the result of its statement, or `None` if the range is empty.
    pub fn finish(&mut self, now: Now, range: &Range<i64>, written: Option<&Result<u64>>) {
        let status = &mut self.status;
        let ended_ns = self.timing.interval_start(now.time_ns).min(range.end);
        let before_ns = status.settled_ns.replace(ended_ns);
        let before_ns = before_ns.unwrap_or_else(|| self.timing.interval_start(self.created_ns));
        add(&mut status.missed, before_ns..ended_ns);
        let is_computed = matches!(written, Some(Ok(_)));
        // A range goes beyond `ended_ns` only if the clock was set back.
        remove_from(&mut status.missed, if is_computed { range.start.min(ended_ns) } else { ended_ns });
        join_nearest(&mut status.missed);
        if now.is_trusted {
            status.trusted_run_ns = Some(now.time_ns);
        }
        let Some(written) = written else { return };
        (status.last_run_ns, status.points_written) = (Some(now.time_ns), *written.as_ref().unwrap_or(&0));
        match written {
            Ok(_) => status.is_failing = false,
            Err(error) => note_error(status, now.time_ns, error),
        }
    }
}

pub(super) fn note_error(status: &mut ContinuousStatus, time_ns: i64, error: &Error) {
    let text = format!("{}; error[{:#06x}]", gateway_http::describe(error), error.code().number());
    (status.is_failing, status.last_error_ns, status.last_error) =
        (true, Some(time_ns), truncate::message(text));
}

/// No range of `missed` ends after the start of `new`.
fn add(missed: &mut Vec<MissedRange>, new: Range<i64>) {
    match missed.last_mut() {
        _ if new.is_empty() => {}
        Some(last) if last.end_ns >= new.start => last.end_ns = new.end,
        _ => missed.push(MissedRange { start_ns: new.start, end_ns: new.end }),
    }
}

fn remove_from(missed: &mut Vec<MissedRange>, time_ns: i64) {
    missed.retain_mut(|range| {
        range.end_ns = range.end_ns.min(time_ns);
        range.start_ns < range.end_ns
    });
}

fn join_nearest(missed: &mut Vec<MissedRange>) {
    if missed.len() <= MISSED_MAX {
        return;
    }
    let pairs = missed.iter().zip(missed.iter().skip(1)).enumerate();
    let nearest = pairs.min_by_key(|(_, (first, second))| second.start_ns.saturating_sub(first.end_ns));
    let Some((index, _)) = nearest else { return };
    let second = missed.remove(index + 1);
    if let Some(first) = missed.get_mut(index) {
        first.end_ns = second.end_ns;
    }
}
