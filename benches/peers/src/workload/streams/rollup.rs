//! A five-second rollup of 10,000 devices at 1 M rows/s, against the same writes without a stream.

use std::time::Duration;

use tokio::time::interval;

use super::{catch_up, check_rows, columns, create_stream, write};
use crate::error::Result;
use crate::figures::{Cost, Line, Meter, Ratio, median, thousands};
use crate::load::Schema;
use crate::peer::tidemark::Tidemark;
use crate::workload::Bench;

const DEVICES: u64 = 10_000;
/// A write has one second of 100 devices.
const WRITE_DEVICES: u64 = 100;
const DEVICE_ROWS: u64 = 100;
const PERIOD: Duration = Duration::from_millis(10);
const WINDOW_SECONDS: u64 = 5;
/// One window closes on the way.
const SECONDS: u64 = 8;
const TRIGGERS: [&str; 2] = ["WINDOW_CLOSE", "AT_ONCE"];

pub(super) async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let seconds = bench.amount(SECONDS);
    let rows = seconds * DEVICES * DEVICE_ROWS;
    let mut bare = Vec::new();
    let mut by_trigger = TRIGGERS.map(|trigger| (trigger, Vec::new(), Vec::new()));
    for _ in 0..bench.rounds {
        bare.push(measure(bench, None, seconds).await?.0);
        for (trigger, costs, behind_s) in &mut by_trigger {
            let (cost, behind) = measure(bench, Some(*trigger), seconds).await?;
            costs.push(cost);
            behind_s.push(behind.as_secs_f64());
        }
    }
    let bare_us = Cost::median(&bare).cpu_us_each(rows);
    let lines = by_trigger.map(|(trigger, costs, behind_s)| {
        let cost = Cost::median(&costs);
        let (rate, us) = (thousands(cost.rate(rows)), cost.cpu_us_each(rows));
        Line {
            work: format!("Rollup of 10,000 devices over {WINDOW_SECONDS} s, {trigger}"),
            ours: format!("{rate} rows/s, lag 0 after {:.1} s ({us:.2} us a row)", median(behind_s)),
            reference: format!("without the stream: {bare_us:.2} us a row"),
            ratio: Ratio::LowerIsBetter(format!("{:.1} of its CPU", us / bare_us)),
        }
    });
    Ok(lines.into())
}

/// The cost of the writes, and the time from the last one until lag is 0.
async fn measure(bench: &Bench, trigger: Option<&str>, seconds: u64) -> Result<(Cost, Duration)> {
    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    if let Some(trigger) = trigger {
        let window = format!("INTERVAL({WINDOW_SECONDS}s)");
        create_stream(&connection, &format!("TRIGGER {trigger} WATERMARK 2s"), &window).await?;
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
    let emitted_seconds = if trigger == "AT_ONCE" {
        seconds
    } else {
        seconds.saturating_sub(3) / WINDOW_SECONDS * WINDOW_SECONDS
    };
    check_rows(&connection, emitted_seconds * DEVICES * DEVICE_ROWS).await?;
    Ok((cost, behind))
}
