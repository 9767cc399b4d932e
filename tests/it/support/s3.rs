//! S3 servers on loopback.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tempfile::TempDir;

use super::{PATIENCE, ReservedPort, fetch};

pub const KEY: &str = "tidemark-test-key";
pub const SECRET: &str = "not-a-secret";

/// Runs each line of its input, and prints what that has printed. Both are JSON strings.
const INTERPRETER: &str = "
import boto3, contextlib, io, json, sys
s3 = boto3.client('s3')
for line in sys.stdin:
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        exec(json.loads(line))
    print(json.dumps(printed.getvalue()), flush=True)
";

static PYTHON: LazyLock<PathBuf> = LazyLock::new(|| fetch(&["python", "requirements-s3.txt"]));

/// An S3 server without buckets. It is killed when dropped.
pub struct S3 {
    process: Child,
    /// It keeps running, because importing boto3 takes about a second.
    interpreter: Mutex<Child>,
    /// The first is the one for S3.
    ports: Vec<ReservedPort>,
    dir: TempDir,
}

impl S3 {
    pub fn moto() -> Self {
        let port = ReservedPort::new();
        let mut command = Command::new(&*PYTHON);
        command.args(["-m", "moto.server", "-H", "127.0.0.1", "-p", &port.address.port().to_string()]);
        Self::start(command, vec![port])
    }

    /// Unlike moto, it checks signatures.
    pub fn seaweedfs() -> Self {
        let mut command = Command::new(fetch(&["conda", "seaweedfs=4.18"]).join("bin/weed"));
        command.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        command.args(["-master.volumeSizeLimitMB=256", "-volume.max=64", "-s3", "-s3.port.iceberg=0"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        let mut ports = Vec::new();
        for part in ["s3", "master", "volume", "filer"] {
            for flag in ["port", "port.grpc"] {
                let port = ReservedPort::new();
                command.arg(format!("-{part}.{flag}={}", port.address.port()));
                ports.push(port);
            }
        }
        Self::start(command, ports)
    }

    fn start(mut command: Command, ports: Vec<ReservedPort>) -> Self {
        let (address, dir) = (ports[0].address, TempDir::new().unwrap());
        let log = dir.path().join("log");
        let mut python = Command::new(&*PYTHON);
        isolate(&mut python, address).env("HOME", dir.path()).args(["-c", INTERPRETER]);
        isolate(&mut command, address).current_dir(dir.path()).env("HOME", dir.path());
        let mut s3 = Self {
            interpreter: Mutex::new(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()),
            process: command.stdout(Stdio::null()).stderr(File::create(&log).unwrap()).spawn().unwrap(),
            ports,
            dir,
        };
        let deadline = Instant::now() + 2 * PATIENCE;
        while TcpStream::connect(address).is_err() {
            let is_running = s3.process.try_wait().unwrap().is_none();
            assert!(is_running && Instant::now() < deadline, "{}", s3.log());
            std::thread::sleep(Duration::from_millis(50));
        }
        s3
    }

    pub fn address(&self) -> SocketAddr {
        self.ports[0].address
    }

    /// Runs Python code that has a boto3 client `s3`, and returns its output.
    pub fn python(&self, code: &str) -> String {
        let (mut interpreter, mut line) = (self.interpreter.lock(), String::new());
        writeln!(interpreter.stdin.as_mut().unwrap(), "{}", serde_json::Value::from(code)).unwrap();
        BufReader::new(interpreter.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap_or_else(|_| panic!("Python failed at: {code}\n{}", self.log()))
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        for process in [self.interpreter.get_mut(), &mut self.process] {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// The variables with which a client reaches only the server at `address`.
pub fn variables(address: SocketAddr) -> [(&'static str, String); 6] {
    [
        ("AWS_ACCESS_KEY_ID", KEY.to_owned()),
        ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ("AWS_DEFAULT_REGION", "us-east-1".to_owned()),
        ("AWS_ENDPOINT_URL", format!("http://{address}")),
        ("AWS_METADATA_ENDPOINT", format!("http://{address}")),
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
    ]
}

/// Replaces the environment, so that no real credentials, endpoint or proxy can be used.
pub fn isolate(command: &mut Command, address: SocketAddr) -> &mut Command {
    let kept = std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "LD_LIBRARY_PATH");
    command.env_clear().envs(kept).stdin(Stdio::null()).envs(variables(address))
}
