//! Children created a second, what each takes in memory, and how quick they are to find.

use std::fmt::Write as _;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float32Array, TimestampMillisecondArray};
use client::{Connection, Value};
use model::{Error, Result};

use crate::args::CreateMode;
use crate::report::{Report, float, now};
use crate::target::{DATABASE, Target};

/// Groups that the children are spread over, and places.
const GROUPS: u64 = 1_000;
const PLACES: u64 = 100;
/// Runs of each query after the first; the median is told.
const RUNS: usize = 5;

/// What to create.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) tables: u64,
    /// Tables of one statement or write.
    pub(super) batch: u64,
    pub(super) clients: u32,
    pub(super) mode: CreateMode,
}

pub(super) async fn run(target: &mut Target, load: Load) -> Result<Report> {
    let connection = target.connect().await?;
    target.fresh_database(&connection, 2).await?;
    let stable = format!(
        "CREATE STABLE {DATABASE}.devices (ts TIMESTAMP, v FLOAT) \
         TAGS (groupid INT, location VARCHAR(24), serial INT)"
    );
    connection.sql(&stable).await?.rows().await?;
    let (memory_before, cpu_before) = (target.anonymous_bytes(), target.cpu_seconds());
    let started = now();
    create_all(target, load).await?;
    let seconds = started.elapsed().as_secs_f64();
    let cpu = target.cpu_seconds().zip(cpu_before).map(|(after, before)| after - before);
    let log_bytes = target.disk_bytes().map(|bytes| bytes.log);
    let tables = float(load.tables);
    let per_table = |bytes: Option<u64>, before: Option<u64>| {
        bytes.zip(before).map(|(after, before)| float(after.saturating_sub(before)) / tables)
    };
    let mut report = Report::default();
    report.asked("benchmark", "tables");
    report.asked("mode", format!("{:?}", load.mode).to_lowercase());
    report.asked("tables", load.tables);
    report.asked("batch", load.batch);
    report.asked("clients", load.clients);
    report.measured("seconds", seconds);
    report.measured("tables_per_s", tables / seconds);
    report.measured("server_cpu_s_per_mtable", cpu.map(|cpu| cpu / tables * 1e6));
    report.measured("memory_bytes_per_table", per_table(target.anonymous_bytes(), memory_before));
    report.measured("log_bytes_per_table", log_bytes.map(|bytes| float(bytes) / tables));

    // Killed before there is a checkpoint, then after.
    report.measured("restart_from_log_s", target.crash_and_restart()?.map(|time| time.as_secs_f64()));
    let connection = target.connect().await?;
    let flush = format!("FLUSH DATABASE {DATABASE}");
    report.measured("checkpoint_ms", time_of(&connection, &flush).await?.1);
    let alter = format!("ALTER TABLE {DATABASE}.t0 SET TAG groupid = 0");
    time_of(&connection, &alter).await?;
    report.measured("checkpoint_of_one_change_ms", time_of(&connection, &flush).await?.1);
    let restarted = target.crash_and_restart()?;
    report.measured("restart_from_checkpoint_s", restarted.map(|time| time.as_secs_f64()));
    report.measured("restarted_bytes_per_table", per_table(target.anonymous_bytes(), memory_before));

    let connection = target.connect().await?;
    find(&connection, load.tables, &mut report).await?;
    report.measured("searched_bytes_per_table", per_table(target.anonymous_bytes(), memory_before));
    report.reference_times("ping_", &mut target.ping_times().await?);
    Ok(report)
}

/// Asks for children by their tags, and makes sure that it is told of all of them.
async fn find(connection: &Connection, tables: u64, report: &mut Report) -> Result<()> {
    let of = |share: u64, number: u64| tables / share + u64::from(tables % share > number);
    let last = tables - 1;
    let conditions = [
        ("group", "groupid = 5".to_owned(), of(GROUPS, 5)),
        ("place", "location IN ('place 7', 'place 8')".to_owned(), of(PLACES, 7) + of(PLACES, 8)),
        ("range", format!("serial >= {}", tables - tables.min(100)), tables.min(100)),
        ("both", "groupid = 5 AND location = 'place 5'".to_owned(), of(GROUPS, 5)),
        ("name", format!("tbname = 't{last}'"), 1),
    ];
    for (name, condition, expected) in conditions {
        let sql = format!("SELECT TAGS tbname, serial FROM {DATABASE}.devices WHERE {condition}");
        let (found, first) = time_of(connection, &sql).await?;
        if found != expected {
            let what = format!("{condition}: {found} tables found, expected {expected}");
            return Err(Error::internal(what));
        }
        let mut times = Vec::with_capacity(RUNS);
        for _ in 0..RUNS {
            times.push(time_of(connection, &sql).await?.1);
        }
        times.sort_by(f64::total_cmp);
        // The first asks what values there are.
        report.measured(&format!("by_{name}_first_ms"), first);
        report.measured(&format!("by_{name}_ms"), times.get(RUNS / 2).copied());
    }
    Ok(())
}

/// Rows of an answer, and the milliseconds until all of them were there.
async fn time_of(connection: &Connection, sql: &str) -> Result<(u64, f64)> {
    let started = now();
    let rows = connection.sql(sql).await?.rows().await?;
    Ok((rows.len() as u64, started.elapsed().as_secs_f64() * 1e3))
}

async fn create_all(target: &Target, load: Load) -> Result<()> {
    let clients = u64::from(load.clients.max(1));
    let mut tasks = Vec::new();
    for client in 0..clients {
        let connection = target.connect().await?;
        tasks.push(tokio::spawn(async move {
            let (from, to) = (load.tables * client / clients, load.tables * (client + 1) / clients);
            create(&connection, load, from, to).await
        }));
    }
    for task in tasks {
        task.await.map_err(Error::internal)??;
    }
    Ok(())
}

async fn create(connection: &Connection, load: Load, from: u64, to: u64) -> Result<()> {
    let writer = connection.writer(DATABASE, "devices").await?;
    let mut first = from;
    while first < to {
        let tables = first..to.min(first + load.batch.max(1));
        first = tables.end;
        if load.mode == CreateMode::Columnar {
            let mut batch = writer.batch()?;
            for table in tables {
                let tags =
                    [Value::Int(int(table % GROUPS)), Value::Text(place(table)), Value::Int(int(table))];
                let child = batch.child(&format!("t{table}"), &tags)?;
                batch.push_arrays(child, &row())?;
            }
            writer.write(batch).await?;
            continue;
        }
        let mut sql = String::from(if load.mode == CreateMode::Sql { "CREATE TABLE" } else { "INSERT INTO" });
        for table in tables {
            // Writing to a string cannot fail.
            let _ = write!(
                sql,
                " {DATABASE}.t{table} USING {DATABASE}.devices TAGS ({}, '{}', {table})",
                table % GROUPS,
                place(table)
            );
            if load.mode == CreateMode::Insert {
                let _ = write!(sql, " VALUES ({FIRST_MS}, 0.5)");
            }
        }
        connection.sql(&sql).await?.rows().await?;
    }
    writer.flush().await?;
    Ok(())
}

const FIRST_MS: i64 = 1_700_000_000_000;

fn row() -> [ArrayRef; 2] {
    [
        Arc::new(TimestampMillisecondArray::from_iter_values([FIRST_MS])),
        Arc::new(Float32Array::from_iter_values([0.5])),
    ]
}

fn place(table: u64) -> String {
    format!("place {}", table % PLACES)
}

fn int(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
