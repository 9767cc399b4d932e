//! Time of typical queries.

use std::time::Duration;

use client::Connection;
use model::Result;

use crate::args::{WriteMode, WriteOrder};
use crate::report::{Report, float, now};
use crate::target::{DATABASE, Target};
use crate::write::{Load, write_all};

/// Runs of each query after one that warms up; the median is told.
const RUNS: usize = 5;
/// How long the last cache may take to fill.
const FILLED_WITHIN: Duration = Duration::from_mins(1);

pub(super) async fn run(target: &Target, tables: u64, rows: u64) -> Result<Report> {
    let connection = target.connect().await?;
    target.fresh_database(&connection, 2).await?;
    let load = Load {
        tables,
        rows,
        batch: 10_000,
        clients: 4,
        mode: WriteMode::Columnar,
        order: WriteOrder::Device,
    };
    write_all(target, load).await?;
    let log_bytes = target.disk_bytes().map(|bytes| bytes.log);
    let file_bytes = target.flushed_bytes(&connection).await?;
    let cpu_before = target.cpu_seconds();
    let (begun, mut asked) = (now(), 0_u64);
    let mut all = Vec::new();
    let mut report = Report::default();
    report.asked("benchmark", "query");
    report.asked("tables", tables);
    report.asked("rows_per_table", rows);
    report.asked("runs", u64::try_from(RUNS).unwrap_or(0));
    report.measured("rows", load.total());
    let meters = format!("{DATABASE}.meters");
    let last_row = format!("SELECT tbname, LAST_ROW(current) FROM {meters} PARTITION BY tbname");
    let queries = [
        ("count_avg_max_ms", format!("SELECT COUNT(*), AVG(current), MAX(voltage) FROM {meters}")),
        ("one_device_hourly_ms", format!("SELECT _wstart, AVG(current) FROM {DATABASE}.d1 INTERVAL(1h)")),
        ("last_row_of_each_ms", last_row.clone()),
        ("avg_by_tag_ms", format!("SELECT groupid, AVG(current) FROM {meters} GROUP BY groupid")),
    ];
    for (name, sql) in queries {
        let mut times = times_of(&connection, &sql).await?;
        asked += times.len() as u64 + 1;
        report.measured(name, median_ms(&times));
        all.append(&mut times);
    }
    let cpu = target.cpu_seconds().zip(cpu_before).map(|(after, before)| after - before);
    report.measured("queries", asked);
    report.measured("seconds", begun.elapsed().as_secs_f64());
    // Over all queries alike.
    report.measured_times(&mut all);
    let per_row = |bytes: Option<u64>| bytes.map(|bytes| float(bytes) / float(load.total()));
    report.measured("bytes_per_row", per_row(file_bytes));
    report.measured("log_bytes_per_row", per_row(log_bytes));
    report.measured("server_cpu_s_per_query", cpu.map(|cpu| cpu / float(asked)));
    connection
        .sql(&format!("ALTER DATABASE {DATABASE} CACHEMODEL 'both' CACHESIZE 1024"))
        .await?
        .rows()
        .await?;
    let filled = tokio::time::timeout(FILLED_WITHIN, fill_cache(&connection, &last_row, tables)).await;
    let cached = match filled {
        Ok(filled) => {
            filled?;
            median_ms(&times_of(&connection, &last_row).await?)
        }
        Err(_) => None,
    };
    report.measured("last_row_of_each_cached_ms", cached);
    report.reference_times("ping_", &mut target.ping_times().await?);
    Ok(report)
}

/// Of each run but the first, ascending.
async fn times_of(connection: &Connection, sql: &str) -> Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(RUNS);
    for run in 0..=RUNS {
        let started = now();
        connection.sql(sql).await?.rows().await?;
        if run > 0 {
            times.push(started.elapsed());
        }
    }
    times.sort_unstable();
    Ok(times)
}

fn median_ms(times: &[Duration]) -> Option<f64> {
    times.get(times.len() / 2).map(|time| time.as_secs_f64() * 1e3)
}

/// Has a query miss the tables in the last cache, and waits until it holds them.
async fn fill_cache(connection: &Connection, missing: &str, tables: u64) -> Result<()> {
    let held = "SELECT SUM(cacheelements) FROM information_schema.ins_vgroups";
    let held = format!("{held} WHERE db_name = '{DATABASE}'");
    connection.sql(missing).await?.rows().await?;
    loop {
        let rows = connection.sql(&held).await?.rows().await?;
        let count = rows.iter().next().and_then(|row| row.get::<i64>(0).ok());
        if count.is_some_and(|count| count.cast_unsigned() >= tables) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
