//! Sensor readings with the irregularities that windows, interpolation and ASOF joins exist for.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use arrow_array::{ArrayRef, Float64Array, Int32Array, RecordBatch, TimestampMillisecondArray};
use arrow_ipc::writer::FileWriter;
use arrow_schema::{DataType, Field, Schema, TimeUnit};
use client::Connection;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::error::{Error, Result};
use crate::peer::database::Database;
use crate::peer::driver::Call;
use crate::peer::tidemark::{DATABASE, run};

/// The time before the first row of every device, in milliseconds.
pub const BEGIN_MS: i64 = 1_700_000_000_000;
/// Rows of one write.
const WRITE_ROWS: u64 = 10_000;
const COLUMNS: [(&str, &str); 4] =
    [("device", "INT"), ("ts", "TIMESTAMP"), ("reading", "DOUBLE"), ("state", "INT")];

/// A super table in Tidemark, and a table with a `device` column in DuckDB.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    /// The child tables are called `{name}_{device}`.
    pub name: &'static str,
    pub devices: u64,
    /// Rows of each device.
    pub rows: u64,
    /// The mean time between two rows, apart from gaps.
    pub period_ms: i64,
    pub seed: u64,
    /// Whether readings only rise, apart from a reset in one row of 5,000.
    pub is_counter: bool,
}

impl Table {
    /// The time that the rows of a device would cover without gaps.
    pub fn span_ms(&self) -> i64 {
        i64::try_from(self.rows).unwrap_or(0) * self.period_ms
    }

    /// Creates the table in both systems and writes the same rows. `file` carries them to DuckDB.
    pub async fn load(&self, ours: &Connection, duckdb: &mut Database, file: &Path) -> Result<()> {
        let name = self.name;
        let columns = "ts TIMESTAMP, reading DOUBLE, state INT";
        run(ours, &format!("CREATE STABLE {name} ({columns}) TAGS (device INT)")).await?;
        let children =
            (0..self.devices).map(|device| format!(" {name}_{device} USING {name} TAGS ({device})"));
        run(ours, &format!("CREATE TABLE{}", children.collect::<String>())).await?;

        let (writer, schema) = (ours.writer(DATABASE, name).await?, Arc::new(schema()));
        let created = File::create(file).map_err(Error::io("cannot create the file of rows"))?;
        let mut arrow = FileWriter::try_new_buffered(created, &schema).map_err(Error::peer("Arrow"))?;
        let mut random = SmallRng::seed_from_u64(self.seed);
        for device in 0..self.devices {
            let mut sensor =
                Sensor { time_ms: BEGIN_MS, hundredths: 2_000, state: 0, is_counter: self.is_counter };
            for first in (0..self.rows.div_ceil(WRITE_ROWS)).map(|write| write * WRITE_ROWS) {
                let rows = usize::try_from(WRITE_ROWS.min(self.rows - first)).unwrap_or(0);
                let columns = sensor.read(rows, self.period_ms, &mut random);
                let mut batch = writer.batch()?;
                for (column, array) in batch.columns().iter_mut().zip(&columns) {
                    column.append_array(Arc::clone(array))?;
                }
                let table = batch.table(&format!("{name}_{device}"))?;
                batch.rows_of(table, rows);
                writer.write(batch).await?;

                let devices = Int32Array::from_value(i32::try_from(device).unwrap_or(0), rows);
                let columns = [Arc::new(devices) as ArrayRef].into_iter().chain(columns).collect();
                let batch = RecordBatch::try_new(Arc::clone(&schema), columns);
                batch.and_then(|batch| arrow.write(&batch)).map_err(Error::peer("Arrow"))?;
            }
        }
        writer.flush().await?;
        arrow.finish().map_err(Error::peer("Arrow"))?;

        duckdb.call(&Call::Create { table: name, columns: COLUMNS.to_vec() }).await?;
        duckdb.ingest(file).await?;
        duckdb.call(&Call::Settle {}).await.map(drop)
    }
}

fn schema() -> Schema {
    let time = DataType::Timestamp(TimeUnit::Millisecond, None);
    let fields = COLUMNS.into_iter().zip([DataType::Int32, time, DataType::Float64, DataType::Int32]);
    Schema::new(fields.map(|((name, _), kind)| Field::new(name, kind, true)).collect::<Vec<_>>())
}

/// The latest row of a device.
struct Sensor {
    time_ms: i64,
    hundredths: i32,
    state: i32,
    is_counter: bool,
}

impl Sensor {
    /// The next rows. Steps vary by 20%. One row in 200 follows a gap of 10 to 30 periods, one reading in 100 is NULL,
    /// and the state changes every 100 rows on average.
    fn read(&mut self, rows: usize, period_ms: i64, random: &mut SmallRng) -> [ArrayRef; 3] {
        let (mut times, mut readings, mut states) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..rows {
            self.time_ms += period_ms + random.random_range(-period_ms / 5..=period_ms / 5);
            if random.random_ratio(1, 200) {
                self.time_ms += random.random_range(10 * period_ms..=30 * period_ms);
            }
            self.hundredths = if !self.is_counter {
                (self.hundredths + random.random_range(-10..=10)).clamp(0, 4_000)
            } else if random.random_ratio(1, 5_000) {
                0
            } else {
                self.hundredths + random.random_range(0..=20)
            };
            if random.random_ratio(1, 100) {
                self.state = (self.state + random.random_range(1..4)) % 4;
            }
            times.push(self.time_ms);
            readings.push((!random.random_ratio(1, 100)).then_some(f64::from(self.hundredths) / 100.0));
            states.push(self.state);
        }
        [
            Arc::new(TimestampMillisecondArray::from(times)),
            Arc::new(Float64Array::from(readings)),
            Arc::new(Int32Array::from(states)),
        ]
    }
}
