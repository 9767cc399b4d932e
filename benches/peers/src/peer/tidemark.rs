//! A Tidemark server, as released. It acknowledges after an fsync, unless [`WAL_LEVEL`] is set.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use client::{Connection, ConnectionSettings, Writer, WriterOptions};
use tempfile::TempDir;

use super::folder;
use crate::error::{Error, Result};
use crate::load::Schema;
use crate::process::Process;

/// Database of all workloads.
pub const DATABASE: &str = "peers";
/// Super table of all workloads.
pub const STABLE: &str = "meters";
/// The level of the workloads' databases, if `--wal-level` gives one.
pub static WAL_LEVEL: OnceLock<u32> = OnceLock::new();

/// A server that ends with this.
#[derive(Debug)]
pub struct Tidemark {
    /// Its process.
    pub process: Process,
    pub(super) address: String,
    http_address: Option<String>,
    mqtt_address: Option<String>,
    // Behind the process: removed when that is gone.
    folder: TempDir,
}

impl Tidemark {
    /// Starts it in an empty folder, on a port that the system chooses.
    pub fn start(binary: &Path) -> Result<Self> {
        Self::start_with(binary, |_| {})
    }

    /// Starts it with an MQTT listener whose `ingest` is `table` or `queue`, and returns that listener's address too.
    pub fn start_with_mqtt(binary: &Path, ingest: &str) -> Result<(Self, String)> {
        let server = Self::start_with(binary, |command| {
            command.args(["--mqtt", "127.0.0.1:0"]).env("TIDEMARK_EXECUTOR_MQTT_INGEST", ingest);
        })?;
        let address = server.mqtt_address.clone();
        Ok((server, address.ok_or_else(|| Error::Odd("the ready line has no mqtt=".into()))?))
    }

    /// Like [`Self::start`], with further arguments or variables.
    pub fn start_with(binary: &Path, configure: impl FnOnce(&mut Command)) -> Result<Self> {
        Self::start_in(folder("tidemark")?, binary, configure)
    }

    /// Kills it, and starts it again on the same data.
    pub fn restart(self, binary: &Path) -> Result<Self> {
        self.restart_with(binary, |_| {})
    }

    /// Like [`Self::restart`], with further arguments or variables.
    pub fn restart_with(self, binary: &Path, configure: impl FnOnce(&mut Command)) -> Result<Self> {
        drop(self.process);
        Self::start_in(self.folder, binary, configure)
    }

    fn start_in(folder: TempDir, binary: &Path, configure: impl FnOnce(&mut Command)) -> Result<Self> {
        let log = std::fs::File::create(folder.path().join("log"));
        let log = log.map_err(Error::io("cannot make the server's log"))?;
        let mut command = Command::new(binary);
        command.args(["serve", "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.arg("--data-dir").arg(folder.path().join("data"));
        configure(&mut command);
        let (process, line) = Process::spawn_until_line(command.stderr(log))?;
        let address = line.strip_prefix("ready grpc=").and_then(|rest| rest.split(' ').next());
        let address = address.ok_or_else(|| Error::Odd(format!("no ready line of tidemark: {line}")))?;
        let [http_address, mqtt_address] = ["http=", "mqtt="]
            .map(|name| line.split(' ').find_map(|word| word.strip_prefix(name)).map(str::to_owned));
        Ok(Self { address: address.to_owned(), http_address, mqtt_address, process, folder })
    }

    /// Its gRPC address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Its HTTP address.
    pub fn http_address(&self) -> Result<&str> {
        self.http_address.as_deref().ok_or_else(|| Error::Odd("the ready line has no http=".into()))
    }

    /// Its data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Bytes that its shards take on disk.
    pub fn disk_bytes(&self) -> Result<DiskBytes> {
        let mut bytes = DiskBytes::default();
        bytes.add(&self.data_dir().join("vnode"))?;
        Ok(bytes)
    }

    /// Bytes that its metadata takes on disk, with the schemas of all super tables.
    pub fn mnode_bytes(&self) -> Result<u64> {
        let mut bytes = DiskBytes::default();
        bytes.add(&self.data_dir().join("mnode"))?;
        Ok(bytes.log + bytes.files)
    }

    /// A connection of its own.
    pub async fn connect(&self) -> Result<Connection> {
        Ok(Connection::open(ConnectionSettings::new(&self.address)).await?)
    }

    /// Makes [`DATABASE`] with [`STABLE`].
    pub async fn create(&self, connection: &Connection, vgroups: u32, schema: Schema) -> Result<()> {
        create_database(connection, &format!("KEEP 36500 VGROUPS {vgroups}")).await?;
        let columns = schema.columns();
        run(connection, &format!("CREATE STABLE {DATABASE}.{STABLE} {columns} TAGS (place INT)")).await
    }

    /// A writer of [`STABLE`] with so many writes in flight, over a connection of its own.
    pub async fn writer(&self, in_flight: usize) -> Result<Writer> {
        let connection = self.connect().await?;
        Ok(connection.writer_with(DATABASE, STABLE, WriterOptions { in_flight }).await?)
    }
}

/// What shards take on disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskBytes {
    /// Segments of the log and their indexes.
    pub log: u64,
    /// All else: data files, and the checkpoint with the tables.
    pub files: u64,
    /// The number of those files.
    pub file_count: u64,
}

impl DiskBytes {
    fn add(&mut self, folder: &Path) -> Result<()> {
        for entry in std::fs::read_dir(folder).map_err(Error::io("cannot list a shard's files"))? {
            let path = entry.map_err(Error::io("cannot list a shard's files"))?.path();
            // One that is removed meanwhile takes nothing.
            let Ok(metadata) = path.metadata() else { continue };
            match path.extension().and_then(|extension| extension.to_str()) {
                _ if metadata.is_dir() => self.add(&path)?,
                Some("log" | "idx") => self.log += metadata.len(),
                _ => {
                    self.files += metadata.len();
                    self.file_count += 1;
                }
            }
        }
        Ok(())
    }
}

/// Runs a statement to its end.
pub async fn run(connection: &Connection, sql: &str) -> Result<()> {
    connection.sql(sql).await?.rows().await?;
    Ok(())
}

/// Makes [`DATABASE`] with `options` and [`WAL_LEVEL`].
pub async fn create_database(connection: &Connection, options: &str) -> Result<()> {
    let level = WAL_LEVEL.get().map_or_else(String::new, |level| format!(" WAL_LEVEL {level}"));
    run(connection, &format!("CREATE DATABASE {DATABASE} {options}{level}")).await
}

/// Counts the rows of a table in [`DATABASE`].
pub async fn count_rows(connection: &Connection, table: &str) -> Result<u64> {
    let rows = connection.sql(&format!("SELECT COUNT(*) FROM {DATABASE}.{table}")).await?.rows().await?;
    Ok(rows.iter().next().ok_or_else(|| Error::Odd(format!("no count of {table}")))?.get(0)?)
}

/// Kinds of topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// `SELECT` of all of a meter's columns.
    Query,
    /// `STABLE`
    Stable,
    /// `DATABASE`
    Database,
}

impl Topic {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Query, Self::Stable, Self::Database];

    /// What to call its kind.
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Stable => "super-table",
            Self::Database => "database",
        }
    }

    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Query => "by_query",
            Self::Stable => "by_stable",
            Self::Database => "by_database",
        }
    }

    /// Makes it.
    pub async fn create(self, connection: &Connection) -> Result<()> {
        let source = match self {
            Self::Query => format!("SELECT ts, current, voltage, phase FROM {DATABASE}.{STABLE}"),
            Self::Stable => format!("STABLE {DATABASE}.{STABLE}"),
            Self::Database => format!("DATABASE {DATABASE}"),
        };
        create_topic(connection, self.name(), &source).await
    }
}

/// Makes a topic of whatever `source` says.
pub async fn create_topic(connection: &Connection, name: &str, source: &str) -> Result<()> {
    run(connection, &format!("CREATE TOPIC {name} AS {source}")).await
}
