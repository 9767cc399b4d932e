//! A billion rows in time order are written to a server with the memory of a 2 GiB container, while a consumer reads and
//! a dashboard queries. The reference is the same run with 10 M rows.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use arrow_array::TimestampMillisecondArray;
use client::Consumer;
use model::Code;
use tokio::sync::watch;
use tokio::time::interval;

use super::dashboards::{STALL, query, subscribe};
use super::ours::Ours;
use crate::data::{Amount, Kind, Order, WRITE_ROWS, Write};
use crate::error::{Error, Result};
use crate::figures::{Latency, Line, Ratio, count, float, note, now, thousands};
use crate::peer::tidemark::{self, DATABASE, Tidemark};
use crate::workload::Bench;
use crate::workload::query_times::QueryTimes;

/// These values are generated once, and written again in each lap with later times.
const LAP: Amount = Amount { kind: Kind::Meters, devices: 1_000, first: 0, rows: 10_000 };
const LAPS: u64 = 100;
/// A meter reports every ten seconds, so that one lap is longer than a day.
const STEP_SECONDS: u64 = 10;
const DAY_SECONDS: u64 = 86_400;
const CAP_BYTES: u64 = 2 << 30;
const MIB: f64 = 1_048_576.0;
/// The writer waits for its acknowledgements after so many writes, and the dashboard moves on. Divides a tenth of a lap.
const BURST_WRITES: usize = 20;
const DASHBOARD_PERIOD: Duration = Duration::from_millis(200);
const MEMORY_PERIOD: Duration = Duration::from_millis(50);
/// Queries of all rows, whose work or memory grows with them. Each has a small result.
const WHOLE_QUERIES: [(&str, &str); 7] = [
    (
        "Each device's days",
        "SELECT COUNT(*) FROM (SELECT AVG(current) a FROM $meters PARTITION BY tbname INTERVAL(1d)) WHERE a > 0",
    ),
    ("The ten largest values", "SELECT ts, current FROM $meters ORDER BY current DESC LIMIT 10"),
    (
        "DIFF by a tag and name",
        "SELECT MAX(d) FROM (SELECT DIFF(voltage) d FROM $meters PARTITION BY groupid, tbname)",
    ),
    ("A median", "SELECT APERCENTILE(current, 50) FROM $meters"),
    (
        "A group for each row",
        "SELECT MAX(n) FROM (SELECT COUNT(*) n FROM $meters GROUP BY ts, current, phase)",
    ),
    ("A sort of all rows", "SELECT ts, current FROM $meters ORDER BY current LIMIT 1 OFFSET 900000000"),
    (
        "A join of all rows",
        "SELECT COUNT(*) FROM $meters a JOIN $meters b ON a.ts = b.ts AND a.tbname = b.tbname",
    ),
];
/// Such a query that takes longer has neither answered nor named a limit.
const WHOLE_QUERY_TIME_MAX: Duration = Duration::from_mins(15);
/// Far below the default, which a small disk could not hold.
const SPILL_BYTES: u64 = 2 << 30;

/// What one run has measured.
struct Figures {
    load: Load,
    peak_bytes: f64,
    restart_s: f64,
    recent: QueryTimes,
    day: QueryTimes,
    /// One line for each of [`WHOLE_QUERIES`].
    whole: Vec<Line>,
}

struct Load {
    /// Rows per second in each tenth of the rows.
    rates: Vec<f64>,
    dashboard: Latency,
    /// From the last acknowledgement until the consumer had every row.
    consumer_lag_s: f64,
}

/// Measures once, whatever the number of rounds.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let (laps, mut writes) = (bench.amount(LAPS), LAP.writes(Order::Time));
    let small = measure(&bench.tidemark, &mut writes, 1).await?;
    let large = measure(&bench.tidemark, &mut writes, laps).await?;
    let rates = &large.load.rates;
    let (first, last) = rates.first().zip(rates.last()).ok_or_else(|| Error::Odd("no writes".into()))?;
    let against_small = |work: &str, unit: &str, figure: &dyn Fn(&Figures) -> f64| Line {
        work: work.into(),
        ours: format!("{:.2} {unit}", figure(&large)),
        reference: format!("at 10 M rows: {:.2} {unit}", figure(&small)),
        ratio: Ratio::LowerIsBetter(format!("{:.2}", figure(&large) / figure(&small))),
    };
    let mut lines = vec![
        Line {
            work: format!(
                "The last tenth of {} rows, beside a consumer and a dashboard",
                thousands(float(laps * LAP.total()))
            ),
            ours: format!(
                "{} rows/s; the consumer ends {:.1} s later",
                thousands(*last),
                large.load.consumer_lag_s
            ),
            reference: format!("the first tenth: {} rows/s", thousands(*first)),
            ratio: Ratio::HigherIsBetter(format!("{:.2}", last / first)),
        },
        Line {
            work: "Peak memory during the load".into(),
            ours: format!("{:.0} MiB", large.peak_bytes / MIB),
            reference: format!("the cap: {:.0} MiB", float(CAP_BYTES) / MIB),
            ratio: against_cap(large.peak_bytes),
        },
        against_small("The dashboard's queries, p50", "ms", &|run| run.load.dashboard.p50_ms),
        against_small("The dashboard's queries, p99", "ms", &|run| run.load.dashboard.p99_ms),
        against_small("Restart after SIGKILL, until a query has answered", "s", &|run| run.restart_s),
        against_small("The newest quarter of an hour, first run", "ms", &|run| run.recent.first_ms),
        against_small("The newest quarter of an hour, later runs", "ms", &|run| run.recent.later_ms),
        against_small("One device's day, first run", "ms", &|run| run.day.first_ms),
        against_small("One device's day, other devices", "ms", &|run| run.day.later_ms),
    ];
    lines.extend(large.whole);
    Ok(lines)
}

fn against_cap(peak_bytes: f64) -> Ratio {
    Ratio::LowerIsBetter(format!("{:.2}", peak_bytes / float(CAP_BYTES)))
}

/// Runs `work` and returns the server's peak memory. Above [`CAP_BYTES`], it abandons the work and fails, and the caller
/// kills the server as a container would. `RLIMIT_DATA` cannot do that: it counts the address space that the allocator
/// reserves, which is over 1 GiB in an idle server.
async fn capped(server: &Tidemark, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let watched = async {
        let mut ticks = interval(MEMORY_PERIOD);
        tokio::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                _ = ticks.tick() => check_cap(server.process.anon_bytes()?)?,
            }
        }
    };
    let peak_bytes = server.process.peak_anon_bytes(MEMORY_PERIOD, watched).await?;
    check_cap(peak_bytes).map(|()| peak_bytes)
}

fn check_cap(bytes: f64) -> Result<()> {
    if bytes > float(CAP_BYTES) {
        return Err(Error::Odd(format!("the server exceeded the cap with {:.0} MiB", bytes / MIB)));
    }
    Ok(())
}

/// The budget that the server chooses in a container of [`CAP_BYTES`].
fn cap_memory(command: &mut Command) {
    command.arg("--memory-bytes").arg((CAP_BYTES / 2).to_string());
    command.arg("--query-spill-bytes").arg(SPILL_BYTES.to_string());
}

/// Loads, restarts and queries a new server.
async fn measure(binary: &Path, writes: &mut [Write], laps: u64) -> Result<Figures> {
    let ours = Ours::connect(Tidemark::start_with(binary, cap_memory)?, LAP).await?;
    ours.create().await?;
    ours.create_children().await?;
    // By default the whole WAL would stay on disk. What the consumer has not read still does.
    let retention = format!("ALTER DATABASE {DATABASE} WAL_RETENTION_PERIOD 30 WAL_UNREAD_PERIOD 604800");
    tidemark::run(ours.connection()?, &retention).await?;
    let mut loaded = None;
    let work = async {
        loaded = Some(load(&ours, writes, laps).await?);
        Ok::<(), Error>(())
    };
    let peak_bytes = capped(&ours.server, work).await?;
    let load = loaded.ok_or_else(|| Error::Odd("the load did not end".into()))?;

    let started = now();
    let server = ours.server.restart_with(binary, cap_memory)?;
    let connection = server.connect().await?;
    tidemark::run(&connection, &format!("SELECT LAST_ROW(ts) FROM {DATABASE}.meters")).await?;
    let restart_s = started.elapsed().as_secs_f64();
    note(&format!("peak {:.0} MiB, restart {restart_s:.2} s", peak_bytes / MIB));

    // Both sizes are queried from files and with empty caches, wherever their last flush happened to be.
    tidemark::run(&connection, &format!("FLUSH DATABASE {DATABASE}")).await?;
    server.process.wait_until_idle().await?;
    let server = server.restart_with(binary, cap_memory)?;
    let connection = server.connect().await?;
    let seconds = laps * LAP.rows * STEP_SECONDS;
    let recent = QueryTimes::measure(&connection, &|_| recent_sql(seconds)).await?;
    let day = QueryTimes::measure(&connection, &|run| day_sql(seconds, run)).await?;
    let rows = tidemark::count_rows(&connection, LAP.kind.table()).await?;
    if rows != laps * LAP.total() {
        return Err(Error::Odd(format!("{rows} of {} rows are stored", laps * LAP.total())));
    }
    let (mut server, mut whole) = (server, Vec::new());
    for (name, sql) in WHOLE_QUERIES.into_iter().filter(|_| laps > 1) {
        // The memory of one query must not count for the next.
        server = server.restart_with(binary, cap_memory)?;
        whole.push(whole_query(&server, name, sql).await?);
    }
    Ok(Figures { load, peak_bytes, restart_s, recent, day, whole })
}

/// Shows whether a query answers or names its limit, and the server's peak memory meanwhile.
async fn whole_query(server: &Tidemark, name: &str, sql: &str) -> Result<Line> {
    let sql = sql.replace("$meters", &format!("{DATABASE}.meters"));
    let (connection, started, mut outcome) = (server.connect().await?, now(), String::new());
    let work = async {
        let ask = async { Ok::<_, model::Error>(connection.sql(&sql).await?.rows().await?.len()) };
        outcome = match tokio::time::timeout(WHOLE_QUERY_TIME_MAX, ask).await {
            Ok(Ok(_)) => "answers".to_owned(),
            Ok(Err(error)) if matches!(error.code(), Code::OutOfMemory | Code::NoDiskSpace) => {
                format!("names its limit ({})", error.message())
            }
            Ok(Err(error)) => return Err(Error::from(error)),
            Err(_) => return Err(Error::Odd("no answer".into())),
        };
        Ok::<(), Error>(())
    };
    let peak_bytes = capped(server, work).await;
    let seconds = started.elapsed().as_secs_f64();
    let (ours, ratio) = match peak_bytes {
        Ok(bytes) => {
            (format!("{outcome} after {seconds:.1} s, at {:.0} MiB", bytes / MIB), against_cap(bytes))
        }
        Err(error) => (format!("{error}, after {seconds:.1} s"), Ratio::Failed),
    };
    note(&format!("{name}: {ours}"));
    let reference = format!("the cap: {:.0} MiB", float(CAP_BYTES) / MIB);
    Ok(Line { work: format!("{name}, over all rows"), ours, reference, ratio })
}

/// Writes beside the consumer and the dashboard. The first failure of any of them ends it.
async fn load(ours: &Ours, writes: &mut [Write], laps: u64) -> Result<Load> {
    let consuming = tokio::spawn(consume(subscribe(ours).await?, laps * LAP.total()));
    let (newest, mut shown) = watch::channel(0);
    let connection = ours.connection()?.clone();
    let querying = tokio::spawn(async move {
        shown.changed().await.map_err(|_| Error::Odd("nothing was written".into()))?;
        query(connection, shown, DASHBOARD_PERIOD).await
    });
    let ((rates, written), consumed, queries) = tokio::try_join!(
        async { write_laps(ours, writes, laps, newest).await.map(|rates| (rates, now())) },
        async { consuming.await.map_err(Error::from)?.map(|()| now()) },
        async { querying.await.map_err(Error::from)? },
    )?;
    let consumer_lag_s = consumed.saturating_duration_since(written).as_secs_f64();
    Ok(Load { rates, dashboard: Latency::of(queries)?, consumer_lag_s })
}

/// Returns the rate of each tenth. `newest` is told the seconds of data that have been acknowledged.
async fn write_laps(
    ours: &Ours,
    writes: &mut [Write],
    laps: u64,
    newest: watch::Sender<u64>,
) -> Result<Vec<f64>> {
    let writer = ours.server.writer(BURST_WRITES).await?;
    let tenth = laps * LAP.total() / 10;
    let (mut rows, mut rates, mut started) = (0_u64, Vec::new(), now());
    for _ in 0..laps {
        for burst in writes.chunks_mut(BURST_WRITES) {
            for write in burst {
                set_times(write, rows);
                ours.send(&writer, write).await?;
                rows += WRITE_ROWS;
            }
            writer.flush().await?;
            newest.send_replace(rows / LAP.devices * STEP_SECONDS);
            if rows.is_multiple_of(tenth) {
                let rate = float(tenth) / started.elapsed().as_secs_f64();
                note(&format!("{rows} rows: {} rows/s", thousands(rate)));
                rates.push(rate);
                started = now();
            }
        }
    }
    Ok(rates)
}

/// Gives a write the times of the rows from number `first` on.
fn set_times(write: &mut Write, first: u64) {
    let times = (first..first + WRITE_ROWS).map(|row| LAP.kind.instant(row / LAP.devices * STEP_SECONDS));
    if let Some(column) = write.columns.first_mut() {
        *column = Arc::new(TimestampMillisecondArray::from_iter_values(times));
    }
}

async fn consume(consumer: Consumer, mut missing: u64) -> Result<()> {
    while missing > 0 {
        let message = consumer.poll(STALL).await?;
        let message = message.ok_or_else(|| Error::Odd(format!("{missing} rows were not delivered")))?;
        missing = missing.saturating_sub(count(message.rows_len()));
    }
    Ok(())
}

/// The last quarter of an hour of `seconds` of data.
fn recent_sql(seconds: u64) -> String {
    let begin = LAP.kind.instant(seconds - 900);
    format!("SELECT groupid, AVG(current) FROM {DATABASE}.meters WHERE ts >= {begin} GROUP BY groupid")
}

/// The day in the middle of `seconds` of data. Each run has another device.
fn day_sql(seconds: u64, run: u64) -> String {
    let first = (seconds - DAY_SECONDS) / 2;
    let (begin, end) = (LAP.kind.instant(first), LAP.kind.instant(first + DAY_SECONDS));
    let device = LAP.kind.device(run * 97 % LAP.devices);
    format!(
        "SELECT _wstart, AVG(current), MAX(voltage) FROM {DATABASE}.{device} \
         WHERE ts >= {begin} AND ts < {end} INTERVAL(10m)"
    )
}
