//! The events that end a command: Ctrl-C, SIGTERM and a closed stdout.

use std::io;
use std::os::fd::AsFd as _;

use futures::FutureExt as _;
use model::{Error, Result};
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Ctrl-C and SIGTERM.
#[derive(Debug)]
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the handlers. From then on, neither signal terminates the process.
    pub fn new() -> Result<Self> {
        let open = |kind| {
            signal(kind).map_err(|e| Error::internal("cannot install the signal handlers").caused_by(e))
        };
        Ok(Self { interrupt: open(SignalKind::interrupt())?, terminate: open(SignalKind::terminate())? })
    }

    /// Waits for either signal.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Whether a signal is pending. Consumes it.
    pub fn have_come(&mut self) -> bool {
        self.next().now_or_never().is_some()
    }

    /// Discards pending Ctrl-Cs, so that a late one does not cancel the next statement.
    pub fn forget_interrupts(&mut self) {
        while self.interrupt.recv().now_or_never().flatten().is_some() {}
    }
}

/// Returns when stdout is a pipe that has lost its reader, as after `| head`. Never returns for a file or a terminal.
pub async fn stdout_abandoned() {
    // Unchecked: a check would make the pipe, which is also our stdout, non-blocking. Nothing is written to this end.
    let watched = io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked);
    if let Ok(stdout) = watched
        && stdout.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}
