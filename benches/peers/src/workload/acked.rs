//! A backlog of small writes, each of which is committed, against NATS' acknowledged messages.

use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy};
use async_nats::jetstream::stream::Stream;
use futures::StreamExt as _;

use super::Bench;
use super::backlog::{self, Commits, Reading};
use crate::error::{Error, Result};
use crate::figures::{Cost, Line, Meter, Ratio, float, note, thousands};
use crate::load::{Load, ROW_BYTES, Schema};
use crate::peer::nats::{self, NAME, Nats};
use crate::peer::tidemark::{Tidemark, Topic};

const ROWS_PER_WRITE: u64 = 100;
/// Bytes of a message of NATS: a write's values.
const MESSAGE_BYTES: u64 = ROWS_PER_WRITE * ROW_BYTES;
/// Messages of a pull: more made it no faster.
const PULL: usize = 1_000;
const ACK_PERIOD: u64 = 64;

/// How NATS' messages are acknowledged.
#[derive(Clone, Copy, Debug)]
enum Acks {
    /// Each.
    Each,
    /// One in [`ACK_PERIOD`], which speaks for those before it: as an offset does.
    Cumulative,
}

/// Writes a message was made of, and the costs of each way to read the backlog.
#[derive(Default)]
struct Ways {
    per_message: u64,
    waited: Vec<Cost>,
    background: Vec<Cost>,
}

/// Measures; rows for a query topic, whose messages are one block each, and for a super-table topic, which has a
/// block for each table.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    server.create(&connection, bench.vgroups, Schema::Meters).await?;
    let mut by_topic = [Topic::Query, Topic::Stable].map(|topic| (topic, Ways::default()));
    for (topic, _) in &by_topic {
        topic.create(&connection).await?;
    }
    let writes = bench.amount(200_000);
    let load = Load { schema: Schema::Meters, tables: 1_000, writes, rows: ROWS_PER_WRITE };
    backlog::write(&server, load).await?;

    let nats = Nats::start().await?;
    let context = nats.connect(super::publish::IN_FLIGHT).await?;
    let stream = nats.create(&context).await?;
    let payload = vec![0x5a; usize::try_from(MESSAGE_BYTES).unwrap_or(0)].into();
    nats::publish(&context, payload, writes, super::publish::IN_FLIGHT).await?;

    let mut acks = [Acks::Each, Acks::Cumulative].map(|acks| (acks, Vec::new()));
    for round in 0..bench.rounds {
        for (topic, ways) in &mut by_topic {
            for commits in [Commits::Waited, Commits::Background] {
                let group = format!("{}{round}{commits:?}", topic.name());
                let (topic, rows) = (topic.name(), load.total_rows());
                let read = Reading { topic, group: &group, rows, commits }.run(&server).await?;
                ways.per_message = (writes / read.messages).max(1);
                note(&format!("round {round}: {topic} {commits:?} {}", read.cost.of_writes(writes)));
                match commits {
                    Commits::Background => ways.background.push(read.cost),
                    Commits::Automatic | Commits::Waited => ways.waited.push(read.cost),
                }
            }
        }
        for (acks, costs) in &mut acks {
            let cost = take(&nats, &stream, writes, *acks).await?;
            note(&format!("round {round}: NATS {acks:?} {}", cost.of_writes(writes)));
            costs.push(cost);
        }
    }
    Ok(by_topic.iter().flat_map(|(topic, ways)| lines(bench, writes, *topic, ways, &acks)).collect())
}

fn lines(bench: &Bench, writes: u64, topic: Topic, ways: &Ways, acks: &[(Acks, Vec<Cost>); 2]) -> [Line; 2] {
    let Ways { per_message, waited, background } = ways;
    let [(_, each), (_, every)] = acks;
    let shown = |costs: &[Cost]| Cost::median(costs).of_writes(writes);
    let line = |commit: &str, ours: &[Cost]| Line {
        work: format!(
            "backlog of {} writes of 100 rows, {} topic ({} vgroups), {commit} commit for each poll ({per_message} writes)",
            thousands(float(writes)),
            topic.kind(),
            bench.vgroups
        ),
        ours: shown(ours),
        reference: format!(
            "NATS pull consumer, {MESSAGE_BYTES} bytes each, acknowledging one in {ACK_PERIOD}: {}; each: {}",
            shown(every),
            shown(each)
        ),
        ratio: Ratio::HigherIsBetter(format!(
            "{:.2} of one in {ACK_PERIOD}; {:.2} of each",
            Cost::speed(ours, every),
            Cost::speed(ours, each)
        )),
    };
    [line("synchronous", waited), line("asynchronous", background)]
}

/// Reads all messages of the stream with a new pull consumer. The last acknowledgement is waited for; since they are
/// taken in order, so are then all.
async fn take(nats: &Nats, stream: &Stream, messages: u64, acks: Acks) -> Result<Cost> {
    let policy = match acks {
        Acks::Each => AckPolicy::Explicit,
        Acks::Cumulative => AckPolicy::All,
    };
    let meter = Meter::start(&nats.process)?;
    let consumer = nats::pull_consumer(stream, policy, DeliverPolicy::All).await?;
    let pull = consumer.stream().max_messages_per_batch(PULL).messages().await;
    let mut pulled = pull.map_err(Error::peer(NAME))?;
    for number in 1..=messages {
        let message = pulled.next().await.ok_or_else(|| Error::Odd("the pull ended".into()))?;
        let message = message.map_err(Error::peer(NAME))?;
        let due = match acks {
            Acks::Each => true,
            Acks::Cumulative => number.is_multiple_of(ACK_PERIOD) || number == messages,
        };
        match due {
            true if number == messages => message.double_ack().await.map_err(Error::peer(NAME))?,
            true => message.ack().await.map_err(Error::peer(NAME))?,
            false => {}
        }
    }
    meter.stop()
}
