//! One script process, as its parent sees it. All calls block.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{env, io, thread};

use parking_lot::Mutex;
use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::command_line::arguments;
use super::wire::{self, EncodedCall, ProgramId, Reply, Request};
use crate::script::prepared::Call;
use crate::script::program::{Input, Program};

/// All that a child gets of the environment, which may hold secrets.
const VARIABLES: [&str; 4] = ["TZ", "TZDIR", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH"];
/// A child enforces the time limit itself. One that is silent for this long, and for [`PATIENCE_FACTOR`] times the limit,
/// has been stopped or hangs.
const PATIENCE: Duration = Duration::from_mins(1);
const PATIENCE_FACTOR: u32 = 20;

/// Dropping it kills the process.
pub(super) struct Process {
    /// Shared with the thread of [`reap`].
    pub(super) child: Arc<Mutex<Child>>,
    socket: UnixStream,
    /// The programs that the child has. An address is not reused while its weak reference is here.
    pub(super) programs: BTreeMap<ProgramId, Weak<Program>>,
}

impl Process {
    pub(super) fn start() -> io::Result<Self> {
        // The link still works when an upgrade has replaced the file.
        let executable =
            if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { env::current_exe()? };
        let (socket, other_end) = UnixStream::pair()?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.set_write_timeout(Some(PATIENCE))?;
        let child = Command::new(executable)
            .arg0("tidemark-script")
            .args(arguments())
            .env_clear()
            .envs(VARIABLES.into_iter().filter_map(|name| Some((name, env::var_os(name)?))))
            .stdin(OwnedFd::from(other_end))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let (pid, child) = (Pid::from_child(&child), Arc::new(Mutex::new(child)));
        let process = Self { child: Arc::clone(&child), socket, programs: BTreeMap::new() };
        thread::Builder::new().name("script-reaper".to_owned()).spawn(move || reap(pid, &child))?;
        wire::receive::<()>(&process.socket, &mut Vec::new())?;
        Ok(process)
    }

    /// Makes one round trip. After an error, the process must be dropped.
    pub(super) fn exchange(&mut self, calls: &[Call]) -> io::Result<Reply> {
        let mut request = Request { calls: Vec::with_capacity(calls.len()), ..Request::default() };
        let mut timeout = Duration::ZERO;
        for Call { script, input } in calls {
            let (program, id) = (&script.program, Arc::as_ptr(&script.program).addr());
            if let Entry::Vacant(entry) = self.programs.entry(id) {
                entry.insert(Arc::downgrade(program));
                request.added.push((id, Arc::clone(program)));
            }
            timeout = timeout.max(program.timeout());
            let input = input.as_ref().map(|(shape, message)| (*shape, Input::of(message, program)));
            request.calls.push(EncodedCall { program: id, input });
        }
        if !request.added.is_empty() {
            let dropped = self.programs.extract_if(.., |_, program| program.strong_count() == 0);
            request.dropped.extend(dropped.map(|(id, _)| id));
        }
        self.socket.set_read_timeout(Some(PATIENCE + timeout * PATIENCE_FACTOR))?;
        wire::send(&self.socket, &request)?;
        wire::receive(&self.socket, &mut Vec::new())
    }

    pub(super) fn is_alive(&mut self) -> bool {
        matches!(self.child.lock().try_wait(), Ok(None))
    }

    /// Kills it, unless it has ended already, and returns how it has ended.
    pub(super) fn stop(&mut self) -> io::Result<ExitStatus> {
        let mut child = self.child.lock();
        child.kill()?;
        child.wait()
    }
}

/// Returns when the process has ended. One that is killed while idle would otherwise be a zombie until its next use.
fn reap(pid: Pid, child: &Mutex<Child>) {
    // Only `child` takes the status, so it never signals an id that has been reused. An error means that it has taken it.
    let _ = retry_on_intr(|| waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT));
    let _ = child.lock().try_wait();
}

impl Drop for Process {
    fn drop(&mut self) {
        // Otherwise it ends when the socket is closed.
        let _ = self.stop();
    }
}
