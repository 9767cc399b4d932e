//! Rows written a second.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{ArrayRef, Float32Array, Int32Array, TimestampMillisecondArray};
use client::{Connection, Table, Value};
use model::{Error, Result};
use tokio::task::JoinSet;

use crate::args::{WriteMode, WriteOrder};
use crate::report::{Report, float, now};
use crate::target::{DATABASE, ROW_BYTES, Target, file_write_mb_s};
use crate::values::{Meters, Reading};

/// First instant, and the pause between two of one table.
const FIRST_MS: i64 = 1_700_000_000_000;
const STEP_MS: i64 = 1_000;

/// What to write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) tables: u64,
    /// Of each table.
    pub(super) rows: u64,
    /// Rows of one write.
    pub(super) batch: u64,
    pub(super) clients: u32,
    pub(super) mode: WriteMode,
    pub(super) order: WriteOrder,
}

impl Load {
    pub(super) fn total(self) -> u64 {
        self.tables * self.rows
    }
}

/// Rows of one table within a write: table, first row, rows.
type Run = (u64, u64, u64);

/// A write as its client gives it away: what is measured is neither making up values nor printing them.
enum Write {
    /// Columns of all rows, and tables with how many of them each has.
    Columns([ArrayRef; 4], Vec<(u64, usize)>),
    Sql(String),
}

pub(super) async fn run(target: &mut Target, load: Load) -> Result<Report> {
    let connection = target.connect().await?;
    target.fresh_database(&connection, 2).await?;
    create_tables(&connection, load.tables).await?;
    let Written { seconds, mut times, server_cpu, client_cpu, anonymous_bytes } =
        write_all(target, load).await?;
    let log_bytes = target.disk_bytes().map(|bytes| bytes.log);
    // Killed with all of it in the log, unless it was too much for memory.
    let restart = target.crash_and_restart()?;
    let file_bytes = target.flushed_bytes(&connection).await?;
    let rows = float(load.total());
    let mut report = Report::default();
    report.asked("benchmark", "write");
    report.asked("mode", format!("{:?}", load.mode).to_lowercase());
    report.asked("order", format!("{:?}", load.order).to_lowercase());
    report.asked("tables", load.tables);
    report.asked("rows_per_table", load.rows);
    report.asked("batch", load.batch);
    report.asked("clients", load.clients);
    report.measured("rows", load.total());
    report.measured("seconds", seconds);
    report.measured("rows_per_s", rows / seconds);
    report.measured("mb_per_s", rows * float(ROW_BYTES) / 1e6 / seconds);
    // Of a statement; the columnar writer has many writes under way, none of which is waited for.
    report.measured_times(&mut times);
    report.measured("bytes_per_row", file_bytes.map(|bytes| float(bytes) / rows));
    report.measured("log_bytes_per_row", log_bytes.map(|bytes| float(bytes) / rows));
    report.measured("log_mb_per_s", log_bytes.map(|bytes| float(bytes) / 1e6 / seconds));
    report.measured("server_cpu_s_per_mrow", server_cpu.map(|cpu| cpu / rows * 1e6));
    report.measured("client_cpu_s_per_mrow", client_cpu.map(|cpu| cpu / rows * 1e6));
    report.measured("server_rss_anon_mb_max", anonymous_bytes.map(|bytes| float(bytes) / 1e6));
    report.measured("restart_after_kill_s", restart.map(|time| time.as_secs_f64()));
    report.reference("file_mb_per_s", file_write_mb_s(log_bytes.unwrap_or(0))?);
    report.reference_times("ping_", &mut target.ping_times().await?);
    Ok(report)
}

/// How writing went.
pub(super) struct Written {
    /// All of it.
    pub(super) seconds: f64,
    /// Each statement, in SQL mode.
    pub(super) times: Vec<Duration>,
    /// CPU seconds.
    server_cpu: Option<f64>,
    client_cpu: Option<f64>,
    /// The most that our own server held at a time.
    anonymous_bytes: Option<u64>,
}

/// Writes everything with as many connections as asked.
pub(super) async fn write_all(target: &Target, load: Load) -> Result<Written> {
    let clients = u64::from(load.clients.max(1));
    let mut work = Vec::new();
    for client in 0..clients {
        let mut meters = Meters::default();
        let runs = writes_of(load, client, clients);
        let writes: Vec<_> = runs.map(|runs| make(load.mode, &mut meters, &runs)).collect();
        work.push((target.connect().await?, writes));
    }
    let cpu = || (target.cpu_seconds(), tool_common::child::cpu_seconds(std::process::id()));
    let (server_before, client_before) = cpu();
    let started = now();
    let mut tasks = JoinSet::new();
    for (connection, writes) in work {
        tasks.spawn(async move { write(&connection, writes).await });
    }
    let (mut times, mut anonymous_bytes) = (Vec::new(), None);
    let mut looks = tokio::time::interval(Duration::from_millis(50));
    loop {
        tokio::select! {
            done = tasks.join_next() => match done {
                Some(done) => times.extend(done.map_err(Error::internal)??),
                None => break,
            },
            _ = looks.tick() => anonymous_bytes = anonymous_bytes.max(target.anonymous_bytes()),
        }
    }
    let seconds = started.elapsed().as_secs_f64();
    let (server, client) = cpu();
    let spent =
        |after: Option<f64>, before| after.zip(before).map(|(after, before): (f64, f64)| after - before);
    let (server_cpu, client_cpu) = (spent(server, server_before), spent(client, client_before));
    Ok(Written { seconds, times, server_cpu, client_cpu, anonymous_bytes })
}

async fn create_tables(connection: &Connection, tables: u64) -> Result<()> {
    const PER_STATEMENT: u64 = 1_000;
    for first in (0..tables).step_by(1_000) {
        let mut sql = String::from("CREATE TABLE");
        for table in first..(first + PER_STATEMENT).min(tables) {
            // Writing to a string cannot fail.
            let _ = write!(
                sql,
                " {DATABASE}.d{table} USING {DATABASE}.meters TAGS ({}, 'somewhere')",
                table % 10
            );
        }
        connection.sql(&sql).await?.rows().await?;
    }
    Ok(())
}

/// The writes of one client, each of about `batch` rows.
fn writes_of(load: Load, client: u64, clients: u64) -> Box<dyn Iterator<Item = Vec<Run>>> {
    let mine: Vec<u64> = (client..load.tables).step_by(usize::try_from(clients).unwrap_or(1)).collect();
    let batch = usize::try_from(load.batch.max(1)).unwrap_or(usize::MAX);
    match load.order {
        WriteOrder::Device => {
            let mut writes = Vec::new();
            let mut write = Vec::new();
            let mut room = load.batch.max(1);
            for table in mine {
                let mut first = 0;
                while first < load.rows {
                    let rows = room.min(load.rows - first);
                    write.push((table, first, rows));
                    first += rows;
                    room -= rows;
                    if room == 0 {
                        writes.push(std::mem::take(&mut write));
                        room = load.batch.max(1);
                    }
                }
            }
            writes.extend((!write.is_empty()).then_some(write));
            Box::new(writes.into_iter())
        }
        WriteOrder::Time => {
            let at_once = move |row| mine.iter().map(|table| (*table, row, 1)).collect::<Vec<Run>>();
            let mut rows = (0..load.rows).flat_map(at_once);
            let write = move || Some(rows.by_ref().take(batch).collect::<Vec<_>>());
            Box::new(std::iter::from_fn(write).take_while(|write| !write.is_empty()))
        }
    }
}

fn instant(row: u64) -> i64 {
    FIRST_MS + i64::try_from(row).unwrap_or(0) * STEP_MS
}

fn make(mode: WriteMode, meters: &mut Meters, runs: &[Run]) -> Write {
    let mut times = Vec::new();
    let mut readings: Vec<Reading> = Vec::new();
    let mut tables = Vec::with_capacity(runs.len());
    for (table, first, rows) in runs {
        let count = usize::try_from(*rows).unwrap_or(usize::MAX);
        times.extend((*first..first + rows).map(instant));
        readings.extend(meters.read(*table).take(count));
        tables.push((*table, count));
    }
    if mode == WriteMode::Sql {
        return Write::Sql(insert(&tables, &times, &readings));
    }
    let columns: [ArrayRef; 4] = [
        Arc::new(TimestampMillisecondArray::from(times)),
        Arc::new(Float32Array::from_iter_values(readings.iter().map(|reading| reading.current))),
        Arc::new(Int32Array::from_iter_values(readings.iter().map(|reading| reading.voltage))),
        Arc::new(Float32Array::from_iter_values(readings.iter().map(|reading| reading.phase))),
    ];
    Write::Columns(columns, tables)
}

fn insert(tables: &[(u64, usize)], times: &[i64], readings: &[Reading]) -> String {
    let mut sql = String::from("INSERT INTO");
    let mut rows = times.iter().zip(readings);
    for (table, count) in tables {
        let _ = write!(sql, " {DATABASE}.d{table} VALUES");
        for (time, Reading { current, voltage, phase }) in rows.by_ref().take(*count) {
            let _ = write!(sql, " ({time},{current},{voltage},{phase})");
        }
    }
    sql
}

/// Gives away the writes of one client; how long each statement took.
async fn write(connection: &Connection, writes: Vec<Write>) -> Result<Vec<Duration>> {
    let writer = connection.writer(DATABASE, "meters").await?;
    let mut batch = writer.batch()?;
    // By the table's number. In time order, a hash lookup would be a large part of each row's cost.
    let mut known: Vec<Option<Table>> = Vec::new();
    let mut times = Vec::new();
    for write in writes {
        match write {
            Write::Columns(columns, tables) => {
                for (column, values) in batch.columns().iter_mut().zip(columns) {
                    column.append_array(values)?;
                }
                for (table, rows) in tables {
                    let number = usize::try_from(table).map_err(Error::internal)?;
                    if number >= known.len() {
                        known.resize(number + 1, None);
                    }
                    let child = match known[number] {
                        Some(child) => child,
                        None => {
                            let tags = [Value::Int(0), Value::Text(String::new())];
                            *known[number].insert(batch.child(&format!("d{table}"), &tags)?)
                        }
                    };
                    batch.rows_of(child, rows);
                }
                writer.write(batch.take()).await?;
            }
            Write::Sql(sql) => {
                let started = now();
                connection.sql(&sql).await?.rows().await?;
                times.push(started.elapsed());
            }
        }
    }
    writer.flush().await?;
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_written_once() {
        for order in [WriteOrder::Device, WriteOrder::Time] {
            let load = Load { tables: 7, rows: 10, batch: 4, clients: 3, mode: WriteMode::Columnar, order };
            let mut rows = std::collections::BTreeSet::new();
            for client in 0..3 {
                for run in writes_of(load, client, 3).flatten() {
                    assert!((run.1..run.1 + run.2).all(|row| rows.insert((run.0, row))), "{order:?} twice");
                }
            }
            assert_eq!(rows.len(), 70, "{order:?}");
        }
    }
}
