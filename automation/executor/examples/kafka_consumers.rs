//! The librdkafka consumers of the Kafka port's benchmarks in `benches/gateway`. They read what `tidemark bench` has
//! created.
//!
//! - `backlog KAFKA COUNT` prints the rows a second from the server, and from a mock cluster with the same records.
//! - `latency KAFKA GRPC` writes as `tidemark bench latency` does, and prints the median time to delivery in µs.
//! - `idle KAFKA COUNT` starts consumers of the topics `idle0`, `idle1` and so on, each in a group of its own. It prints
//!   a line once all have their partitions, and runs until its input ends.
#![expect(clippy::print_stdout, reason = "the output is the result")]

use std::error::Error;
use std::io::Read as _;
use std::time::Duration;

use client::{Connection, ConnectionSettings, Value};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::message::BorrowedMessage;
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The name of the database and of the topic.
const BENCH: &str = "tidemark_bench";
/// The mock cluster retains 5 MiB of each.
const MOCK_PARTITIONS: i32 = 64;
const GROUPS_PER_TOPIC: usize = 100;
const WARM_UP_WRITES: usize = 200;
const TIMED_WRITES: usize = 3_000;
const TIMEOUT: Duration = Duration::from_mins(1);

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match *arguments.iter().map(String::as_str).collect::<Vec<_>>() {
        ["backlog", kafka, count] => backlog(kafka, count.parse()?),
        ["latency", kafka, grpc] => latency(kafka, grpc),
        ["idle", kafka, count] => idle(kafka, count.parse()?),
        _ => Err("usage: backlog KAFKA COUNT | latency KAFKA GRPC | idle KAFKA COUNT".into()),
    }
}

fn plain(address: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address);
    config
}

fn logged_in(address: &str) -> ClientConfig {
    let mut config = plain(address);
    config.set("security.protocol", "SASL_PLAINTEXT").set("sasl.mechanism", "PLAIN");
    config.set("sasl.username", "root").set("sasl.password", "taosdata");
    config
}

/// A consumer of all partitions. With the library's defaults it would pause for a second whenever its queue is full.
fn assigned(mut config: ClientConfig, start: Offset) -> Result<BaseConsumer> {
    config.set("group.id", "kafka").set("enable.auto.commit", "false").set("fetch.queue.backoff.ms", "5");
    let consumer: BaseConsumer = config.create()?;
    let mut partitions = TopicPartitionList::new();
    for topic in consumer.fetch_metadata(Some(BENCH), TIMEOUT)?.topics() {
        for partition in topic.partitions() {
            partitions.add_partition_offset(BENCH, partition.id(), start)?;
        }
    }
    consumer.assign(&partitions)?;
    Ok(consumer)
}

fn next(consumer: &BaseConsumer) -> Result<BorrowedMessage<'_>> {
    Ok(consumer.poll(TIMEOUT).ok_or("records are missing")??)
}

fn backlog(kafka: &str, count: u32) -> Result<()> {
    let ours = rate(logged_in(kafka), count)?;
    let mock = MockCluster::new(1)?;
    mock.create_topic(BENCH, MOCK_PARTITIONS, 1)?;
    copy(kafka, &mock.bootstrap_servers(), count)?;
    println!("{ours} {}", rate(plain(&mock.bootstrap_servers()), count)?);
    Ok(())
}

/// Counts from the first record, so that connecting is left out.
fn rate(config: ClientConfig, count: u32) -> Result<f64> {
    let consumer = assigned(config, Offset::Beginning)?;
    next(&consumer)?;
    let started = Instant::now();
    for _ in 1..count {
        std::hint::black_box(next(&consumer)?.payload());
    }
    Ok(f64::from(count) / started.elapsed().as_secs_f64())
}

fn copy(kafka: &str, mock: &str, count: u32) -> Result<()> {
    let consumer = assigned(logged_in(kafka), Offset::Beginning)?;
    let producer: BaseProducer = plain(mock).set("linger.ms", "100").create()?;
    for n in 0..count {
        let message = next(&consumer)?;
        let mut record =
            BaseRecord::<[u8], [u8]>::to(BENCH).partition(i32::try_from(n / 5_000)? % MOCK_PARTITIONS);
        (record.key, record.payload) = (message.key(), message.payload());
        producer.send(record).map_err(|(error, _)| error)?;
        if n % 50_000 == 0 {
            producer.flush(TIMEOUT)?;
        }
    }
    Ok(producer.flush(TIMEOUT)?)
}

fn latency(kafka: &str, grpc: &str) -> Result<()> {
    let consumer = assigned(logged_in(kafka), Offset::End)?;
    // Resolves the end before the first write.
    if let Some(unexpected) = consumer.poll(Duration::from_secs(2)) {
        return Err(format!("{unexpected:?}").into());
    }
    let runtime = tokio::runtime::Runtime::new()?;
    let writing = runtime.spawn(write(grpc.to_owned()));
    let arrivals = (0..WARM_UP_WRITES + TIMED_WRITES).map(|_| next(&consumer).map(|_| Instant::now()));
    let arrivals = arrivals.collect::<Result<Vec<_>>>();
    let sent = runtime.block_on(writing)??;
    let pairs = arrivals?.into_iter().zip(sent).skip(WARM_UP_WRITES);
    let mut times: Vec<_> = pairs.map(|(arrived, sent)| arrived - sent).collect();
    times.sort();
    println!("{}", times[times.len() / 2].as_secs_f64() * 1e6);
    Ok(())
}

/// Writes a row each millisecond, and returns when each was sent.
async fn write(grpc: String) -> Result<Vec<Instant>> {
    let connection = Connection::open(ConnectionSettings::new(grpc)).await?;
    let writer = connection.writer(BENCH, "meters").await?;
    let (mut ticks, mut sent) = (tokio::time::interval(Duration::from_millis(1)), Vec::new());
    for ts in (1_800_000_000_000..).take(WARM_UP_WRITES + TIMED_WRITES) {
        ticks.tick().await;
        let mut batch = writer.batch()?;
        let table = batch.table("d0")?;
        batch
            .push(table, &[Value::Timestamp(ts), Value::Float(10.3), Value::Int(219), Value::Float(0.31)])?;
        sent.push(Instant::now());
        writer.write(batch).await?;
    }
    writer.flush().await?;
    Ok(sent)
}

fn idle(kafka: &str, count: usize) -> Result<()> {
    let mut consumers = Vec::new();
    // In steps, so that the logins do not time out behind each other.
    for first in (0..count).step_by(GROUPS_PER_TOPIC) {
        for n in first..count.min(first + GROUPS_PER_TOPIC) {
            let consumer: BaseConsumer = logged_in(kafka).set("group.id", format!("g{n}")).create()?;
            consumer.subscribe(&[&format!("idle{}", n / GROUPS_PER_TOPIC)])?;
            consumers.push(consumer);
        }
        let deadline = Instant::now() + TIMEOUT;
        for consumer in &consumers[first..] {
            while consumer.assignment()?.count() == 0 {
                consumer.poll(Duration::from_millis(2)).transpose()?;
                if Instant::now() > deadline {
                    return Err("a consumer got no partitions".into());
                }
            }
        }
    }
    println!("ready");
    std::io::stdin().read_to_end(&mut Vec::new())?;
    // Closing them one by one would take minutes.
    std::mem::forget(consumers);
    Ok(())
}
