//! The time from a write to the delivery of its AT_ONCE result, against the delivery of the written row itself.

use std::time::Duration;

use client::{AutoOffsetReset, ConsumerSettings};
use futures::future::try_join;
use tokio::time::interval;

use super::{TARGET, catch_up, columns, create_stream, write};
use crate::error::{Error, Result};
use crate::figures::{Latency, Line, Ratio, count, note, now};
use crate::load::Schema;
use crate::peer::tidemark::{DATABASE, STABLE, Tidemark, create_topic};
use crate::workload::Bench;

const DEVICES: u64 = 1_000;
const PERIOD: Duration = Duration::from_millis(1);
const WRITES: u64 = 5_000;
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) async fn run(bench: &Bench) -> Result<Line> {
    let (mut ours, mut direct) = (Vec::new(), Vec::new());
    for round in 0..bench.rounds {
        ours.push(measure(bench, true).await?);
        direct.push(measure(bench, false).await?);
        note(&format!("round {round}: {:?} {:?}", ours.last(), direct.last()));
    }
    let (_, ratio) = Latency::ratio(&ours, &direct);
    let [ours, direct] = [ours, direct].map(|rounds| Latency::median(&rounds));
    Ok(Line {
        work: "Write to AT_ONCE result at 1,000 rows/s over 1,000 devices".into(),
        ours: ours.text(),
        reference: format!("write to delivery without a stream: {}", direct.text()),
        ratio: Ratio::LowerIsBetter(format!("{ratio:.1} of its p99")),
    })
}

async fn measure(bench: &Bench, has_stream: bool) -> Result<Latency> {
    let server = Tidemark::start(&bench.tidemark)?;
    let (connection, writes) = (server.connect().await?, bench.amount(WRITES));
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    let select = match has_stream {
        true => {
            create_stream(&connection, "TRIGGER AT_ONCE", "INTERVAL(1m)").await?;
            format!("SELECT peak FROM {DATABASE}.{TARGET}")
        }
        false => format!("SELECT voltage FROM {DATABASE}.{STABLE}"),
    };
    create_topic(&connection, "results", &select).await?;
    let writer = server.writer(16).await?;
    write(&writer, 0..DEVICES, &columns(0..1, |_| (0, 0))).await?;
    writer.flush().await?;
    if has_stream {
        catch_up(&connection).await?;
    }
    let mut config = ConsumerSettings::new("bench");
    config.auto_offset_reset = AutoOffsetReset::Latest;
    let consumer = connection.consumer_with(config)?;
    consumer.subscribe(["results".to_owned()]).await?;
    consumer.poll(Duration::from_secs(1)).await?;

    // The voltage is the write's number, so a window's maximum names the newest write in it.
    let send = async {
        let (mut ticks, mut sent) = (interval(PERIOD), Vec::new());
        for number in 0..writes {
            ticks.tick().await;
            sent.push(now());
            let device = number % DEVICES;
            write(&writer, device..device + 1, &columns(number..number + 1, |row| (row + 1, row))).await?;
        }
        Ok::<_, Error>(sent)
    };
    let receive = async {
        let mut received = std::collections::BTreeMap::new();
        while count(received.len()) < writes {
            let message = consumer.poll(PATIENCE).await?;
            let message =
                message.ok_or_else(|| Error::Odd(format!("only {} results arrived", received.len())))?;
            for row in message.rows() {
                // A result also covers the device's earlier writes.
                for number in
                    std::iter::successors(Some(row.get::<u64>(0)?), |number| number.checked_sub(DEVICES))
                {
                    received.entry(number).or_insert_with(now);
                }
            }
        }
        Ok(received)
    };
    let (sent, received) = try_join(send, receive).await?;
    Latency::of(sent.iter().zip(received.into_values()).map(|(sent, received)| received - *sent).collect())
}
