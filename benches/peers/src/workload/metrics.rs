//! 5,000 metrics of a few series each arrive by remote write (`python/remote_write.py`), against Prometheus.

use super::Bench;
use super::storage::settle;
use crate::error::{Error, Result};
use crate::figures::{Line, Ratio, float, note, now, thousands};
use crate::peer::database::{Database, Kind};
use crate::peer::driver::{Answer, Call};
use crate::peer::tidemark::{self, DATABASE, Tidemark};

/// Six hours of scrapes, one every 15 seconds.
const STEPS: u64 = 1_440;
/// The sender's last metric, and the number of its series.
const LAST_METRIC: &str = "metric_4999";
const LAST_METRIC_SERIES: u64 = 2;

/// Measures once, since sizes do not vary between rounds.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let steps = bench.amount(STEPS);
    let mut prometheus = Database::start(Kind::Prometheus).await?;
    let theirs = prometheus.call(&Call::RemoteWrite { url: None, steps }).await?;
    let snapshot = prometheus.call(&Call::Snapshot {}).await?;
    prometheus.wait_until_idle().await?;
    note(&format!("Prometheus: {} samples in {:.1} s", theirs.rows, theirs.seconds));

    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    tidemark::run(&connection, &format!("CREATE DATABASE {DATABASE} KEEP 36500")).await?;
    let url = format!("http://{}/prometheus/v1/remote_write/{DATABASE}", server.http_address()?);
    let ours = prometheus.call(&Call::RemoteWrite { url: Some(&url), steps }).await?;
    note(&format!("Tidemark: {} samples in {:.1} s", ours.rows, ours.seconds));

    let mut lines = vec![Line {
        work: format!("Remote write of {} samples of 5,000 metrics", thousands(float(ours.rows))),
        ours: format!("{} samples/s", thousands(float(ours.rows) / ours.seconds)),
        reference: format!("Prometheus {}", thousands(float(theirs.rows) / theirs.seconds)),
        ratio: Ratio::HigherIsBetter(format!("{:.2}", theirs.seconds / ours.seconds)),
    }];
    tidemark::run(&connection, &format!("FLUSH DATABASE {DATABASE}")).await?;
    server.process.wait_until_idle().await?;
    lines.push(size_line("flushed", &server, &snapshot, ours.rows)?);
    settle(&connection).await?;
    server.process.wait_until_idle().await?;
    lines.push(size_line("compacted", &server, &snapshot, ours.rows)?);
    lines.push(restart_line(bench, server, steps).await?);
    Ok(lines)
}

/// All files but the vnodes' WAL, against Prometheus's blocks.
fn size_line(state: &str, server: &Tidemark, snapshot: &Answer, samples: u64) -> Result<Line> {
    let disk = server.disk_bytes()?;
    let ours = float(disk.files + server.mnode_bytes()?) / float(samples);
    let theirs = float(snapshot.bytes) / float(samples);
    Ok(Line {
        work: format!("Bytes per sample, {state}"),
        ours: format!("{ours:.2} in {} files", thousands(float(disk.file_count))),
        reference: format!("Prometheus {theirs:.2} in {} files", snapshot.files),
        ratio: Ratio::LowerIsBetter(format!("{:.2}", ours / theirs)),
    })
}

/// The time from killing the server until it has counted the samples of one metric.
async fn restart_line(bench: &Bench, server: Tidemark, steps: u64) -> Result<Line> {
    let started = now();
    let server = server.restart(&bench.tidemark)?;
    let samples = tidemark::count_rows(&server.connect().await?, LAST_METRIC).await?;
    let seconds = started.elapsed().as_secs_f64();
    if samples != steps * LAST_METRIC_SERIES {
        return Err(Error::Odd(format!("{LAST_METRIC} has {samples} samples after {steps} scrapes")));
    }
    Ok(Line {
        work: "Restart with those metrics, until a query has answered".into(),
        ours: format!("{seconds:.2} s"),
        reference: String::new(),
        ratio: Ratio::None,
    })
}
