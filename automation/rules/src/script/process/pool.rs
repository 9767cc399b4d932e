//! Shares script processes, and replaces those that end. All calls block.

use std::num::NonZero;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::LazyLock;

use model::{Code, Error, Result};
use parking_lot::{Condvar, Mutex};
use rustix::process::Signal;

use super::command_line::is_served;
use super::handle::Process;
use super::wire::{End, Reply};
use crate::script::prepared::Call;
use crate::script::program::{compiles_too_long, failed};
use crate::script::result::{Answer, Failure};

/// Runs the calls of messages. See [`Pool::run`].
pub(in crate::script) fn run(calls: &[Call]) -> Result<Vec<Answer>> {
    static POOL: LazyLock<Pool> = LazyLock::new(Pool::new);
    POOL.run(calls)
}

/// Like [`run`], for imports and trials. They have their own processes, so that they and the queues do not delay each other.
pub(in crate::script) fn run_apart(calls: &[Call]) -> Result<Vec<Answer>> {
    static POOL: LazyLock<Pool> = LazyLock::new(Pool::new);
    thread_local! {
        // The calls of one test reach the same sandbox.
        static OF_TEST: Pool = Pool::new();
    }
    if cfg!(test) { OF_TEST.with(|pool| pool.run(calls)) } else { POOL.run(calls) }
}

/// Up to one process for each core. A process starts when all others are busy.
pub(super) struct Pool {
    /// The slots that are not in use. The last one is taken first, because it has most likely compiled the script.
    pub(super) free: Mutex<Vec<Option<Process>>>,
    freed: Condvar,
}

impl Pool {
    pub(super) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self { free: Mutex::new((0..cores).map(|_| None).collect()), freed: Condvar::new() }
    }

    /// Returns the answers to the first calls. There is none if the process has crashed with several calls, because any of
    /// them may be the cause. A single call always gets an answer.
    ///
    /// # Errors
    /// [`Code::Io`] if no process can be started now. Any other error is permanent.
    pub(super) fn run(&self, calls: &[Call]) -> Result<Vec<Answer>> {
        if !is_served() {
            return Err(Error::internal("this program has not called rules::serve_if_script_process"));
        }
        let mut free = self.free.lock();
        self.freed.wait_while(&mut free, |free| free.is_empty());
        let mut slot = free.pop().flatten();
        drop(free);
        let answers = run_in(&mut slot, calls);
        self.free.lock().push(slot);
        self.freed.notify_one();
        answers
    }
}

fn run_in(slot: &mut Option<Process>, calls: &[Call]) -> Result<Vec<Answer>> {
    let mut answers = attempt(slot, calls)?;
    if answers.is_empty() && calls.len() == 1 {
        // Something else may have killed the process, so a call is blamed only if it also ends a new one.
        answers = attempt(slot, calls)?;
        if answers.is_empty() {
            let error = failed("its process has crashed").hint("the executor's log has the exit status");
            answers.push(Err(Failure::Fault(error)));
        }
    }
    Ok(answers)
}

/// Returns no answers after a crash.
fn attempt(slot: &mut Option<Process>, calls: &[Call]) -> Result<Vec<Answer>> {
    let mut process = match slot.take_if(Process::is_alive) {
        Some(process) => process,
        None => Process::start().map_err(|error| {
            Error::with(Code::Io, format_args!("cannot start a script process: {error}"))
                .hint("check the limits on processes, open files and memory")
        })?,
    };
    *slot = None;
    let Reply { mut answers, end } = match process.exchange(calls) {
        Ok(reply) => reply,
        Err(error) => {
            let status = process.stop();
            if status.as_ref().is_ok_and(|status| was_asked_to_end(*status)) {
                return attempt(slot, calls);
            }
            let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
            tracing::warn!(%error, %status, "a script process has ended unexpectedly");
            return Ok(Vec::new());
        }
    };
    let fault = match (end, calls.get(answers.len())) {
        (Some(End::Time), Some(Call { input: None, .. })) => Some(compiles_too_long()),
        (Some(End::Time), Some(call)) => Some(call.script.program.out_of_time()),
        (Some(End::Memory), Some(call)) => Some(call.script.program.out_of_memory()),
        _ => None,
    };
    answers.extend(fault.map(|fault| Err(Failure::Fault(fault))));
    *slot = end.is_none().then_some(process);
    Ok(answers)
}

/// Terminals and service managers send these signals to all processes of a server, so no script is their cause.
fn was_asked_to_end(status: ExitStatus) -> bool {
    [Signal::TERM, Signal::INT, Signal::HUP].iter().any(|signal| status.signal() == Some(signal.as_raw()))
}
