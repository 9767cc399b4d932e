//! The time from a write to the delivery of its alarm, against the delivery of the written row itself.

use std::time::Duration;

use client::{AutoOffsetReset, Connection, ConsumerSettings};
use futures::future::try_join;
use serde_json::json;
use tokio::time::interval;

use super::{filter, set_root};
use crate::error::{Error, Result};
use crate::figures::{Latency, Line, Ratio, note, now};
use crate::load::{Load, Schema};
use crate::peer::tidemark::{self, Tidemark, Topic, create_topic};
use crate::workload::Bench;
use crate::workload::mqtt::await_rows;

const WRITE: Load = Load { schema: Schema::Meters, tables: 100, writes: 1, rows: 1 };
const PERIOD: Duration = Duration::from_millis(1);
const WRITES: u64 = 10_000;
const PATIENCE: Duration = Duration::from_secs(20);
const ALARMS: &str = "_executor.alarms";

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
        work: "Write to alarm at 1,000 writes/s, each of which updates an alarm".into(),
        ours: ours.text(),
        reference: format!("write to delivery without a chain: {}", direct.text()),
        ratio: Ratio::LowerIsBetter(format!("{ratio:.1} of its p99")),
    })
}

async fn measure(bench: &Bench, has_chain: bool) -> Result<Latency> {
    let server = Tidemark::start(&bench.tidemark)?;
    let (connection, writes) = (server.connect().await?, bench.amount(WRITES));
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    Topic::Stable.create(&connection).await?;
    let writer = server.writer(16).await?;
    Load { writes: WRITE.tables, ..WRITE }.write(&writer, 0).await?;
    let topic = if has_chain { raise_alarms(&connection).await? } else { Topic::Stable.name() };
    let mut config = ConsumerSettings::new("bench");
    config.auto_offset_reset = AutoOffsetReset::Latest;
    let consumer = connection.consumer_with(config)?;
    consumer.subscribe([topic.to_owned()]).await?;
    consumer.poll(Duration::from_secs(1)).await?;

    let write = async {
        let (mut ticks, mut sent) = (interval(PERIOD), Vec::new());
        for write in 0..writes {
            ticks.tick().await;
            sent.push(now());
            WRITE.write(&writer, WRITE.tables + write).await?;
        }
        Ok::<_, Error>(sent)
    };
    // Each write causes one row. The two streams are matched by rank, which overtaking can only blur.
    let receive = async {
        let mut received = Vec::new();
        while (received.len() as u64) < writes {
            let message = consumer.poll(PATIENCE).await?;
            let message =
                message.ok_or_else(|| Error::Odd(format!("only {} rows arrived", received.len())))?;
            received.extend(message.row_versions().map(|_| now()));
        }
        Ok(received)
    };
    let (sent, received) = try_join(write, receive).await?;
    Latency::of(sent.iter().zip(received).map(|(sent, received)| received - *sent).collect())
}

/// Raises an alarm for each row, and returns a topic of the alarms.
async fn raise_alarms(connection: &Connection) -> Result<&'static str> {
    let details = "return { voltage: msg.voltage, ts: metadata.ts };";
    let alarm = json!({ "alarmType": "High", "scriptLang": "JS", "alarmDetailsBuildJs": details });
    let steps = [
        super::type_switch(),
        filter("return msg.voltage > 100;"),
        ("action.TbCreateAlarmNode", alarm, "Created"),
    ];
    set_root(connection, &steps).await?;
    let bind = format!("ALTER QUEUE Main BIND TOPIC {} FROM EARLIEST", Topic::Stable.name());
    tidemark::run(connection, &bind).await?;
    await_rows(connection, ALARMS, WRITE.tables).await?;
    create_topic(connection, "alarms", &format!("STABLE {ALARMS}")).await.map(|()| "alarms")
}
