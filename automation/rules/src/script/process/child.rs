//! The main loop of a script process. Its standard input is a socket to the parent.

use std::collections::BTreeMap;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::{io, thread};

use model::Error;
use rustix::process::{Resource, Rlimit, getppid, setrlimit};

use super::watchdog;
use super::wire::{self, EncodedCall, End, ProgramId, Reply, Request};
use crate::script::program::Program;
use crate::script::result::{Answer, Failure, Returned};
use crate::script::sandbox::Sandbox;
use crate::script::{cache, heap};

/// In tests, a message with this data kills the process.
pub(super) const FATAL_DATA: &str = "fatal";

pub(super) fn serve() -> io::Result<()> {
    configure();
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // The parent sends nothing before the first frame. So if this is not its id any more, no script will run.
    let (parent, shared) = (getppid(), socket.try_clone()?);
    let watcher =
        thread::Builder::new().name("watchdog".to_owned()).spawn(move || watchdog::watch(&shared, parent))?;
    wire::send(&socket, &())?;
    let mut programs = BTreeMap::new();
    loop {
        let mut frame = Vec::new();
        let Request { dropped, added, calls } = wire::receive(&socket, &mut frame)?;
        for id in dropped {
            programs.remove(&id);
        }
        programs.extend(added);
        watchdog::begin_batch();
        watcher.thread().unpark();
        for call in &calls {
            let answer = run(call, &programs);
            // The parent decides whether the script must rest now.
            let is_fault = matches!(answer, Err(Failure::Fault(_)));
            let has_time = watchdog::record(answer);
            if is_fault || !has_time {
                break;
            }
        }
        let reply = Reply { answers: watchdog::end_batch(), end: heap::has_leaked().then_some(End::Leak) };
        wire::send(&socket, &reply)?;
    }
}

/// Scripts also run if the system refuses one of these.
fn configure() {
    let _ = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
    #[cfg(target_os = "linux")]
    {
        // It would be called `exe`.
        let _ = rustix::thread::set_name(c"tidemark-script");
        // If the machine runs out of memory, the kernel kills this process before the server.
        let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    }
}

fn run(call: &EncodedCall<'_>, programs: &BTreeMap<ProgramId, Arc<Program>>) -> Answer {
    let Some(program) = programs.get(&call.program) else {
        return Err(Failure::Exception(Error::internal("the script process does not have the script")));
    };
    let Some((shape, input)) = &call.input else {
        return Sandbox::new(program).map(|_| Returned::Nothing).map_err(Failure::Exception);
    };
    if cfg!(test) && input.data == FATAL_DATA {
        watchdog::exit();
    }
    cache::with_sandbox(program, |sandbox| sandbox.call(program, *shape, input))
        .map_err(Failure::Exception)?
}
