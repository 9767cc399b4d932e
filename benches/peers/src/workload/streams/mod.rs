//! Streams: a rollup under load, the delay of a result, and the cost of a row after a long history.

pub mod history;
mod latency;
mod rollup;

use std::sync::Arc;
use std::time::Duration;

use arrow_array::{ArrayRef, Float32Array, Int32Array, TimestampMillisecondArray};
use client::{Connection, Value, Writer};

use super::Bench;
use crate::error::{Error, Result};
use crate::figures::{Line, now};
use crate::load::Schema;
use crate::peer::tidemark::{self, DATABASE, STABLE};

/// The start of a minute.
const FIRST_MS: i64 = 1_700_000_040_000;
const PATIENCE: Duration = Duration::from_mins(5);
const TARGET: &str = "results";

/// Measures the delay and the rollup.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let mut lines = vec![latency::run(bench).await?];
    lines.extend(rollup::run(bench).await?);
    Ok(lines)
}

/// Creates a stream of each device's windows. Its target has the number of rows as `n`.
async fn create_stream(connection: &Connection, options: &str, window: &str) -> Result<()> {
    let select = format!(
        "SELECT _wstart, count(*) AS n, avg(current) AS mean, max(voltage) AS peak \
         FROM {DATABASE}.{STABLE} PARTITION BY tbname {window}"
    );
    tidemark::run(connection, &format!("CREATE STREAM bench {options} INTO {DATABASE}.{TARGET} AS {select}"))
        .await
}

/// Waits for lag 0, and returns how long that took.
async fn catch_up(connection: &Connection) -> Result<Duration> {
    let started = now();
    while number(connection, "SELECT `lag` FROM information_schema.ins_streams").await? != Some(0) {
        if started.elapsed() > PATIENCE {
            return Err(Error::Odd("the stream does not catch up".into()));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(started.elapsed())
}

/// Fails unless the target's windows hold `rows` rows together.
async fn check_rows(connection: &Connection, rows: u64) -> Result<()> {
    match number(connection, &format!("SELECT sum(n) FROM {DATABASE}.{TARGET}")).await?.unwrap_or(0) {
        counted if counted == rows => Ok(()),
        counted => Err(Error::Odd(format!("the windows hold {counted} rows instead of {rows}"))),
    }
}

async fn number(connection: &Connection, sql: &str) -> Result<Option<u64>> {
    let rows = connection.sql(sql).await?.rows().await?;
    Ok(rows.iter().next().map(|row| row.get(0)).transpose()?.flatten())
}

/// Columns of meter rows. `time_and_voltage` maps a row's number to its milliseconds after [`FIRST_MS`] and its voltage.
fn columns(rows: std::ops::Range<u64>, time_and_voltage: impl Fn(u64) -> (u64, u64)) -> Vec<ArrayRef> {
    let time = |row| FIRST_MS + time_and_voltage(row).0.cast_signed();
    let voltage = |row| i32::try_from(time_and_voltage(row).1).unwrap_or(i32::MAX);
    vec![
        Arc::new(TimestampMillisecondArray::from_iter_values(rows.clone().map(time))),
        Arc::new(Float32Array::from_iter_values(rows.clone().map(|row| Schema::meter_values(row).0))),
        Arc::new(Int32Array::from_iter_values(rows.clone().map(voltage))),
        Arc::new(Float32Array::from_iter_values(rows.map(|row| Schema::meter_values(row).2))),
    ]
}

/// Queues one write with the same rows for each of `devices`.
async fn write(writer: &Writer, devices: std::ops::Range<u64>, columns: &[ArrayRef]) -> Result<()> {
    let mut batch = writer.batch()?;
    for device in devices {
        let child = batch.child(&format!("d{device}"), &[Value::Int(0)])?;
        batch.push_arrays(child, columns)?;
    }
    Ok(writer.write(batch).await?)
}
