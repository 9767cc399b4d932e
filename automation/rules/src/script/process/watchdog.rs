//! The second thread of a script process. It ends the process if a script cannot be stopped, or the parent is gone.
//!
//! QuickJS asks for the time only every 10,000 steps, and one step can take minutes: `new Array(1e9).join('')`, or the
//! digits of a huge BigInt. The watchdog holds the answers of the batch, so that it can still send them then.

use std::os::unix::net::UnixStream;
use std::time::Duration;
use std::{mem, thread};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, getpid, getppid, kill_process};
use rustix::time::{ClockId, clock_gettime};

use super::wire::{self, End, Reply};
use crate::script::program::Budget;
use crate::script::result::Answer;

const TICK: Duration = Duration::from_millis(10);
/// A batch starts no further call after this many ticks, so that others get the process.
const SLICE_TICKS: u32 = 2;
/// Lets QuickJS stop an ordinary loop first, which keeps the process.
const GRACE: Duration = Duration::from_millis(20);

static BATCH: Mutex<Batch> =
    Mutex::new(Batch { is_running: false, ticks: 0, answers: Vec::new(), step: None });

struct Batch {
    is_running: bool,
    ticks: u32,
    answers: Vec<Answer>,
    step: Option<Step>,
}

struct Step {
    budget: Budget,
    /// At its first tick, so most calls read no clock.
    start: Option<Usage>,
}

#[derive(Clone, Copy)]
struct Usage {
    time: Duration,
    /// Known only on Linux.
    bytes: Option<u64>,
}

/// Calls `body`. If it exceeds `budget`, the process ends.
pub(in crate::script) fn limited<T>(budget: Budget, body: impl FnOnce() -> T) -> T {
    BATCH.lock().step = Some(Step { budget, start: None });
    let result = body();
    BATCH.lock().step = None;
    result
}

/// The thread of [`watch`] must be unparked afterwards.
pub(super) fn begin_batch() {
    let mut batch = BATCH.lock();
    batch.is_running = true;
    batch.ticks = 0;
}

/// Returns whether the batch has time for another call.
pub(super) fn record(answer: Answer) -> bool {
    let mut batch = BATCH.lock();
    batch.answers.push(answer);
    batch.ticks < SLICE_TICKS
}

pub(super) fn end_batch() -> Vec<Answer> {
    let mut batch = BATCH.lock();
    batch.is_running = false;
    mem::take(&mut batch.answers)
}

/// Never returns. It parks between batches, when the main thread notices the end of the parent by reading the socket.
///
/// Linux's parent death signal is no alternative, because it also comes when the parent's starting thread ends.
#[expect(clippy::disallowed_methods, reason = "a script process has no runtime")]
pub(super) fn watch(socket: &UnixStream, parent: Option<Pid>) {
    loop {
        thread::sleep(TICK);
        if getppid() != parent {
            exit();
        }
        let mut batch = BATCH.lock();
        batch.ticks = batch.ticks.saturating_add(1);
        let end = batch.step.as_mut().and_then(|step| step.check(Usage::now()));
        if end.is_some() {
            // The lock keeps the main thread from sending too. If this fails, the parent sees a crash.
            let _ = wire::send(socket, &Reply { answers: mem::take(&mut batch.answers), end });
            exit();
        }
        let is_running = batch.is_running;
        drop(batch);
        if !is_running {
            thread::park();
        }
    }
}

/// Ends the process without its exit handlers, which could wait for the other thread.
pub(super) fn exit() -> ! {
    let _ = kill_process(getpid(), Signal::KILL);
    std::process::abort()
}

impl Step {
    fn check(&mut self, now: Usage) -> Option<End> {
        let start = *self.start.get_or_insert(now);
        if now.time.saturating_sub(start.time) >= self.budget.time + GRACE {
            return Some(End::Time);
        }
        (now.bytes?.saturating_sub(start.bytes?) > self.budget.bytes).then_some(End::Memory)
    }
}

impl Usage {
    /// The time leaves out that of the calling thread.
    fn now() -> Self {
        let time = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
        let time = time(ClockId::ProcessCPUTime).saturating_sub(time(ClockId::ThreadCPUTime));
        Self { time, bytes: resident_bytes() }
    }
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_measured_from_its_first_tick() {
        let usage = |ms, bytes| Usage { time: Duration::from_millis(ms), bytes };
        let mut step = Step { budget: Budget { time: Duration::from_millis(100), bytes: 50 }, start: None };
        for (now, expected) in [
            (usage(5_000, Some(900)), None),
            (usage(5_119, Some(950)), None),
            (usage(5_119, None), None),
            (usage(5_119, Some(951)), Some(End::Memory)),
            (usage(5_120, None), Some(End::Time)),
        ] {
            assert_eq!(step.check(now), expected);
        }
        assert!(cfg!(not(target_os = "linux")) || Usage::now().bytes > Some(0));
    }
}
