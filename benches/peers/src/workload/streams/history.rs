//! The server's CPU time for each new row, after a long history against a short one, for each kind of window.

use std::time::Duration;

use tokio::time::interval;

use super::{catch_up, check_rows, columns, create_stream, write};
use crate::error::Result;
use crate::figures::{Line, Meter, Ratio, median};
use crate::load::Schema;
use crate::peer::tidemark::{self, DATABASE, Tidemark};
use crate::workload::Bench;

const DEVICES: u64 = 50;
/// Rows of each device.
const SHORT: u64 = 1_000;
const LONG: u64 = 100_000;
const WRITES: u64 = 60;
const WRITE_ROWS: u64 = 10;
/// Long enough for each write to be computed by itself.
const PERIOD: Duration = Duration::from_millis(50);
/// Each of them cuts the rows into windows of 100.
const WINDOWS: [&str; 5] = [
    "INTERVAL(120s)",
    "SESSION(ts, 10s)",
    "STATE_WINDOW((voltage >= 100))",
    "EVENT_WINDOW START WITH voltage % 100 = 0 END WITH voltage % 100 = 99",
    "COUNT_WINDOW(100)",
];

/// One row a second, with a gap of 20 s after each 100.
const fn time_and_voltage(row: u64) -> (u64, u64) {
    ((row + row / 100 * 20) * 1_000, row % 200)
}

/// Measures.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for window in WINDOWS {
        let long_rows = bench.amount(LONG).next_multiple_of(SHORT);
        let (mut short, mut long) = (Vec::new(), Vec::new());
        for _ in 0..bench.rounds {
            short.push(measure(bench, window, SHORT).await?);
            long.push(measure(bench, window, long_rows).await?);
        }
        let (short, long) = (median(short), median(long));
        lines.push(Line {
            work: format!("CPU for a new row, {window}"),
            ours: format!("after {} rows: {long:.1} us", long_rows * DEVICES),
            reference: format!("after {} rows: {short:.1} us", SHORT * DEVICES),
            ratio: Ratio::LowerIsBetter(format!("{:.2}", long / short)),
        });
    }
    Ok(lines)
}

async fn measure(bench: &Bench, window: &str, history: u64) -> Result<f64> {
    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    let writer = server.writer(16).await?;
    for first in (0..history / SHORT).map(|chunk| chunk * SHORT) {
        write(&writer, 0..DEVICES, &columns(first..first + SHORT, time_and_voltage)).await?;
    }
    writer.flush().await?;
    create_stream(&connection, "TRIGGER AT_ONCE WATERMARK 1s FILL_HISTORY 1", window).await?;
    catch_up(&connection).await?;
    tidemark::run(&connection, &format!("FLUSH DATABASE {DATABASE}")).await?;

    let (meter, mut ticks) = (Meter::start(&server.process)?, interval(PERIOD));
    for first in (0..WRITES).map(|write| history + write * WRITE_ROWS) {
        ticks.tick().await;
        write(&writer, 0..DEVICES, &columns(first..first + WRITE_ROWS, time_and_voltage)).await?;
    }
    writer.flush().await?;
    catch_up(&connection).await?;
    let cost = meter.stop()?;
    check_rows(&connection, (history + WRITES * WRITE_ROWS) * DEVICES).await?;
    Ok(cost.cpu_us_each(WRITES * WRITE_ROWS * DEVICES))
}
