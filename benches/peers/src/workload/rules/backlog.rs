//! The memory that a queue takes for a backlog, against one of a tenth of the size.

use std::time::Duration;

use client::Connection;

use super::{filter, save, set_root, type_switch};
use crate::error::{Error, Result};
use crate::figures::{Line, Ratio, float, median, note, now, thousands};
use crate::load::{Load, Schema};
use crate::peer::tidemark::{self, DATABASE, Tidemark, Topic};
use crate::workload::Bench;

const ROWS: [u64; 2] = [10_000_000, 1_000_000];
const ROWS_PER_WRITE: u64 = 100;
const POLL: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_mins(10);

pub(super) async fn run(bench: &Bench) -> Result<Line> {
    let (rows, mut rounds) = (ROWS.map(|rows| bench.amount(rows)), Vec::new());
    for round in 0..bench.rounds {
        rounds.push([peak_mib(bench, rows[0]).await?, peak_mib(bench, rows[1]).await?]);
        note(&format!("round {round}: {:?}", rounds.last()));
    }
    let ratio = median(rounds.iter().map(|[large, small]| large / small));
    let [ours, reference] = [0, 1].map(|side| {
        format!(
            "{} messages: {:.0} MiB",
            thousands(float(rows[side])),
            median(rounds.iter().map(|round| round[side]))
        )
    });
    Ok(Line {
        work: "Peak memory of the whole server while a queue processes a backlog".into(),
        ours,
        reference,
        ratio: Ratio::LowerIsBetter(format!("{ratio:.2}")),
    })
}

async fn peak_mib(bench: &Bench, rows: u64) -> Result<f64> {
    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    Topic::Stable.create(&connection).await?;
    let load =
        Load { schema: Schema::Meters, tables: 100, writes: rows / ROWS_PER_WRITE, rows: ROWS_PER_WRITE };
    load.write(&server.writer(16).await?, 0).await?;
    tidemark::run(&connection, &format!("FLUSH DATABASE {DATABASE}")).await?;
    // Otherwise the memory that writing has left behind would count.
    let server = server.restart(&bench.tidemark)?;
    let connection = server.connect().await?;

    set_root(&connection, &[type_switch(), filter("return msg.voltage > 100;"), save()]).await?;
    let bind = format!("ALTER QUEUE Main BIND TOPIC {} FROM EARLIEST", Topic::Stable.name());
    tidemark::run(&connection, &bind).await?;
    let (started, mut peak) = (now(), 0.0_f64);
    while processed(&connection).await? < load.total_rows() {
        if started.elapsed() > PATIENCE {
            return Err(Error::Odd("the queue has not processed its backlog".into()));
        }
        peak = peak.max(server.process.anon_bytes()?);
        tokio::time::sleep(POLL).await;
    }
    Ok(peak / float(1 << 20))
}

/// The successful messages of Main, which is listed first.
async fn processed(connection: &Connection) -> Result<u64> {
    let queues = connection.sql("SHOW QUEUES").await?.rows().await?;
    let count = queues.iter().next().map(|main| main.by_name::<Option<u64>>("successful")).transpose()?;
    Ok(count.flatten().unwrap_or(0))
}
