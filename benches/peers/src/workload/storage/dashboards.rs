//! Dashboards query the newest minutes while time-ordered writes and a consumer run. Each is compared with its own figure
//! without the others.

use std::path::Path;
use std::time::{Duration, Instant};

use arrow_array::cast::AsArray as _;
use arrow_array::types::TimestampMillisecondType;
use client::{Connection, Consumer, ConsumerSettings};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::ours::Ours;
use crate::data::{Amount, Kind, Order, Write};
use crate::error::{Error, Result};
use crate::figures::{Latency, Line, Ratio, count, float, median, note, now, thousands};
use crate::peer::tidemark::Topic;
use crate::workload::Bench;

/// Half an hour of 1,000 meters. Each later write holds one second of all of them.
const HISTORY: Amount = Amount { kind: Kind::Meters, devices: 1_000, first: 0, rows: 1_800 };
/// Writes at the highest rate. A paced phase sends a part of them.
const WRITES: u64 = 10_000;
const PACED_WRITES: u64 = 300;
/// 100,000 rows a second.
const WRITE_PERIOD: Duration = Duration::from_millis(10);
const WRITES_IN_FLIGHT: usize = 16;
const QUERY_PERIOD: Duration = Duration::from_millis(20);
/// The seconds that a dashboard shows.
const SHOWN_SECONDS: u64 = 300;
/// Queried in turn. Their number is odd, so that the median lies within the times of one panel.
const PANELS: [&str; 5] = [
    "SELECT _wstart, AVG(current), MAX(voltage) FROM meters WHERE ts >= $begin INTERVAL(10s)",
    "SELECT groupid, AVG(current) FROM meters WHERE ts >= $begin GROUP BY groupid",
    "SELECT tbname, MAX(current) AS peak FROM meters WHERE ts >= $begin GROUP BY tbname ORDER BY peak DESC LIMIT 10",
    "SELECT tbname, LAST_ROW(current) FROM meters PARTITION BY tbname",
    "SELECT ts, current, voltage, phase FROM d7 WHERE ts >= $begin",
];
/// A consumer that gets nothing for so long has lost rows.
pub(super) const STALL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writing {
    /// None, for as long as the paced writes would take.
    Off,
    Paced,
    Unpaced,
}

/// What runs at the same time.
#[derive(Clone, Copy, Debug)]
struct Phase {
    writing: Writing,
    has_consumer: bool,
    has_dashboards: bool,
}

/// What a phase has measured. The parts that did not run have no times.
struct Figures {
    queries: Vec<Duration>,
    deliveries: Vec<Duration>,
    rows_per_s: f64,
}

/// Measures.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let amount = Amount { first: HISTORY.rows, rows: bench.amount(WRITES), ..HISTORY };
    let writes = amount.writes_of(0..amount.devices, Order::Time, amount.devices);
    let paced =
        Vec::from_iter(writes.iter().zip(0..bench.amount(PACED_WRITES)).map(|(write, _)| write.clone()));
    let (binary, all) =
        (&bench.tidemark, Phase { writing: Writing::Paced, has_consumer: true, has_dashboards: true });
    let (mut queries, mut queries_alone) = (Vec::new(), Vec::new());
    let (mut deliveries, mut deliveries_alone) = (Vec::new(), Vec::new());
    let (mut rates, mut rates_alone) = (Vec::new(), Vec::new());
    for round in 0..bench.rounds {
        let together = all.run(binary, &paced).await?;
        queries.push(Latency::of(together.queries)?);
        deliveries.push(Latency::of(together.deliveries)?);
        let phase = Phase { writing: Writing::Off, has_consumer: false, ..all };
        queries_alone.push(Latency::of(phase.run(binary, &paced).await?.queries)?);
        let phase = Phase { has_dashboards: false, ..all };
        deliveries_alone.push(Latency::of(phase.run(binary, &paced).await?.deliveries)?);
        let phase = Phase { writing: Writing::Unpaced, ..all };
        rates.push(phase.run(binary, &writes).await?.rows_per_s);
        let phase = Phase { has_consumer: false, has_dashboards: false, ..phase };
        rates_alone.push(phase.run(binary, &writes).await?.rows_per_s);
        note(&format!("round {round}: {:?} {:?} {:.0?}", queries.last(), deliveries.last(), rates.last()));
    }
    let kept = median(rates.iter().zip(&rates_alone).map(|(rate, alone)| rate / alone));
    Ok(vec![
        latency_line(
            "50 dashboard queries/s over the newest five minutes, beside 100,000 rows/s and a consumer",
            &queries,
            &queries_alone,
        ),
        latency_line(
            "Write to delivery of 1,000-row writes at 100,000 rows/s, beside those dashboards",
            &deliveries,
            &deliveries_alone,
        ),
        Line {
            work: "Highest rate of those writes, beside the dashboards and the consumer".into(),
            ours: format!("{} rows/s", thousands(median(rates))),
            reference: format!("alone: {} rows/s", thousands(median(rates_alone))),
            ratio: Ratio::HigherIsBetter(format!("{kept:.2}")),
        },
    ])
}

fn latency_line(work: &str, together: &[Latency], alone: &[Latency]) -> Line {
    let (p50, p99) = Latency::ratio(together, alone);
    Line {
        work: work.into(),
        ours: Latency::median(together).text(),
        reference: format!("alone: {}", Latency::median(alone).text()),
        ratio: Ratio::LowerIsBetter(format!("p50 {p50:.2}, p99 {p99:.2}")),
    }
}

impl Phase {
    /// Runs on a new server, so that every phase starts from the same state.
    async fn run(self, binary: &Path, writes: &[Write]) -> Result<Figures> {
        let ours = Ours::start(binary, HISTORY).await?;
        ours.create().await?;
        ours.create_children().await?;
        ours.write(&ours.shares(Order::Time)).await?;
        let writer = ours.server.writer(WRITES_IN_FLIGHT).await?;
        let consumer = if self.has_consumer { Some(subscribe(&ours).await?) } else { None };
        let consuming = consumer.map(|consumer| tokio::spawn(consume(consumer, writes.len())));
        let (newest, shown) = watch::channel(HISTORY.rows);
        let connection = ours.connection()?.clone();
        let querying = self.has_dashboards.then(|| tokio::spawn(query(connection, shown, QUERY_PERIOD)));

        let (started, mut ticks, mut sent) = (now(), interval(WRITE_PERIOD), Vec::new());
        if self.writing == Writing::Off {
            sleep(WRITE_PERIOD.mul_f64(float(count(writes.len())))).await;
        } else {
            for write in writes {
                if self.writing == Writing::Paced {
                    ticks.tick().await;
                }
                sent.push(now());
                ours.send(&writer, write).await?;
                newest.send_modify(|second| *second += 1);
            }
            writer.flush().await?;
        }
        let rows_per_s = float(count(sent.len()) * HISTORY.devices) / started.elapsed().as_secs_f64();
        drop(newest);

        let queries = match querying {
            Some(task) => task.await??,
            None => Vec::new(),
        };
        let arrived = match consuming {
            Some(task) => task.await??,
            None => Vec::new(),
        };
        let deliveries =
            arrived.iter().zip(&sent).map(|(arrived, sent)| arrived.duration_since(*sent)).collect();
        Ok(Figures { queries, deliveries, rows_per_s })
    }
}

/// Queries the panels in turn until the sender of the newest second is dropped, and returns their times.
pub(super) async fn query(
    connection: Connection,
    newest: watch::Receiver<u64>,
    period: Duration,
) -> Result<Vec<Duration>> {
    let (mut ticks, mut times) = (interval(period), Vec::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for panel in PANELS.into_iter().cycle() {
        ticks.tick().await;
        let begin = HISTORY.kind.instant(*newest.borrow() - SHOWN_SECONDS);
        let (sql, started) = (panel.replace("$begin", &begin.to_string()), now());
        let rows = connection.sql(&sql).await?.rows().await?;
        times.push(started.elapsed());
        if rows.is_empty() {
            return Err(Error::Odd(format!("no rows: {sql}")));
        }
        if newest.has_changed().is_err() {
            break;
        }
    }
    Ok(times)
}

pub(super) async fn subscribe(ours: &Ours) -> Result<Consumer> {
    let connection = ours.server.connect().await?;
    Topic::Query.create(&connection).await?;
    let mut settings = ConsumerSettings::new("live");
    settings.min_poll_rows = 1;
    let consumer = connection.consumer_with(settings)?;
    consumer.subscribe([Topic::Query.name()]).await?;
    // Resolves `latest`: what is written from here on is delivered.
    consumer.poll(Duration::from_millis(300)).await?;
    Ok(consumer)
}

/// Returns for each write when its last row arrived.
async fn consume(consumer: Consumer, writes: usize) -> Result<Vec<Instant>> {
    let first_ms = HISTORY.end();
    let (mut arrived, mut missing) = (vec![now(); writes], count(writes) * HISTORY.devices);
    while missing > 0 {
        let message = consumer.poll(STALL).await?;
        let message = message.ok_or_else(|| Error::Odd(format!("{missing} rows were not delivered")))?;
        let polled = now();
        for block in message.blocks() {
            let times = block.batch().column(0).as_primitive_opt::<TimestampMillisecondType>();
            for ms in times.ok_or_else(|| Error::Odd("the first column is no timestamp".into()))?.values() {
                let write = usize::try_from((ms - first_ms).div_euclid(1_000)).ok();
                let write = write.and_then(|write| arrived.get_mut(write));
                *write.ok_or_else(|| Error::Odd(format!("a row arrived that was not sent: ts={ms}")))? =
                    polled;
            }
        }
        missing = missing.saturating_sub(count(message.rows_len()));
    }
    Ok(arrived)
}
