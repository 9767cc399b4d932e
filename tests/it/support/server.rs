//! A `tidemark serve` process of its own, on reserved ports, in a folder that goes with it.

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;

use super::log::Log;
use super::{ReservedPort, tidemark_path};

/// How long anything may take that should be done in a second: a bound on a hang, not a measurement.
pub const PATIENCE: Duration = Duration::from_mins(1);

/// In place of an argument: pass no `--http`.
const DEFAULT_HTTP: &str = "(default http)";

const SECRET_VARIABLE: &str = "TIDEMARK_CLUSTER_SECRET";

/// A running server. Dropping it kills it, and fails the test if its log has a panic.
pub struct Server {
    child: Child,
    grpc: String,
    http: String,
    /// The rest of the ready line, such as `mqtt=127.0.0.1:PORT`.
    listeners: String,
    /// What it says on stdout after its ready line.
    said: Mutex<Receiver<String>>,
    dir: Arc<TempDir>,
    args: Vec<String>,
    /// Arguments of `ulimit` for the next start.
    ulimit: Option<String>,
    /// The cluster secret for the next start.
    secret: Option<String>,
    variables: Vec<Variable>,
    /// Everything that it has written to stderr, over all starts.
    log: Log,
    /// For gRPC and HTTP, unless the arguments name other addresses.
    ports: [ReservedPort; 2],
    /// The gRPC ports of earlier starts. Their clients go on reconnecting, and must not reach the server of another test.
    former_ports: Vec<ReservedPort>,
}

/// An environment variable of a server.
pub type Variable = (&'static str, OsString);

impl Server {
    /// Starts one in a new folder.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts one in a new folder with further arguments.
    pub fn start_with(args: &[&str]) -> Self {
        Self::try_start(args, None).expect("the server starts")
    }

    /// Starts one in a new folder with a cluster secret or without. `Err` is its stderr.
    pub fn try_start(args: &[&str], secret: Option<&str>) -> Result<Self, String> {
        Self::try_start_with_variables(args, secret, Vec::new())
    }

    /// Like [`Self::try_start`], with environment variables for every start.
    pub fn try_start_with_variables(
        args: &[&str],
        secret: Option<&str>,
        variables: Vec<Variable>,
    ) -> Result<Self, String> {
        let dir = Arc::new(tempfile::tempdir().expect("a temporary folder"));
        let args: Vec<_> = args.iter().map(|&a| a.to_owned()).collect();
        let (log, ports) = (Log::new(), [ReservedPort::new(), ReservedPort::new()]);
        let Spawned { child, grpc, http, listeners, said } =
            spawn(&dir.path().join("data"), &args, &ports, None, secret, &variables, &log)?;
        let secret = secret.map(str::to_owned);
        Ok(Self {
            child,
            grpc,
            http,
            listeners,
            said: Mutex::new(said),
            dir,
            args,
            ulimit: None,
            secret,
            variables,
            log,
            ports,
            former_ports: Vec::new(),
        })
    }

    /// Replaces the arguments and the cluster secret from the next start on.
    pub fn reconfigure(&mut self, args: &[&str], secret: Option<&str>) {
        self.args = args.iter().map(|&a| a.to_owned()).collect();
        self.secret = secret.map(str::to_owned);
    }

    /// Replaces the environment variables from the next start on.
    pub fn set_variables(&mut self, variables: Vec<Variable>) {
        self.variables = variables;
    }

    /// Its log so far, over all starts.
    pub fn log(&self) -> String {
        self.log.text()
    }

    /// Its log, once that contains `text`. A server may answer first and log afterwards.
    #[track_caller]
    pub fn await_log(&self, text: &str) -> String {
        let started = Instant::now();
        loop {
            let log = self.log();
            if log.contains(text) {
                return log;
            }
            assert!(started.elapsed() < PATIENCE, "{text:?} is not in the log:\n{log}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Whether the process has ended.
    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().expect("the server can be waited for").is_some()
    }

    /// Sends a signal, such as SIGSTOP or SIGCONT.
    pub fn signal(&self, signal: Signal) {
        send_signal(Pid::from_child(&self.child), signal);
    }

    /// Sends SIGHUP, and waits for the outcome. `Err` is the log line of a failure.
    pub fn reload(&self) -> Result<(), String> {
        let (start, started) = (self.log().len(), Instant::now());
        self.signal(Signal::HUP);
        loop {
            let log = self.log().split_off(start);
            if let Some(line) = log.lines().find(|line| line.contains("cannot reload")) {
                return Err(line.to_owned());
            }
            if log.contains("reloaded the certificates and secrets") {
                return Ok(());
            }
            assert!(started.elapsed() < PATIENCE, "the server does not reload:\n{log}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Starts one that tries the default HTTP address.
    pub fn start_with_default_http() -> Self {
        Self::start_with(&[DEFAULT_HTTP])
    }

    /// Starts one in a new folder on a clock that [`Self::advance`] moves: no consumer times out by itself.
    pub fn start_on_held_clock() -> Self {
        Self::start_with(&["--held-clock"])
    }

    /// Moves the clock on; returns once the checks of consumers that were due on the way are done.
    pub fn advance(&self, by: Duration) {
        let mut stdin = self.child.stdin.as_ref().expect("stdin");
        writeln!(stdin, "{}", by.as_millis()).expect("the server listens");
        let done = self.said.lock().recv_timeout(PATIENCE).expect("the server answers");
        assert_eq!(done, by.as_millis().to_string());
    }

    /// Sets a held clock forward or back while no time passes.
    pub fn jump(&self, by_ms: i64) {
        let (mut stdin, line) = (self.child.stdin.as_ref().expect("stdin"), format!("jump {by_ms}"));
        writeln!(stdin, "{line}").expect("the server listens");
        assert_eq!(self.said.lock().recv_timeout(PATIENCE).expect("the server answers"), line);
    }

    /// From the next start on no file may grow beyond so many 512-byte blocks: what a full disk looks like to a process.
    pub fn limit_files(&mut self, blocks: Option<u32>) {
        self.ulimit = blocks.map(|blocks| format!("-S -f {blocks}"));
    }

    /// Stops the server and starts it again under `ulimit ARGUMENTS`.
    pub fn restart_with_ulimit(&mut self, arguments: &str) {
        assert!(self.terminate().success());
        self.ulimit = Some(arguments.to_owned());
        self.start_again();
    }

    /// There is room again, for the server that runs and for those to come.
    #[cfg(target_os = "linux")]
    pub fn lift_file_limit(&mut self) {
        self.limit_file_bytes_now(None);
        self.ulimit = None;
    }

    /// Sets the file size limit of the running server.
    #[cfg(target_os = "linux")]
    pub fn limit_file_bytes_now(&self, bytes: Option<u64>) {
        use rustix::process::{Resource, Rlimit, prlimit};
        prlimit(
            Some(Pid::from_child(&self.child)),
            Resource::Fsize,
            Rlimit { current: bytes, maximum: None },
        )
        .expect("the limit can be set");
    }

    /// The gRPC address, `127.0.0.1:PORT`.
    pub fn address(&self) -> &str {
        &self.grpc
    }

    /// The HTTP address, `127.0.0.1:PORT`.
    pub fn http_address(&self) -> &str {
        &self.http
    }

    /// The address of the optional listener `name` in the ready line, such as `mqtt` or `mqtt-ws`.
    pub fn listener(&self, name: &str) -> Option<&str> {
        self.listeners.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
    }

    /// The address of the MQTT listener, `127.0.0.1:PORT`.
    pub fn mqtt_address(&self) -> &str {
        self.listener("mqtt").expect("the server was started with --mqtt")
    }

    /// The data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// A folder beside the data directory that lives as long as the server.
    pub fn scratch(&self) -> &Path {
        self.dir.path()
    }

    /// Process number.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Memory of its own that is resident (`RssAnon`), in bytes. Of it up to 38 MiB come and go with logins: two passwords are
    /// hashed at a time, in 19 MiB each.
    #[cfg(target_os = "linux")]
    pub fn resident_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.trim().strip_suffix(" kB").unwrap().trim().parse::<u64>().unwrap() << 10
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().expect("the server can be killed");
        self.child.wait().expect("the server can be waited for");
        self.remove_faketime_files();
    }

    /// libfaketime leaves these behind when its process is killed.
    fn remove_faketime_files(&self) {
        if self.variables.iter().any(|(name, _)| name.starts_with("FAKETIME")) {
            for prefix in ["faketime_shm", "sem.faketime_sem"] {
                let _ = std::fs::remove_file(format!("/dev/shm/{prefix}_{}", self.pid()));
            }
        }
    }

    /// SIGTERM, and how it ended.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.child.wait().expect("the server can be waited for")
    }

    /// Starts again in the same folder, on a new port, after [`Self::kill`] or [`Self::terminate`].
    pub fn start_again(&mut self) {
        self.try_start_again().expect("the server starts again");
    }

    /// SIGKILL and a new start where the clients expect it, so that they find it again by themselves.
    pub fn kill_and_restart_on_the_same_port(&mut self) {
        self.kill();
        self.spawn_again().expect("the server starts again");
    }

    /// Like [`Self::start_again`], but hands back what it said when it does not start.
    pub fn try_start_again(&mut self) -> Result<(), String> {
        let [grpc, _] = std::mem::replace(&mut self.ports, [ReservedPort::new(), ReservedPort::new()]);
        self.former_ports.push(grpc);
        self.spawn_again()
    }

    fn spawn_again(&mut self) -> Result<(), String> {
        let (ulimit, secret) = (self.ulimit.as_deref(), self.secret.as_deref());
        let Spawned { child, grpc, http, listeners, said } =
            spawn(&self.data_dir(), &self.args, &self.ports, ulimit, secret, &self.variables, &self.log)?;
        (self.child, self.grpc, self.http, self.said) = (child, grpc, http, Mutex::new(said));
        self.listeners = listeners;
        Ok(())
    }

    /// Runs `tidemark COMMAND -h ADDRESS ARGS..` to its end.
    pub fn run(&self, command: &str, args: &[&str]) -> Output {
        tidemark().arg(command).args(["-h", &self.grpc]).args(args).output().expect("the command runs")
    }

    /// Runs statements with `tidemark sql -s`, which must succeed, and returns stdout.
    pub fn sql(&self, statements: &str) -> String {
        let output = self.run("sql", &["-o", "csv", "-s", statements]);
        assert!(output.status.success(), "{statements}\n{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    /// Runs a statement that must fail, and returns stderr.
    pub fn sql_error(&self, statement: &str) -> String {
        let output = self.run("sql", &["-s", statement]);
        assert_eq!(output.status.code(), Some(1), "{statement} should fail");
        String::from_utf8(output.stderr).expect("UTF-8")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        self.remove_faketime_files();
    }
}

/// Signals a child process. After SIGSTOP, it returns once all its threads have stopped.
pub fn send_signal(pid: Pid, signal: Signal) {
    kill_process(pid, signal).expect("the process can be signalled");
    if signal == Signal::STOP {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options).expect("the process can be waited for");
    }
}

/// The binary under test.
pub fn tidemark() -> Command {
    Command::new(tidemark_path())
}

/// A server that has said where it listens.
struct Spawned {
    child: Child,
    grpc: String,
    http: String,
    /// The rest of the ready line, such as `mqtt=127.0.0.1:PORT`.
    listeners: String,
    said: Receiver<String>,
}

/// Starts a server and waits for its ready line; `Err` is what it wrote to stderr when it ended before that.
fn spawn(
    data_dir: &Path,
    args: &[String],
    ports: &[ReservedPort; 2],
    ulimit: Option<&str>,
    secret: Option<&str>,
    variables: &[Variable],
    log: &Log,
) -> Result<Spawned, String> {
    let [grpc, http] = ports.each_ref().map(|port| port.address.to_string());
    let grpc: &[&str] = if args.iter().any(|a| a == "--grpc") { &[] } else { &["--grpc", &grpc] };
    let http: &[&str] =
        if args.iter().any(|a| a == "--http" || a == DEFAULT_HTTP) { &[] } else { &["--http", &http] };
    let mut command = match ulimit {
        None => tidemark(),
        Some(arguments) => {
            // The shell sets the limit and becomes the server.
            let mut shell = Command::new("sh");
            shell.arg("-c").arg(format!("ulimit {arguments} && exec \"$0\" \"$@\""));
            shell.arg(tidemark_path());
            shell
        }
    };
    command.env_remove(SECRET_VARIABLE).envs(secret.map(|secret| (SECRET_VARIABLE, secret)));
    let start = log.text().len();
    let mut child = command
        .envs(variables.iter().cloned())
        .args(["serve", "--data-dir"])
        .arg(data_dir)
        .args(grpc)
        .args(http)
        .args(args.iter().filter(|a| *a != DEFAULT_HTTP))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(log.stderr())
        .spawn()
        .map_err(|e| e.to_string())?;
    let stdout = child.stdout.take().ok_or("no stdout")?;
    let (says, said) = sync_channel(16);
    std::thread::spawn(move || {
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            // What nobody waits for is dropped.
            let _ = says.try_send(line);
        }
    });
    let line = said.recv_timeout(PATIENCE).ok();
    let address = line.as_deref().and_then(|line| {
        let rest = line.strip_prefix("ready grpc=")?;
        let (grpc, http) = rest.split_once(" http=")?;
        let (http, listeners) = http.split_once(' ').unwrap_or((http, ""));
        Some((grpc.to_owned(), http.to_owned(), listeners.to_owned()))
    });
    match address {
        Some((grpc, http, listeners)) => Ok(Spawned { child, grpc, http, listeners, said }),
        None => {
            let _ = child.kill();
            let _ = child.wait();
            Err(log.text().split_off(start))
        }
    }
}
