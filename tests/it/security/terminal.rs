//! SIGHUP stops a server only if its terminal has closed.

use std::process::{Child, Command};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use crate::support::{Log, ReservedPort, send_signal, tidemark_path, wait_for};

/// Dropping it kills the process.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
async fn a_server_in_the_foreground_outlives_a_reload_but_not_its_terminal() {
    let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
    grantpt(&terminal).unwrap();
    unlockpt(&terminal).unwrap();
    let name = ptsname(&terminal, Vec::new()).unwrap();
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let other_end = || rustix::fs::open(name.as_c_str(), flags, Mode::empty()).unwrap();
    let (dir, port, log) = (tempfile::tempdir().unwrap(), ReservedPort::new(), Log::new());
    // `setsid` makes its stdin the controlling terminal, and becomes the server.
    let mut command = Command::new("setsid");
    command.arg("--ctty").arg(tidemark_path());
    command.args(["serve", "--http", "off", "--grpc", &port.address.to_string()]);
    command.arg("--data-dir").arg(dir.path().join("data"));
    command.stdin(other_end()).stdout(other_end()).stderr(log.stderr());
    let mut server = Process(command.spawn().unwrap());
    wait_for("the server is ready", || async { log.text().contains("ready grpc=") }).await;

    send_signal(Pid::from_child(&server.0), Signal::HUP);
    wait_for("the server reloads", || async { log.text().contains("reloaded the certificates") }).await;
    // Longer than the server waits for its terminal to close.
    tokio::time::sleep(Duration::from_millis(700)).await;
    assert!(!log.text().contains("stopping"), "{}", log.text());

    drop(terminal);
    wait_for("the server stops", || std::future::ready(server.0.try_wait().unwrap().is_some())).await;
    assert!(server.0.wait().unwrap().success(), "{}", log.text());
}
