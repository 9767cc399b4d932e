//! Debian's Redis and RabbitMQ, and aiosmtpd, on loopback.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;

use super::ReservedPort;
use super::{PATIENCE, fetch, repository};

static REDIS: LazyLock<PathBuf> = LazyLock::new(|| fetch(&["debian", "redis-server"]));

/// A server that keeps its port and its files across restarts. It is killed when dropped.
pub struct Broker {
    port: ReservedPort,
    dir: TempDir,
    command: Command,
    /// It logs this once it takes clients.
    ready: &'static str,
    process: Option<Child>,
}

/// PEM texts. The server's certificate is for 127.0.0.1, and the client's has the common name `sink`.
pub struct Certificates {
    pub ca: String,
    pub client: String,
    pub client_key: String,
}

impl Broker {
    /// A stopped Redis with these further options. Relative paths are in its directory.
    pub fn redis(options: &[&str]) -> Self {
        let mut broker = Self::new(redis_program("redis-server"), "Ready to accept connections");
        let port = broker.port().to_string();
        broker.command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]).args(options);
        broker
    }

    /// A stopped RabbitMQ. It reads the files `extra.conf` and `definitions.json`.
    pub fn rabbitmq() -> Self {
        let mut broker =
            Self::new(Command::new(repository().join("tests/clients/rabbitmq")), "Server startup complete");
        let port = broker.port().to_string();
        broker.command.arg(fetch(&["debian", "rabbitmq-server"])).arg(broker.dir.path()).arg(port);
        broker
    }

    /// A stopped mail server. `tests/clients/smtp_server.py` describes its files.
    pub fn smtp(security: &str) -> Self {
        let mut broker =
            Self::new(Command::new(fetch(&["python", "requirements-smtp.txt"])), "accepting mail");
        let port = broker.port().to_string();
        broker.command.arg(repository().join("tests/clients/smtp_server.py")).args([&port, security]);
        broker
    }

    fn new(mut command: Command, ready: &'static str) -> Self {
        let dir = TempDir::new().unwrap();
        command.current_dir(dir.path()).stdin(Stdio::null());
        Self { port: ReservedPort::new(), dir, command, ready, process: None }
    }

    pub fn port(&self) -> u16 {
        self.port.address.port()
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn write(&self, name: &str, content: &str) {
        std::fs::write(self.dir().join(name), content).unwrap();
    }

    /// Writes `ca.pem`, `server.pem` and `server.key`.
    pub fn write_certificates(&self) -> Certificates {
        let params = |name: &str, is_ca| {
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = is_ca;
            params
        };
        let key = || KeyPair::generate().unwrap();
        let ca = CertifiedIssuer::self_signed(params("ca", IsCa::Ca(BasicConstraints::Unconstrained)), key())
            .unwrap();
        let [server, client] = ["server", "sink"]
            .map(|name| CertifiedIssuer::signed_by(params(name, IsCa::NoCa), key(), &ca).unwrap());
        self.write("ca.pem", &ca.pem());
        self.write("server.pem", &server.pem());
        self.write("server.key", &server.key().serialize_pem());
        Certificates { ca: ca.pem(), client: client.pem(), client_key: client.key().serialize_pem() }
    }

    /// Returns once it takes clients.
    pub fn start_again(&mut self) {
        self.kill();
        let (path, started) = (self.dir().join("log"), Instant::now());
        let file = File::create(&path).unwrap();
        let process = self.command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        let process = self.process.insert(process);
        loop {
            let log = String::from_utf8_lossy(&std::fs::read(&path).unwrap()).into_owned();
            if log.contains(self.ready) {
                return;
            }
            assert!(
                process.try_wait().unwrap().is_none() && started.elapsed() < 4 * PATIENCE,
                "no start: {log}"
            );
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

    /// `redis-cli` for this server.
    pub fn redis_cli(&self) -> Command {
        let mut command = redis_program("redis-cli");
        command.args(["-h", "127.0.0.1", "-p", &self.port().to_string(), "--raw"]).stdin(Stdio::null());
        command
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Certificates {
    /// The keys of a sink that trusts the CA and has the client's certificate. `credentials.type` is still to be set.
    pub fn keys(&self) -> String {
        let Self { ca, client, client_key } = self;
        format!(
            "'ssl' = true, 'credentials.caCert' = '{ca}', 'credentials.cert' = '{client}', \
             'credentials.privateKey' = '{client_key}'"
        )
    }
}

fn redis_program(name: &str) -> Command {
    let triplet = format!("{}-linux-gnu", std::env::consts::ARCH);
    let libraries = ["usr/lib", "lib"].map(|dir| REDIS.join(dir).join(&triplet));
    let mut command = Command::new(REDIS.join("usr/bin").join(name));
    command.env("LD_LIBRARY_PATH", std::env::join_paths(libraries).unwrap());
    command
}
