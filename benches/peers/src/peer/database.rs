//! Databases that rows are stored in beside Tidemark, each with its defaults but for what is said here, and each driven by
//! [`Driver`].

use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::ValueEnum;
use tempfile::TempDir;

use super::debian::{fetched, program};
use super::driver::{Answer, Call, Driver};
use super::folder;
use crate::error::{Error, Result};
use crate::figures::{Cost, now};
use crate::process::{Process, START};

/// Below the folder of the unpacked packages.
const POSTGRES_PROGRAMS: &str = "usr/lib/postgresql/15/bin";

/// Which database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// In its driver's process.
    Duckdb,
    /// ClickHouse in its driver's process.
    Chdb,
    /// A server.
    Postgres,
    /// A server.
    Influxdb,
    /// A server, only for remote write.
    #[value(skip)]
    Prometheus,
}

impl Kind {
    /// As the table has it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Duckdb => "DuckDB",
            Self::Chdb => "chDB",
            Self::Postgres => "PostgreSQL",
            Self::Influxdb => "InfluxDB",
            Self::Prometheus => "Prometheus",
        }
    }

    /// As its driver's module has it.
    const fn module(self) -> &'static str {
        match self {
            Self::Duckdb => "duckdb",
            Self::Chdb => "chdb",
            Self::Postgres => "postgres",
            Self::Influxdb => "influxdb",
            Self::Prometheus => "prometheus",
        }
    }
}

/// One that runs, and ends with this.
#[derive(Debug)]
pub struct Database {
    /// Which.
    pub kind: Kind,
    driver: Driver,
    server: Option<Process>,
    // Behind the processes: removed when they are gone.
    _folder: TempDir,
}

impl Database {
    /// Starts it in an empty folder; fetches what it needs at the first time.
    pub async fn start(kind: Kind) -> Result<Self> {
        let folder = folder(kind.module())?;
        let server = match kind {
            Kind::Duckdb | Kind::Chdb => None,
            Kind::Postgres => Some(postgres(folder.path()).await?),
            Kind::Influxdb => Some(influxdb(folder.path()).await?),
            Kind::Prometheus => Some(prometheus(folder.path()).await?),
        };
        let mut place = vec![folder.path().display().to_string()];
        place.extend(server.as_ref().map(|(_, port)| port.to_string()));
        let driver = Driver::start(kind.module(), &place).await?;
        Ok(Self { kind, driver, server: server.map(|(server, _)| server), _folder: folder })
    }

    /// Asks its driver.
    pub async fn call(&mut self, call: &Call<'_>) -> Result<Answer> {
        self.driver.call(call).await
    }

    /// Writes the rows of an Arrow file.
    pub async fn ingest(&mut self, file: &Path) -> Result<Cost> {
        let before = self.server_cpu_seconds()?;
        let Answer { seconds, cpu_s, .. } = self.driver.call(&Call::Ingest { file }).await?;
        Ok(match self.server_cpu_seconds()?.zip(before) {
            Some((after, before)) => Cost { seconds, cpu_s: after - before, client_cpu_s: cpu_s },
            None => Cost { seconds, cpu_s, client_cpu_s: 0.0 },
        })
    }

    /// Waits until its background work has ended.
    pub async fn wait_until_idle(&self) -> Result<()> {
        self.server.as_ref().unwrap_or(&self.driver.process).wait_until_idle().await
    }

    fn server_cpu_seconds(&self) -> Result<Option<f64>> {
        self.server.as_ref().map(Process::cpu_seconds).transpose()
    }
}

/// A port that was free a moment ago.
pub(super) fn free_port() -> Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(Error::io("cannot listen"))?;
    Ok(listener.local_addr().map_err(Error::io("no address"))?.port())
}

/// Waits until somebody listens.
pub(super) async fn listening(name: &'static str, port: u16) -> Result<()> {
    let started = now();
    while tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_err() {
        if started.elapsed() > START {
            return Err(Error::Odd(format!("{name} not ready within {START:?}")));
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// PostgreSQL with the memory that such a machine's operator would give it.
pub(super) async fn postgres(folder: &Path) -> Result<(Process, u16)> {
    let packages = "postgresql-15 postgresql-client-15 libpq5";
    let script = format!("apt-get download {packages} && for p in *.deb; do dpkg -x $p .; done && rm *.deb");
    fetched(&format!("{POSTGRES_PROGRAMS}/postgres"), &script)?;
    let libraries = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let user = unprivileged(folder)?;
    let root = match user {
        // That user may not be able to enter the target directory.
        Some(_) => copy_unpacked(&["usr/lib/postgresql", "usr/share/postgresql", &libraries], folder)?,
        None => super::debian::folder()?,
    };
    let command = |name: &str| {
        let mut command = Command::new(root.join(POSTGRES_PROGRAMS).join(name));
        command.env("LD_LIBRARY_PATH", root.join(&libraries)).current_dir(folder).stdout(Stdio::null());
        if let Some(user) = user {
            command.uid(user).gid(user);
        }
        command
    };
    let data = folder.join("data");
    let mut initdb = command("initdb");
    initdb.args(["--username=peers", "--auth=trust", "--encoding=UTF8", "--locale=C", "--pgdata"]).arg(&data);
    let made = initdb.stderr(log(folder)?).status().map_err(Error::io("cannot run initdb"))?;
    if !made.success() {
        return Err(Error::Odd("initdb failed".into()));
    }
    let port = free_port()?;
    let mut command = command("postgres");
    command.arg("-D").arg(&data).arg("-k").arg(folder).args(["-p", &port.to_string()]);
    for setting in ["listen_addresses=127.0.0.1", "shared_buffers=2GB", "max_wal_size=4GB"] {
        command.args(["-c", setting]);
    }
    let process = Process::spawn(command.stderr(log(folder)?))?;
    listening("PostgreSQL", port).await?;
    Ok((process, port))
}

/// Copies directories of the unpacked packages to the same paths below `folder`, and returns `folder`.
fn copy_unpacked(paths: &[&str], folder: &Path) -> Result<PathBuf> {
    let mut command = Command::new("cp");
    command.args(["-a", "--parents"]).args(paths).arg(folder).current_dir(super::debian::folder()?);
    match command.status().map_err(Error::io("cannot run cp"))?.success() {
        true => Ok(folder.to_path_buf()),
        false => Err(Error::Odd(format!("{command:?} failed"))),
    }
}

/// PostgreSQL refuses to run as root: who then runs it, and has been given the folder.
fn unprivileged(folder: &Path) -> Result<Option<u32>> {
    const NOBODY: u32 = 65_534;
    // Made by us, so ours.
    if std::fs::metadata(folder).map_err(Error::io("no folder"))?.uid() != 0 {
        return Ok(None);
    }
    chown(folder, Some(NOBODY), Some(NOBODY)).map_err(Error::io("cannot give a folder away"))?;
    Ok(Some(NOBODY))
}

/// InfluxDB, which merges its files as soon as nobody writes and not only hours later.
async fn influxdb(folder: &Path) -> Result<(Process, u16)> {
    let server = program("influxdb", "usr/bin/influxd")?;
    let port = free_port()?;
    let at = folder.display();
    let settings = format!(
        "reporting-disabled = true\nbind-address = \"127.0.0.1:0\"\n\
         [meta]\ndir = \"{at}/meta\"\n\
         [data]\ndir = \"{at}/data\"\nwal-dir = \"{at}/wal\"\nquery-log-enabled = false\n\
         cache-snapshot-write-cold-duration = \"2s\"\ncompact-full-write-cold-duration = \"2s\"\n\
         [monitor]\nstore-enabled = false\n\
         [http]\nbind-address = \"127.0.0.1:{port}\"\nlog-enabled = false\n"
    );
    let file = folder.join("influxdb.conf");
    std::fs::write(&file, settings).map_err(Error::io("cannot write InfluxDB's settings"))?;
    let mut command = Command::new(server);
    command.arg("-config").arg(file).stdout(Stdio::null()).stderr(log(folder)?);
    let process = Process::spawn(&mut command)?;
    listening("InfluxDB", port).await?;
    Ok((process, port))
}

/// Prometheus, which scrapes nothing and receives remote write.
async fn prometheus(folder: &Path) -> Result<(Process, u16)> {
    let mut command = Command::new(program("prometheus", "usr/bin/prometheus")?);
    let port = free_port()?;
    std::fs::write(folder.join("prometheus.yml"), "")
        .map_err(Error::io("cannot write Prometheus's settings"))?;
    command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
    command.args(["--web.enable-remote-write-receiver", "--web.enable-admin-api"]);
    command.arg(format!("--web.listen-address=127.0.0.1:{port}")).current_dir(folder);
    let process = Process::spawn(command.stdout(Stdio::null()).stderr(log(folder)?))?;
    listening("Prometheus", port).await?;
    Ok((process, port))
}

/// A file for what a server has to say.
pub(super) fn log(folder: &Path) -> Result<File> {
    File::options().create(true).append(true).open(folder.join("log")).map_err(Error::io("cannot make a log"))
}
