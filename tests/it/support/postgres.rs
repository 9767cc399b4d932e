//! Debian's PostgreSQL on loopback.

use std::fs::File;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};

use super::ReservedPort;
use super::{PATIENCE, fetch};

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// A server that keeps its port across restarts, and is killed when dropped. The user `postgres` needs no password.
pub struct Postgres {
    port: ReservedPort,
    dir: TempDir,
    /// The unpacked packages.
    root: PathBuf,
    process: Option<Child>,
}

impl Postgres {
    pub async fn start() -> Self {
        let mut server = Self::stopped();
        server.start_again().await;
        server
    }

    /// A server that can still be configured. Its port refuses connections.
    pub fn stopped() -> Self {
        let (dir, mut root) =
            (TempDir::new().unwrap(), fetch(&["debian", "postgresql", "^postgresql-[0-9]+$"]));
        if geteuid().is_root() {
            // The other user may not be able to enter the target directory. Hard links fail across file systems.
            let copy = dir.path().join("root");
            let copies = |mode| Command::new("cp").args([mode, "-T"]).args([&root, &copy]).output().unwrap();
            assert!(copies("-al").status.success() || copies("-a").status.success());
            root = copy;
            chown(dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let server = Self { port: ReservedPort::new(), dir, root, process: None };
        let options = ["-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"];
        let output = server.program("initdb").args(options).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        // A kill keeps the page cache, so fsync would only slow the tests down.
        server.configure(&format!(
            "listen_addresses = '127.0.0.1'\nport = {}\nunix_socket_directories = ''\nfsync = off\njit = off\n\
             shared_buffers = 16MB\ndynamic_shared_memory_type = mmap\ntimezone = 'UTC'",
            server.port()
        ));
        server.file(
            "pg_hba.conf",
            "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n",
        );
        server
    }

    pub fn port(&self) -> u16 {
        self.port.address.port()
    }

    /// Adds lines to the configuration of the next start.
    pub fn configure(&self, lines: &str) {
        let before = std::fs::read_to_string(self.data().join("postgresql.conf")).unwrap();
        self.file("postgresql.conf", &format!("{before}{lines}\n"));
    }

    /// Writes a file in the data directory.
    pub fn file(&self, name: &str, content: &str) {
        let path = self.data().join(name);
        std::fs::write(&path, content).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        if geteuid().is_root() {
            chown(path, Some(NOBODY), Some(NOBODY)).unwrap();
        }
    }

    /// Returns once it accepts logins.
    pub async fn start_again(&mut self) {
        let started = Instant::now();
        loop {
            // It refuses to start until the processes of a killed run are gone.
            if self.process.as_mut().is_none_or(|process| process.try_wait().unwrap().is_some()) {
                let log =
                    File::options().create(true).append(true).open(self.dir.path().join("log")).unwrap();
                self.process = Some(self.program("postgres").stderr(log).spawn().unwrap());
            }
            if self.try_connect().await.is_ok() {
                return;
            }
            assert!(started.elapsed() < PATIENCE, "PostgreSQL did not start: {}", self.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Sends SIGKILL to the server and to all its processes.
    pub fn kill(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        let _ = kill_process(Pid::from_child(&process), Signal::STOP);
        let children = std::fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| {
            let status = std::fs::read_to_string(entry.path().join("status")).ok()?;
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            status.contains(&format!("\nPPid:\t{}\n", process.id())).then_some(pid)
        });
        for child in children {
            let _ = kill_process(child, Signal::KILL);
        }
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Connects as `postgres`.
    pub async fn connect(&self) -> Client {
        self.try_connect().await.unwrap()
    }

    /// Runs statements on a new connection.
    pub async fn run(&self, sql: &str) {
        self.connect().await.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }

    /// The rows of a query as text, with `|` between the values. An error is one row.
    pub async fn rows(&self, sql: &str) -> Vec<String> {
        let messages = match self.connect().await.simple_query(sql).await {
            Ok(messages) => messages,
            Err(error) => return vec![format!("{error:?}")],
        };
        let rows = messages.iter().filter_map(|message| match message {
            tokio_postgres::SimpleQueryMessage::Row(row) => {
                Some(Vec::from_iter((0..row.len()).map(|index| row.get(index).unwrap_or("NULL"))).join("|"))
            }
            _ => None,
        });
        rows.collect()
    }

    /// Waits until a query returns these rows.
    pub async fn await_rows(&self, sql: &str, expected: &[&str]) {
        let started = Instant::now();
        loop {
            let rows = self.rows(sql).await;
            if rows == expected {
                return;
            }
            assert!(started.elapsed() < PATIENCE, "{sql}: {rows:?} is not {expected:?}\n{}", self.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// The end of the log of all its runs.
    fn log(&self) -> String {
        let log = std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
        Vec::from_iter(log.lines().skip(log.lines().count().saturating_sub(20))).join("\n")
    }

    async fn try_connect(&self) -> Result<Client, tokio_postgres::Error> {
        let config = format!("host=127.0.0.1 port={} user=postgres", self.port());
        let (client, connection) = tokio_postgres::connect(&config, NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn program(&self, name: &str) -> Command {
        let version =
            std::fs::read_dir(self.root.join("usr/lib/postgresql")).unwrap().next().unwrap().unwrap();
        let triplet = format!("{}-linux-gnu", std::env::consts::ARCH);
        let libraries = ["usr/lib", "lib"].map(|dir| self.root.join(dir).join(&triplet));
        let mut command = Command::new(version.path().join("bin").join(name));
        command.env_clear().env("LD_LIBRARY_PATH", std::env::join_paths(libraries).unwrap());
        command.arg("-D").arg(self.data()).current_dir(self.dir.path()).stdin(Stdio::null());
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // An immediate shutdown also removes the shared memory segment.
        if let Some(mut process) = self.process.take() {
            let _ = kill_process(Pid::from_child(&process), Signal::QUIT);
            let _ = process.wait();
        }
    }
}
