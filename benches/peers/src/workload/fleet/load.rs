//! Imports the CSV file into each system, and measures the time and the bytes on disk.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::error::{Error, Result};
use crate::figures::{Line, float, median, note, now};
use crate::peer::database::Database;
use crate::peer::driver::Call;
use crate::peer::tidemark::{self, DATABASE, Tidemark};
use crate::workload::Bench;
use crate::workload::storage::settle;

const TAGS: &str = "name,fleet,model,load_capacity";
/// The default of `CREATE DATABASE`.
const VGROUPS_MIN: u32 = 2;
/// Imports are long, so they get fewer rounds than queries, and only one above the full size.
const ROUNDS_MAX: u32 = 3;

/// Returns the server that holds the rows. The first of `peers` is DuckDB.
pub async fn run(
    bench: &Bench,
    peers: &mut [Database],
    file: &Path,
    rows: u64,
) -> Result<(Tidemark, Vec<Line>)> {
    let (mut server, mut ours, mut settled) = (None, Vec::new(), Vec::new());
    let mut theirs = vec![Vec::new(); peers.len()];
    let rounds = if bench.percent > 100 { 1 } else { bench.rounds.min(ROUNDS_MAX) };
    for _ in 0..rounds {
        drop(server.take());
        let server = server.insert(Tidemark::start(&bench.tidemark)?);
        let (connection, vgroups) = (server.connect().await?, bench.vgroups.max(VGROUPS_MIN));
        tidemark::run(&connection, &format!("CREATE DATABASE {DATABASE} KEEP 36500 VGROUPS {vgroups}"))
            .await?;
        let started = now();
        import(bench, server, file)?;
        ours.push(started.elapsed().as_secs_f64());
        settle(&connection).await?;
        settled.push(started.elapsed().as_secs_f64());
        for (peer, seconds) in peers.iter_mut().zip(&mut theirs) {
            seconds.push(peer.call(&Call::LoadFleet { file }).await?.seconds);
        }
        note(&format!("imported in {ours:.1?} s, peers in {theirs:.1?} s"));
    }
    let (Some(server), Some(duckdb)) = (server, theirs.first()) else {
        return Err(Error::Odd("no round".into()));
    };
    let ratio = median(ours.iter().zip(duckdb).map(|(ours, theirs)| ours / theirs));
    let times = peers.iter().zip(&theirs);
    let times = times.map(|(peer, seconds)| format!("{} {:.1} s", peer.kind.name(), median(seconds.clone())));
    let import = Line {
        work: "CSV import".into(),
        ours: format!("{:.1} s; {:.1} s with flush and compaction", median(ours), median(settled)),
        reference: times.collect::<Vec<_>>().join("; "),
        ratio: format!("{ratio:.2}"),
        aim: "<= 1",
        met: ratio <= 1.0,
    };
    let size = size(&server, peers, &file.with_extension("parquet"), rows).await?;
    Ok((server, vec![import, size]))
}

fn import(bench: &Bench, server: &Tidemark, file: &Path) -> Result<()> {
    let mut command = Command::new(&bench.tidemark);
    command.arg("import").arg(file).args(["--into", &format!("{DATABASE}.readings"), "--tags", TAGS]);
    command.args(["--tz", "UTC", "--host", server.address()]).stdin(Stdio::null());
    let output = command.output().map_err(Error::io("cannot run tidemark import"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(Error::Odd(format!("the import failed: {}", String::from_utf8_lossy(&output.stderr)))),
    }
}

/// All of the vnodes' files but the WAL, against DuckDB's Parquet file.
async fn size(server: &Tidemark, peers: &mut [Database], file: &Path, rows: u64) -> Result<Line> {
    let per_row = |bytes: u64| float(bytes) / float(rows);
    let (ours, mut own) = (per_row(server.disk_bytes()?.files), Vec::new());
    for peer in &mut *peers {
        own.push(format!("{} {:.2}", peer.kind.name(), per_row(peer.call(&Call::Settle {}).await?.bytes)));
    }
    let duckdb = peers.first_mut().ok_or_else(|| Error::Odd("no peer".into()))?;
    let parquet = per_row(duckdb.call(&Call::FleetParquet { file }).await?.bytes);
    Ok(Line {
        work: "Bytes per row".into(),
        ours: format!("{ours:.2}"),
        reference: format!("DuckDB's sorted zstd Parquet {parquet:.2}; own files: {}", own.join(", ")),
        ratio: format!("{:.2}", ours / parquet),
        aim: "<= 0.9",
        met: ours <= 0.9 * parquet,
    })
}
