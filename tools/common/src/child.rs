//! Child processes for the demo and the benchmarks. A server in its own process can be killed, and its CPU time and
//! memory can be measured separately.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use model::{Code, Error, Result};
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpSocket;

use crate::report::io_error;

/// How long a server may take to its ready line.
const START: Duration = Duration::from_secs(20);
/// Clock ticks of `/proc/PID/stat` in a second: USER_HZ, 100 on every architecture that Rust's tier-1 Linux targets have.
const TICKS_PER_SECOND: f64 = 100.0;

/// A command that runs this executable.
pub fn tidemark() -> Result<Command> {
    std::env::current_exe().map(Command::new).map_err(|e| io_error("cannot find the tidemark executable", e))
}

/// A process that is killed when dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts `command`.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        command.spawn().map(Self).map_err(|e| io_error("cannot start a process", e))
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) -> Result<()> {
        self.0.kill().map_err(|e| io_error("cannot kill a process", e))?;
        self.0.wait().map(|_| ()).map_err(|e| io_error("cannot wait for a process", e))
    }

    /// Sends SIGTERM, without waiting for the exit.
    pub fn terminate(&mut self) {
        // Once the exit has been seen, the id may belong to another process.
        if !self.has_exited() {
            let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        }
    }

    /// Whether the process has exited.
    pub fn has_exited(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }

    /// Calls `line` for each line that the process prints, on a thread of its own.
    pub fn each_line(&mut self, mut line: impl FnMut(String) + Send + 'static) -> Result<()> {
        let stdout = self.0.stdout.take().ok_or_else(|| Error::internal("child process has no stdout"))?;
        std::thread::spawn(move || {
            BufReader::new(stdout).lines().map_while(std::result::Result::ok).for_each(&mut line);
        });
        Ok(())
    }

    /// User and system CPU seconds. `None` without `/proc`.
    pub fn cpu_seconds(&self) -> Option<f64> {
        cpu_seconds(self.0.id())
    }

    /// Resident anonymous memory in bytes. `None` without `/proc`.
    pub fn anonymous_bytes(&self) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id())).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
        Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
    }
}

/// CPU seconds of a process, as [`Process::cpu_seconds`].
pub fn cpu_seconds(pid: u32) -> Option<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The second field is the name in parentheses and may hold blanks.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

impl Drop for Process {
    fn drop(&mut self) {
        // Fails only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A server.
#[derive(Debug)]
pub struct ServerProcess {
    /// Its process.
    pub process: Process,
    /// `127.0.0.1:PORT`.
    pub address: String,
    /// Likewise, or `-` without HTTP.
    pub http_address: String,
    /// Likewise, if it was started with `--postgres`.
    pub postgres_address: Option<String>,
    /// Likewise, if it was started with `--kafka`.
    pub kafka_address: Option<String>,
    /// Likewise, if it was started with `--mqtt`.
    pub mqtt_address: Option<String>,
    /// Keeps the gRPC port while the process is dead, so that its successor can listen there.
    _reservation: Option<TcpSocket>,
}

impl ServerProcess {
    /// Starts one on `data_dir`; `address` with port 0 lets the system choose the port. Returns when it is ready.
    pub fn start(data_dir: &Path, address: &str, log: &Path) -> Result<Self> {
        Self::start_with(data_dir, address, log, |_| {})
    }

    /// Like [`Self::start`], with further arguments or variables. HTTP is off unless they include `--http`.
    pub fn start_with(
        data_dir: &Path,
        address: &str,
        log_path: &Path,
        configure: impl FnOnce(&mut Command),
    ) -> Result<Self> {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(log_path);
        let log = log.map_err(|e| io_error("cannot open the server's log", e))?;
        let (reservation, reserved) = reserve(address).unzip();
        let address = reserved.as_deref().unwrap_or(address);
        let mut command = tidemark()?;
        command.args(["serve", "--grpc", address, "--stop-with-parent", "--data-dir"]).arg(data_dir);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        configure(&mut command);
        if !command.get_args().any(|arg| arg == "--http") {
            command.args(["--http", "off"]);
        }
        let mut process = Process::spawn(&mut command)?;
        let (ready, wait) = sync_channel(1);
        process.each_line(move |line| {
            // Only the first line matters, and the receiver may have timed out.
            let _ = ready.try_send(line);
        })?;
        let line = wait.recv_timeout(START).unwrap_or_default();
        let field = |name| line.strip_prefix("ready ")?.split(' ').find_map(|field| field.strip_prefix(name));
        let (address, http_address) =
            field("grpc=").zip(field("http=")).ok_or_else(|| not_ready(log_path))?;
        let postgres_address = field("postgres=").map(str::to_owned);
        Ok(Self {
            process,
            address: address.to_owned(),
            http_address: http_address.to_owned(),
            postgres_address,
            kafka_address: field("kafka=").map(str::to_owned),
            mqtt_address: field("mqtt=").map(str::to_owned),
            _reservation: reservation,
        })
    }
}

/// Binds `address` without listening, and returns the socket and its address. Linux then gives the port to no other program
/// that asks for a free one, but lets the server listen there. If this fails, the server reports what is wrong.
fn reserve(address: &str) -> Option<(TcpSocket, String)> {
    let address: SocketAddr = address.parse().ok().filter(|_| cfg!(target_os = "linux"))?;
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.ok()?;
    socket.set_reuseaddr(true).ok()?;
    socket.bind(address).ok()?;
    let bound = socket.local_addr().ok()?;
    Some((socket, bound.to_string()))
}

/// Quotes the error with which the server exited, if there is one.
fn not_ready(log_path: &Path) -> Error {
    let log = std::fs::read_to_string(log_path).unwrap_or_default();
    match log.lines().next_back().filter(|line| line.starts_with("error[")) {
        Some(line) => Error::text(Code::Unreachable, format!("the server did not start: {line}")).hint(""),
        None => Error::with(Code::Unreachable, "the server did not become ready"),
    }
}
