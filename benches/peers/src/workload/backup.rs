//! A full backup against `cp -r` of the data directory, and writes during a backup against writes without one.

use std::path::Path;
use std::process::{Command, Stdio};

use client::Writer;
use tokio::task::{JoinHandle, spawn_blocking};

use super::Bench;
use crate::error::{Error, Result};
use crate::figures::{Line, Ratio, float, median, note, now, thousands};
use crate::load::{Load, Schema};
use crate::peer::folder;
use crate::peer::tidemark::{self, DATABASE, Tidemark};

/// About 1 GB of WAL and data files.
const STORED: Load = Load { schema: Schema::Meters, tables: 1_000, writes: 50_000, rows: 1_000 };
const BURST: Load = Load { writes: 50, ..STORED };

/// Seconds for each way to copy, and rows written in a second.
#[derive(Debug)]
struct Round {
    bytes: f64,
    backup_s: f64,
    copy_s: f64,
    synced_copy_s: f64,
    rate: f64,
    rate_during_backup: f64,
}

/// Measures both.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let mut rounds = Vec::new();
    for number in 0..bench.rounds {
        rounds.push(measure(bench).await?);
        note(&format!("round {number}: {:?}", rounds.last()));
    }
    let of = |figure: fn(&Round) -> f64| median(rounds.iter().map(figure));
    let speed = |reference: &str, reference_mb: f64, ratio: f64| Line {
        work: format!("Full backup of {:.0} MB to a directory, with fsync", of(|round| round.bytes / 1e6)),
        ours: format!("{:.0} MB/s", of(|round| round.bytes / round.backup_s / 1e6)),
        reference: format!("{reference}: {reference_mb:.0} MB/s"),
        ratio: Ratio::HigherIsBetter(format!("{ratio:.2}")),
    };
    let kept = of(|round| round.rate_during_backup / round.rate);
    Ok(vec![
        speed(
            "`cp -r`",
            of(|round| round.bytes / round.copy_s / 1e6),
            of(|round| round.copy_s / round.backup_s),
        ),
        speed(
            "`cp -r` and `sync`",
            of(|round| round.bytes / round.synced_copy_s / 1e6),
            of(|round| round.synced_copy_s / round.backup_s),
        ),
        Line {
            work: "1,000-row writes at the highest rate during that backup".into(),
            ours: format!("{} rows/s", thousands(of(|round| round.rate_during_backup))),
            reference: format!("without it: {} rows/s", thousands(of(|round| round.rate))),
            ratio: Ratio::HigherIsBetter(format!("{kept:.2}")),
        },
    ])
}

async fn measure(bench: &Bench) -> Result<Round> {
    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    let (writer, mut written) = (server.writer(16).await?, bench.amount(STORED.writes));
    Load { writes: written, ..STORED }.write(&writer, 0).await?;
    tidemark::run(&connection, &format!("FLUSH DATABASE {DATABASE}")).await?;
    let (copies, disk) = (folder("backup")?, server.disk_bytes()?);
    let sync = || seconds(Command::new("sync").arg("--file-system").arg(copies.path()));
    let backup = |name: &str| start_backup(&bench.tidemark, &server, &copies.path().join(name));

    sync()?;
    let copy_s =
        seconds(Command::new("cp").arg("-r").arg(server.data_dir()).arg(copies.path().join("copy")))?;
    let synced_copy_s = copy_s + sync()?;
    let backup_s = finish(backup("idle")).await?;

    let running = backup("busy");
    let rate_during_backup = write_until(&writer, &mut written, |_| running.is_finished()).await?;
    let busy_s = finish(running).await?;
    sync()?;
    let rate = write_until(&writer, &mut written, |elapsed_s| elapsed_s >= busy_s).await?;
    Ok(Round {
        bytes: float(disk.log + disk.files),
        backup_s,
        copy_s,
        synced_copy_s,
        rate,
        rate_during_backup,
    })
}

/// Returns the rows written in a second.
async fn write_until(writer: &Writer, written: &mut u64, is_done: impl Fn(f64) -> bool) -> Result<f64> {
    let (started, first) = (now(), *written);
    while *written == first || !is_done(started.elapsed().as_secs_f64()) {
        BURST.write(writer, *written).await?;
        *written += BURST.writes;
    }
    Ok(float((*written - first) * BURST.rows) / started.elapsed().as_secs_f64())
}

fn start_backup(binary: &Path, server: &Tidemark, destination: &Path) -> JoinHandle<Result<f64>> {
    let mut command = Command::new(binary);
    command.arg("backup").arg(destination).args(["-h", server.address()]);
    spawn_blocking(move || seconds(&mut command))
}

async fn finish(backup: JoinHandle<Result<f64>>) -> Result<f64> {
    backup.await.map_err(|error| Error::Odd(error.to_string()))?
}

/// Runs a command that must succeed.
fn seconds(command: &mut Command) -> Result<f64> {
    let started = now();
    let output = command.stdin(Stdio::null()).output().map_err(Error::io("cannot run a command"))?;
    if !output.status.success() {
        return Err(Error::Odd(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr))));
    }
    Ok(started.elapsed().as_secs_f64())
}
