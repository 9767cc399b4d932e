//! 5,000 metrics of a few series each arrive by remote write (`python/remote_write.py`), while a consumer reads and a
//! dashboard queries. The references are Prometheus, and a tenth of the scrapes without the consumer and the dashboard.

use std::time::Duration;

use client::{Connection, Consumer, ConsumerSettings};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::Bench;
use super::query_times::QueryTimes;
use super::storage::settle;
use crate::error::{Error, Result};
use crate::figures::{Latency, Line, Ratio, count, float, note, now, thousands};
use crate::peer::database::{Database, Kind};
use crate::peer::driver::{Answer, Call};
use crate::peer::tidemark::{self, DATABASE, Tidemark, Topic};

/// Six hours of scrapes.
const STEPS: u64 = 1_440;
/// Leaves each tenth a scrape after the one that creates the tables.
const STEPS_MIN: u64 = 20;
// These four are the sender's.
const METRICS: u64 = 5_000;
const SERIES: u64 = 19_995;
const BEGIN_MS: u64 = 1_767_225_600_000;
const PERIOD_MS: u64 = 15_000;
/// The sender's last metric, and the number of its series.
const LAST_METRIC: &str = "metric_4999";
const LAST_METRIC_SERIES: u64 = 2;
/// A quarter of an hour.
const RECENT_STEPS: u64 = 60;
const DASHBOARD_PERIOD: Duration = Duration::from_millis(200);
/// A consumer that gets nothing for so long has lost samples.
const STALL: Duration = Duration::from_mins(1);

/// A server that has been restarted and flushed after its writes.
struct Stored {
    server: Tidemark,
    restart_s: f64,
    recent: QueryTimes,
}

/// Measures once, whatever the number of rounds.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let steps = bench.amount(STEPS).max(STEPS_MIN);
    let mut prometheus = Database::start(Kind::Prometheus).await?;
    let theirs = prometheus.call(&Call::RemoteWrite { url: None, steps }).await?;
    let snapshot = prometheus.call(&Call::Snapshot {}).await?;
    prometheus.wait_until_idle().await?;
    note(&format!("Prometheus: {} samples in {:.1} s", theirs.rows, theirs.seconds));

    let server = start(bench).await?;
    let alone = write(&mut prometheus, &server, steps / 10).await?;
    let Stored { server, restart_s: small_restart_s, recent: small } =
        restart(bench, server, steps / 10).await?;
    drop(server);

    let server = start(bench).await?;
    let (ours, dashboard, consumer_lag_s) = write_beside_readers(&mut prometheus, &server, steps).await?;
    let Stored { server, restart_s, recent } = restart(bench, server, steps).await?;

    // The first scrape creates the tables, and would make the first tenth look slow.
    let tenth = alone.ms.len();
    let first_rate = |sent: &Answer| rate(sent.ms.iter().take(tenth).skip(1));
    let (first, last) = (first_rate(&ours), rate(ours.ms.iter().rev().take(tenth)));
    let samples = thousands(float(ours.rows));
    let mut lines = vec![
        rate_line(
            "Remote write of 5,000 metrics, the first tenth alone",
            first_rate(&alone),
            "Prometheus",
            first_rate(&theirs),
        ),
        rate_line(
            &format!("All {samples} samples, beside a consumer and a dashboard"),
            rate(ours.ms.iter()),
            "Prometheus alone",
            rate(theirs.ms.iter()),
        ),
        rate_line("The last tenth of them", last, "the first tenth", first),
        Line {
            work: "The dashboard's queries, and the consumer".into(),
            ours: format!("{}; the consumer ends {consumer_lag_s:.1} s later", dashboard.text()),
            reference: String::new(),
            ratio: Ratio::None,
        },
        time_line("Restart after SIGKILL, until a query has answered", "s", restart_s, small_restart_s),
        time_line("A metric's newest quarter of an hour, first run", "ms", recent.first_ms, small.first_ms),
        time_line("The same of other metrics", "ms", recent.later_ms, small.later_ms),
        size_line("flushed", &server, &snapshot, ours.rows)?,
    ];
    settle(&server.connect().await?).await?;
    server.process.wait_until_idle().await?;
    lines.push(size_line("compacted", &server, &snapshot, ours.rows)?);
    Ok(lines)
}

async fn start(bench: &Bench) -> Result<Tidemark> {
    let server = Tidemark::start(&bench.tidemark)?;
    // By default the whole WAL would stay on disk. What the consumer has not read still does.
    let options = "KEEP 36500 WAL_RETENTION_PERIOD 30 WAL_UNREAD_PERIOD 604800";
    tidemark::create_database(&server.connect().await?, options).await?;
    Ok(server)
}

/// Lets Prometheus's driver send the scrapes to `server`.
async fn write(sender: &mut Database, server: &Tidemark, steps: u64) -> Result<Answer> {
    let url = format!("http://{}/prometheus/v1/remote_write/{DATABASE}", server.http_address()?);
    let sent = sender.call(&Call::RemoteWrite { url: Some(&url), steps }).await?;
    note(&format!("Tidemark: {} samples in {:.1} s", sent.rows, sent.seconds));
    Ok(sent)
}

/// Also returns the dashboard's times, and the seconds from the last write until the consumer had every sample.
async fn write_beside_readers(
    sender: &mut Database,
    server: &Tidemark,
    steps: u64,
) -> Result<(Answer, Latency, f64)> {
    let connection = server.connect().await?;
    Topic::Database.create(&connection).await?;
    let mut settings = ConsumerSettings::new("live");
    settings.min_poll_rows = 1;
    let consumer = connection.consumer_with(settings)?;
    consumer.subscribe([Topic::Database.name()]).await?;
    // Resolves `latest`: what is written from here on is delivered.
    consumer.poll(Duration::from_millis(300)).await?;
    let (delivered, shown) = watch::channel(0);
    let consuming = tokio::spawn(consume(consumer, steps * SERIES, delivered));
    let querying = tokio::spawn(query(server.connect().await?, shown));
    let ((sent, written), consumed, queries) = tokio::try_join!(
        async { write(sender, server, steps).await.map(|sent| (sent, now())) },
        async { consuming.await.map_err(Error::from)?.map(|()| now()) },
        async { querying.await.map_err(Error::from)? },
    )?;
    Ok((sent, Latency::of(queries)?, consumed.saturating_duration_since(written).as_secs_f64()))
}

/// Reads `samples`, and tells `delivered` how many scrapes they make so far.
async fn consume(consumer: Consumer, samples: u64, delivered: watch::Sender<u64>) -> Result<()> {
    let mut read = 0_u64;
    while read < samples {
        let message = consumer.poll(STALL).await?;
        let message = message.ok_or_else(|| Error::Odd(format!("{read} of {samples} samples arrived")))?;
        read += count(message.rows_len());
        delivered.send_replace(read / SERIES);
    }
    Ok(())
}

/// Queries one metric after another until the consumer ends, and returns the times.
async fn query(connection: Connection, mut scrapes: watch::Receiver<u64>) -> Result<Vec<Duration>> {
    // The tables exist by then.
    let is_ready = scrapes.wait_for(|scrapes| *scrapes > 1).await.is_ok();
    let (mut ticks, mut times) = (interval(DASHBOARD_PERIOD), Vec::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while is_ready && scrapes.has_changed().is_ok() {
        ticks.tick().await;
        let steps = *scrapes.borrow();
        let (sql, started) = (recent_sql(steps, count(times.len())), now());
        let rows = connection.sql(&sql).await?.rows().await?;
        times.push(started.elapsed());
        if rows.is_empty() {
            return Err(Error::Odd(format!("no rows: {sql}")));
        }
    }
    Ok(times)
}

/// The last quarter of an hour of `steps` scrapes. Each run has another metric.
fn recent_sql(steps: u64, run: u64) -> String {
    let (metric, begin) = (run * 97 % METRICS, BEGIN_MS + steps.saturating_sub(RECENT_STEPS) * PERIOD_MS);
    format!(
        "SELECT `instance`, _wstart, AVG(_value) FROM {DATABASE}.metric_{metric} \
         WHERE _ts >= {begin} PARTITION BY `instance` INTERVAL(1m)"
    )
}

/// Times a restart without a flush. Then it flushes, restarts again and times queries with empty caches.
async fn restart(bench: &Bench, server: Tidemark, steps: u64) -> Result<Stored> {
    let started = now();
    let server = server.restart(&bench.tidemark)?;
    let connection = server.connect().await?;
    let samples = tidemark::count_rows(&connection, LAST_METRIC).await?;
    let restart_s = started.elapsed().as_secs_f64();
    if samples != steps * LAST_METRIC_SERIES {
        return Err(Error::Odd(format!("{LAST_METRIC} has {samples} samples after {steps} scrapes")));
    }
    tidemark::run(&connection, &format!("FLUSH DATABASE {DATABASE}")).await?;
    server.process.wait_until_idle().await?;
    let server = server.restart(&bench.tidemark)?;
    let connection = server.connect().await?;
    let recent = QueryTimes::measure(&connection, &|run| recent_sql(steps, run)).await?;
    server.process.wait_until_idle().await?;
    Ok(Stored { server, restart_s, recent })
}

/// Samples per second, from the milliseconds that each scrape took.
fn rate<'a>(scrapes: impl Iterator<Item = &'a f64>) -> f64 {
    let (samples, ms) = scrapes.fold((0_u64, 0.0_f64), |(samples, total), ms| (samples + SERIES, total + ms));
    float(samples) * 1e3 / ms
}

fn rate_line(work: &str, ours: f64, reference: &str, theirs: f64) -> Line {
    Line {
        work: work.into(),
        ours: format!("{} samples/s", thousands(ours)),
        reference: format!("{reference}: {}", thousands(theirs)),
        ratio: Ratio::HigherIsBetter(format!("{:.2}", ours / theirs)),
    }
}

fn time_line(work: &str, unit: &str, large: f64, small: f64) -> Line {
    Line {
        work: work.into(),
        ours: format!("{large:.2} {unit}"),
        reference: format!("with a tenth of the samples: {small:.2} {unit}"),
        ratio: Ratio::LowerIsBetter(format!("{:.2}", large / small)),
    }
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
