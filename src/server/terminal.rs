//! Tells the SIGHUP of a closed terminal, which stops the process, from one that only asks for a reload.

use std::io;
use std::time::Duration;

use model::{Error, Result};
use rustix::process::{self, Pid, getpgrp, getpid, kill_process};
use rustix::termios::tcgetpgrp;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How soon a move to the background is noticed. A closed terminal no longer says who was in the foreground.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most time between the closing of a terminal and its SIGHUP. Either can come first.
const CLOSE_DELAY: Duration = Duration::from_millis(500);

/// Sends this process SIGTERM if its terminal closes while it is in the foreground. Dropping the set ends the watch.
pub(super) fn stop_when_closed() -> Result<JoinSet<()>> {
    let hangups = signal(SignalKind::hangup()).map_err(Error::internal)?;
    let mut task = JoinSet::new();
    task.spawn(watch(hangups));
    Ok(task)
}

/// A process in the background may outlive its terminal on purpose, and a later reload must not stop it.
async fn watch(mut hangups: Signal) {
    let (mut was_in_foreground, mut has_hangup) = (false, false);
    while let Some(foreground) = foreground_group() {
        was_in_foreground = foreground == getpgrp();
        has_hangup = timeout(CHECK_INTERVAL, hangups.recv()).await.is_ok();
        if has_hangup {
            sleep(CLOSE_DELAY).await;
        }
    }
    if was_in_foreground
        && (has_hangup || timeout(CLOSE_DELAY, hangups.recv()).await.is_ok())
        && let Err(error) = kill_process(getpid(), process::Signal::TERM)
    {
        tracing::warn!(%error, "cannot stop after the terminal has closed");
    }
}

/// `None` unless the output goes to an open controlling terminal, which `nohup`, `setsid` and systemd rule out.
fn foreground_group() -> Option<Pid> {
    tcgetpgrp(io::stdout()).or_else(|_| tcgetpgrp(io::stderr())).ok()
}
