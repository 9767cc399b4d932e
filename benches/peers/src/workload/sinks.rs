//! An integration forwards a backlog, and the sink's client library sends the same messages alone.

use std::time::Duration;

use client::Connection;

use super::Bench;
use crate::error::{Error, Result};
use crate::figures::{Cost, Line, Meter, Ratio, count, note, now, thousands};
use crate::load::{Load, Schema, instant};
use crate::peer::sink::{Kind, Reading, Sink};
use crate::peer::tidemark::{self, DATABASE, STABLE, Tidemark, Topic};

const TABLES: u64 = 100;
const ROWS_PER_WRITE: u64 = 10;
/// Each sink with the rows of its backlog, which take a few seconds.
const SINKS: [(Kind, u64); 4] =
    [(Kind::Http, 100_000), (Kind::Mqtt, 300_000), (Kind::Kafka, 300_000), (Kind::Postgresql, 1_000_000)];
/// The pause between two polls is half the estimated time that is left, within these bounds. Each poll costs the server time.
const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(250);
const DELIVERY_TIMEOUT: Duration = Duration::from_mins(2);

/// Measures every sink with its default settings and with others.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for (kind, rows) in SINKS {
        let server = Tidemark::start(&bench.tidemark)?;
        let connection = server.connect().await?;
        server.create(&connection, 1, Schema::Meters).await?;
        Topic::Stable.create(&connection).await?;
        let writes = bench.amount(rows / ROWS_PER_WRITE);
        let load = Load { schema: Schema::Meters, tables: TABLES, writes, rows: ROWS_PER_WRITE };
        load.write(&server.writer(16).await?, 0).await?;
        let (readings, sink) = (readings(&load), Sink::start(kind).await?);
        for &delivery @ (pack, ordering) in deliveries(kind) {
            let (mut ours, mut theirs) = (Vec::new(), Vec::new());
            for round in 0..bench.rounds {
                ours.push(forward(&server, &connection, &sink, delivery, load.total_rows()).await?);
                let meter = Meter::start_all([])?;
                sink.send(&readings, pack).await?;
                theirs.push(meter.stop()?);
                note(&format!("{kind:?}, pack {pack}, round {round}: {:?} {:?}", ours.last(), theirs.last()));
            }
            let (ratio, rows) = (Cost::speed(&ours, &theirs), count(readings.len()));
            let (ours, theirs) = (Cost::median(&ours), Cost::median(&theirs));
            lines.push(Line {
                work: format!("{} sink, packs of {pack}, ordering `{ordering}`", sink.definition().0),
                ours: format!("{}/s ({:.1} us each)", thousands(ours.rate(rows)), ours.cpu_us_each(rows)),
                reference: format!("its client library: {}/s", thousands(theirs.rate(rows))),
                ratio: Ratio::HigherIsBetter(format!("{ratio:.2}")),
            });
        }
    }
    Ok(lines)
}

/// The pack size and the `ordering` of each run, the defaults first. The library has one pack's worth in flight, in any order.
const fn deliveries(kind: Kind) -> &'static [(usize, &'static str)] {
    match kind {
        // Only HTTP keeps a table's order by waiting for each response.
        Kind::Http => &[(50, "originator"), (50, "none"), (2_000, "originator")],
        Kind::Mqtt | Kind::Kafka => &[(50, "originator"), (2_000, "originator")],
        Kind::Postgresql => &[(10_000, "originator"), (2_000, "originator")],
    }
}

/// The time from `ENABLE` until the last offset is committed.
async fn forward(
    server: &Tidemark,
    connection: &Connection,
    sink: &Sink,
    (pack, ordering): (usize, &str),
    rows: u64,
) -> Result<Cost> {
    let ((kind, keys), topic) = (sink.definition(), Topic::Stable.name());
    let delivery = format!("'from' = 'earliest', 'ackStrategy' = 'RETRY_ALL', 'packMaxMessages' = {pack}");
    let delivery = format!("{delivery}, 'ordering' = '{ordering}'");
    let create =
        format!("CREATE INTEGRATION sink TYPE {kind} FROM TOPIC {topic} DISABLED WITH ({keys}, {delivery})");
    tidemark::run(connection, &create).await?;
    let meter = Meter::start(&server.process)?;
    tidemark::run(connection, "ENABLE INTEGRATION sink").await?;
    wait_for(connection, "lag_versions", 0).await?;
    let cost = meter.stop()?;
    wait_for(connection, "processed", rows).await?;
    tidemark::run(connection, "DROP INTEGRATION sink").await?;
    Ok(cost)
}

async fn wait_for(connection: &Connection, column: &str, expected: u64) -> Result<()> {
    let (started, mut first_distance) = (now(), None);
    loop {
        let shown = connection.sql("SHOW INTEGRATIONS").await?.rows().await?;
        let row = shown.iter().next().ok_or_else(|| Error::Odd("the integration is gone".into()))?;
        let distance = row.by_name::<Option<u64>>(column)?.map(|value| value.abs_diff(expected));
        if distance == Some(0) {
            return Ok(());
        }
        if started.elapsed() > DELIVERY_TIMEOUT {
            let row = Vec::from_iter(row.values());
            return Err(Error::Odd(format!("{column} has not reached {expected}: {row:?}")));
        }
        first_distance = first_distance.or(distance);
        let progress = first_distance.zip(distance).filter(|(first, now)| first > now);
        let left = progress
            .map_or(0.0, |(first, now)| started.elapsed().as_secs_f64() * now as f64 / (first - now) as f64);
        tokio::time::sleep(Duration::from_secs_f64(
            (left / 2.0).clamp(POLL_MIN.as_secs_f64(), POLL_MAX.as_secs_f64()),
        ))
        .await;
    }
}

/// Rows like those of `load`, in its order. Encoding them is not timed.
fn readings(load: &Load) -> Vec<Reading> {
    let reading = |n: u64| {
        let (write, topic) = (n / load.rows, Topic::Stable.name());
        let (table, row) =
            (format!("d{}", write % load.tables), write / load.tables * load.rows + n % load.rows);
        let (ts, values @ (current, voltage, phase)) = (instant(row), Schema::meter_values(row));
        let json = format!(
            r#"{{"eventType":"ROW","topic":"{topic}","db":"{DATABASE}","stable":"{STABLE}","table":"{table}","vgroup":2,"version":{write},"ts":{ts},"precision":"ms","row":{{"ts":{ts},"current":{current},"voltage":{voltage},"phase":{phase}}},"metadata":{{"integrationName":"sink"}}}}"#
        );
        Reading { table, ts, values, json: json.into() }
    };
    (0..load.total_rows()).map(reading).collect()
}
