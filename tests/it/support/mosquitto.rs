//! Debian's mosquitto: a broker on loopback, and the command line clients.

use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::ReservedPort;
use super::{PATIENCE, fetch};

static ROOT: LazyLock<PathBuf> = LazyLock::new(|| fetch(&["debian", "mosquitto", "mosquitto-clients"]));

/// The directory of the unpacked packages.
pub fn installation() -> &'static Path {
    &ROOT
}

/// `mosquitto_pub` for this port of 127.0.0.1.
pub fn mosquitto_pub(port: u16) -> Command {
    client("usr/bin/mosquitto_pub", port)
}

/// `mosquitto_sub` for this port of 127.0.0.1.
pub fn mosquitto_sub(port: u16) -> Command {
    client("usr/bin/mosquitto_sub", port)
}

fn client(path: &str, port: u16) -> Command {
    let mut command = program(path);
    // The clients would otherwise read options from the user's files.
    command.env("XDG_CONFIG_HOME", &*ROOT).args(["-h", "127.0.0.1", "-p", &port.to_string()]);
    command
}

fn program(path: &str) -> Command {
    let triplet = format!("{}-linux-gnu", std::env::consts::ARCH);
    let libraries = ["usr/lib", "lib"].map(|dir| ROOT.join(dir).join(&triplet));
    let mut command = Command::new(ROOT.join(path));
    command.env("LD_LIBRARY_PATH", std::env::join_paths(libraries).unwrap()).stdin(Stdio::null());
    command
}

/// A broker that keeps its port across restarts. It is killed when dropped.
pub struct Mosquitto {
    port: ReservedPort,
    dir: TempDir,
    process: Option<Child>,
}

impl Mosquitto {
    /// A running broker that accepts anonymous clients.
    pub fn start() -> Self {
        let mut broker = Self::stopped();
        broker.start_again();
        broker
    }

    /// A broker that can still be configured. Its port refuses connections.
    pub fn stopped() -> Self {
        let broker = Self { port: ReservedPort::new(), dir: TempDir::new().unwrap(), process: None };
        // `user` keeps a broker that root starts from changing to an account that cannot read its files.
        let lines = format!(
            "user root\nmax_queued_messages 0\nlistener {} 127.0.0.1\nallow_anonymous true\n",
            broker.port()
        );
        broker.file("mosquitto.conf", &lines);
        broker
    }

    pub fn port(&self) -> u16 {
        self.port.address.port()
    }

    /// Adds a line to the configuration of the next start.
    pub fn configure(&self, line: &str) {
        let lines = std::fs::read_to_string(self.dir.path().join("mosquitto.conf")).unwrap();
        self.file("mosquitto.conf", &format!("{lines}{line}\n"));
    }

    /// Makes `option` name a file with this content, such as `cafile`, `certfile`, `keyfile` or `acl_file`.
    pub fn configure_file(&self, option: &str, content: &str) -> PathBuf {
        let path = self.file(option, content);
        self.configure(&format!("{option} {}", path.display()));
        path
    }

    /// Accepts only this user.
    pub fn require_password(&self, user: &str, password: &str) {
        let path = self.configure_file("password_file", &format!("{user}:{password}\n"));
        assert!(program("usr/bin/mosquitto_passwd").arg("-U").arg(path).status().unwrap().success());
        self.configure("allow_anonymous false");
    }

    /// Returns once it accepts connections.
    pub fn start_again(&mut self) {
        self.kill();
        let log = File::options().create(true).append(true).open(self.dir.path().join("log")).unwrap();
        let config = self.dir.path().join("mosquitto.conf");
        self.process = Some(program("usr/sbin/mosquitto").arg("-c").arg(config).stderr(log).spawn().unwrap());
        let started = Instant::now();
        while TcpStream::connect(self.port.address).is_err() {
            let is_running = self.process.as_mut().unwrap().try_wait().unwrap().is_none();
            assert!(is_running && started.elapsed() < PATIENCE, "mosquitto did not start: {}", self.log());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// The log of all its runs.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn file(&self, name: &str, content: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        path
    }
}

impl Drop for Mosquitto {
    fn drop(&mut self) {
        self.kill();
    }
}
