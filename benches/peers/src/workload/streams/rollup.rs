//! A one-minute rollup of 10,000 devices at 1 M rows/s, against the same writes without a stream.

use std::time::Duration;

use tokio::time::interval;

use super::{catch_up, check_rows, columns, create_stream, write};
use crate::error::Result;
use crate::figures::{Cost, Line, Meter, thousands};
use crate::load::Schema;
use crate::peer::tidemark::Tidemark;
use crate::workload::Bench;

const DEVICES: u64 = 10_000;
/// A write has one second of 100 devices.
const WRITE_DEVICES: u64 = 100;
const DEVICE_ROWS: u64 = 100;
const PERIOD: Duration = Duration::from_millis(10);
/// One window closes on the way.
const SECONDS: u64 = 70;
const REFERENCE_SECONDS: u64 = 15;
const RATE_MIN: f64 = 980_000.0;
const CATCH_UP_MAX: Duration = Duration::from_secs(10);

/// One round for each trigger, because a round takes over a minute.
pub(super) async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let rows = |seconds| seconds * DEVICES * DEVICE_ROWS;
    let (seconds, bare_seconds) = (bench.amount(SECONDS), bench.amount(REFERENCE_SECONDS));
    let (bare, _) = measure(bench, None, bare_seconds).await?;
    let bare_us = bare.cpu_us_each(rows(bare_seconds));
    let mut lines = Vec::new();
    for trigger in ["WINDOW_CLOSE", "AT_ONCE"] {
        let (cost, behind) = measure(bench, Some(trigger), seconds).await?;
        let (rate, us) = (cost.rate(rows(seconds)), cost.cpu_us_each(rows(seconds)));
        lines.push(Line {
            work: format!("One-minute rollup of 10,000 devices, {trigger}"),
            ours: format!(
                "{} rows/s, lag 0 after {:.1} s ({us:.2} us a row)",
                thousands(rate),
                behind.as_secs_f64()
            ),
            reference: format!("without the stream: {bare_us:.2} us a row"),
            ratio: format!("{:.1} of its CPU", us / bare_us),
            aim: "keeps up with 1 M rows/s",
            met: rate >= RATE_MIN && behind <= CATCH_UP_MAX,
        });
    }
    Ok(lines)
}

/// The cost of the writes, and the time from the last one until lag is 0.
async fn measure(bench: &Bench, trigger: Option<&str>, seconds: u64) -> Result<(Cost, Duration)> {
    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    if let Some(trigger) = trigger {
        create_stream(&connection, &format!("TRIGGER {trigger} WATERMARK 2s"), "INTERVAL(1m)").await?;
    }
    let writer = server.writer(16).await?;
    let (meter, mut ticks) = (Meter::start(&server.process)?, interval(PERIOD));
    for second in 0..seconds {
        let rows =
            columns(second * DEVICE_ROWS..(second + 1) * DEVICE_ROWS, |row| (row * 10, 198 + row % 44));
        for first in (0..DEVICES / WRITE_DEVICES).map(|write| write * WRITE_DEVICES) {
            ticks.tick().await;
            write(&writer, first..first + WRITE_DEVICES, &rows).await?;
        }
    }
    writer.flush().await?;
    let cost = meter.stop()?;
    let Some(trigger) = trigger else { return Ok((cost, Duration::ZERO)) };
    let behind = catch_up(&connection).await?;
    let emitted_seconds = if trigger == "AT_ONCE" { seconds } else { seconds.saturating_sub(3) / 60 * 60 };
    check_rows(&connection, emitted_seconds * DEVICES * DEVICE_ROWS).await?;
    Ok((cost, behind))
}
