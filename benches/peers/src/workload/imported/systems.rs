//! Tidemark and its peers with the same rows. Each list of figures has Tidemark's first, and DuckDB's second.

use std::path::Path;
use std::process::{Command, Stdio};

use client::Connection;

use super::answer;
use super::dataset::Dataset;
use super::queries::Query;
use crate::error::{Error, Result};
use crate::figures::{Line, Ratio, float, now};
use crate::peer::database::{Database, Kind};
use crate::peer::driver::{Call, Cell};
use crate::peer::tidemark::{self, DATABASE, Tidemark};
use crate::workload::Bench;
use crate::workload::storage::settle;

/// The default of `CREATE DATABASE`.
const VGROUPS_MIN: u32 = 2;

pub(super) struct Systems {
    /// There is none before the first import.
    ours: Option<(Tidemark, Connection)>,
    peers: Vec<Database>,
}

impl Systems {
    pub(super) async fn start(bench: &Bench, has_chdb_schema: bool) -> Result<Self> {
        let mut peers = vec![Database::start(Kind::Duckdb).await?];
        if has_chdb_schema && bench.databases.contains(&Kind::Chdb) {
            peers.push(Database::start(Kind::Chdb).await?);
        }
        Ok(Self { ours: None, peers })
    }

    pub(super) fn peer_names(&self) -> Vec<&'static str> {
        self.peers.iter().map(|peer| peer.kind.name()).collect()
    }

    /// Replaces all rows, and returns the seconds. Tidemark is last, so that its background work delays no peer's import
    /// and has had no time to finish when the queries begin.
    pub(super) async fn import(&mut self, bench: &Bench, dataset: &Dataset, file: &Path) -> Result<Vec<f64>> {
        self.start_empty(bench).await?;
        let mut seconds = self.load_peers(&Call::LoadCsv { file }).await?;
        seconds.insert(0, self.load_ours(bench, file, "readings", Some(dataset.tags))?);
        Ok(seconds)
    }

    /// Replaces the server with one whose database is empty.
    pub(super) async fn start_empty(&mut self, bench: &Bench) -> Result<()> {
        self.ours = None;
        let (server, vgroups) = (Tidemark::start(&bench.tidemark)?, bench.vgroups.max(VGROUPS_MIN));
        tidemark::create_database(&server.connect().await?, &format!("KEEP 36500 VGROUPS {vgroups}")).await?;
        self.connect(server).await
    }

    /// Returns each peer's seconds for `call`. The wait for its background work is not counted.
    pub(super) async fn load_peers(&mut self, call: &Call<'_>) -> Result<Vec<f64>> {
        let mut seconds = Vec::new();
        for peer in &mut self.peers {
            seconds.push(peer.call(call).await?.seconds);
            peer.wait_until_idle().await?;
        }
        Ok(seconds)
    }

    /// Runs `tidemark import`, and returns the seconds.
    pub(super) fn load_ours(
        &self,
        bench: &Bench,
        file: &Path,
        table: &str,
        tags: Option<&str>,
    ) -> Result<f64> {
        let mut command = Command::new(&bench.tidemark);
        command.arg("import").arg(file).arg("--into").arg(format!("{DATABASE}.{table}"));
        command.args(tags.into_iter().flat_map(|tags| ["--tags", tags]));
        command.args(["--tz", "UTC", "--host", self.ours()?.0.address()]).stdin(Stdio::null());
        let started = now();
        let output = command.output().map_err(Error::io("cannot run tidemark import"))?;
        match output.status.success() {
            true => Ok(started.elapsed().as_secs_f64()),
            false => {
                Err(Error::Odd(format!("the import failed: {}", String::from_utf8_lossy(&output.stderr))))
            }
        }
    }

    /// Flushes Tidemark's database, and returns the seconds.
    pub(super) async fn flush(&self) -> Result<f64> {
        let started = now();
        tidemark::run(&self.ours()?.1, &format!("FLUSH DATABASE {DATABASE}")).await?;
        Ok(started.elapsed().as_secs_f64())
    }

    /// Waits until Tidemark's background work has ended.
    pub(super) async fn wait_until_idle(&self) -> Result<()> {
        self.ours()?.0.process.wait_until_idle().await
    }

    /// Leaves each system's files as they stay.
    pub(super) async fn compact(&mut self) -> Result<()> {
        settle(&self.ours()?.1).await?;
        for peer in &mut self.peers {
            peer.call(&Call::Settle {}).await?;
        }
        Ok(())
    }

    /// Kills and starts the server, and reopens the peers.
    pub(super) async fn restart(&mut self, bench: &Bench) -> Result<()> {
        for peer in &mut self.peers {
            peer.call(&Call::Reopen {}).await?;
        }
        let (server, _) = self.ours.take().ok_or_else(not_imported)?;
        self.connect(server.restart(&bench.tidemark)?).await
    }

    /// Runs `query` once in each system, and returns the milliseconds. With `with_rows`, the answers must be equal.
    pub(super) async fn ask(&mut self, query: &Query, with_rows: bool) -> Result<Vec<f64>> {
        let (dialect, sql) = query.for_tidemark();
        let started = now();
        let rows = self.ours()?.1.sql_with_dialect(dialect, &sql).await?.rows().await?;
        let mut ms = vec![started.elapsed().as_secs_f64() * 1e3];
        let cells = || -> Vec<Vec<Cell>> {
            let columns = rows.columns().len();
            rows.iter().map(|row| (0..columns).map(|at| answer::cell(&row.value(at))).collect()).collect()
        };
        for peer in &mut self.peers {
            let answer = peer.call(&Call::Sql { text: &query.for_peer(peer.kind), with_rows }).await?;
            ms.push(answer.seconds * 1e3);
            if with_rows && let Some(difference) = answer::difference(cells(), answer.cells) {
                let (name, peer) = (&query.name, peer.kind.name());
                return Err(Error::Odd(format!(
                    "{name}: Tidemark and {peer} answer differently: {difference}"
                )));
            }
        }
        Ok(ms)
    }

    /// All of the vnodes' files but the WAL, against a Parquet file of the fleet that DuckDB writes to `file`.
    pub(super) async fn size(&mut self, file: &Path, rows: u64) -> Result<Line> {
        let per_row = |bytes: u64| float(bytes) / float(rows);
        let (ours, mut own) = (per_row(self.ours()?.0.disk_bytes()?.files), Vec::new());
        for peer in &mut self.peers {
            own.push(format!(
                "{} {:.2}",
                peer.kind.name(),
                per_row(peer.call(&Call::Settle {}).await?.bytes)
            ));
        }
        let parquet = per_row(self.duckdb()?.call(&Call::FleetParquet { file }).await?.bytes);
        Ok(Line {
            work: "Bytes per row, compacted".into(),
            ours: format!("{ours:.2}"),
            reference: format!("DuckDB's sorted zstd Parquet {parquet:.2}; own files: {}", own.join(", ")),
            ratio: Ratio::LowerIsBetter(format!("{:.2}", ours / parquet)),
        })
    }

    async fn connect(&mut self, server: Tidemark) -> Result<()> {
        let connection = server.connect().await?;
        tidemark::run(&connection, &format!("USE {DATABASE}")).await?;
        self.ours = Some((server, connection));
        Ok(())
    }

    fn ours(&self) -> Result<&(Tidemark, Connection)> {
        self.ours.as_ref().ok_or_else(not_imported)
    }

    pub(super) fn duckdb(&mut self) -> Result<&mut Database> {
        self.peers.first_mut().ok_or_else(|| Error::Odd("no peer".into()))
    }
}

fn not_imported() -> Error {
    Error::Odd("nothing was imported".into())
}
