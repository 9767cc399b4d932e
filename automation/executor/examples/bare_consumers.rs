//! The references of the source benchmarks in `benches/gateway`: the client libraries alone, which discard each message.
//!
//! - `kafka-broker COUNT` starts a mock cluster, fills a topic, prints its address and runs until its input ends.
//! - `kafka ADDRESS COUNT` and `mqtt ADDRESS COUNT VERSION` read that many messages, and print how many a second.
#![expect(clippy::print_stdout, reason = "the output is the result")]

use std::error::Error;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use mqtt_protocol_core::mqtt::common::Cursor;
use mqtt_protocol_core::mqtt::connection::{PacketBuildResult, PacketBuilder, RawPacket};
use mqtt_protocol_core::mqtt::packet::{Property, ReceiveMaximum, v3_1_1, v5_0};
use mqtt_protocol_core::mqtt::result_code::MqttError;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::{ClientConfig, Message as _};
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const TOPIC: &str = "bench";
/// The mock cluster retains 5 MiB of each.
const PARTITIONS: i32 = 32;
const TIMEOUT: Duration = Duration::from_mins(1);

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let rate = match *arguments.iter().map(String::as_str).collect::<Vec<_>>() {
        ["kafka-broker", count] => return serve_kafka(count.parse()?),
        ["kafka", address, count] => read_kafka(address, count.parse()?)?,
        ["mqtt", address, count, version] => read_mqtt(address, count.parse()?, version == "5")?,
        _ => {
            return Err("usage: kafka-broker COUNT | kafka ADDRESS COUNT | mqtt ADDRESS COUNT VERSION".into());
        }
    };
    println!("{rate}");
    Ok(())
}

fn serve_kafka(count: u32) -> Result<()> {
    let cluster = MockCluster::new(1)?;
    cluster.create_topic(TOPIC, PARTITIONS, 1)?;
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap_servers())
        .set("linger.ms", "100")
        .create()?;
    for n in 0..count {
        let (key, ts) = (format!("d{}", n % 100), 1_700_000_000_000 + u64::from(n / 100));
        let value = format!(r#"{{"ts":{ts},"current":1{}.25,"voltage":2{}0}}"#, n % 10, n % 4);
        producer.send(BaseRecord::to(TOPIC).key(&key).payload(&value)).map_err(|(error, _)| error)?;
        if n % 50_000 == 0 {
            producer.flush(TIMEOUT)?;
        }
    }
    producer.flush(TIMEOUT)?;
    drop(producer);
    println!("{}", cluster.bootstrap_servers());
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}

/// It has the source's settings for fetching. With the library's defaults it would pause between fetches.
fn read_kafka(address: &str, count: u32) -> Result<f64> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", address)
        .set("group.id", format!("reference-{}", std::process::id()))
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.offset.store", "false")
        .set("queued.max.messages.kbytes", "16384")
        .set("fetch.queue.backoff.ms", "5")
        .create()?;
    consumer.subscribe(&[TOPIC])?;
    let (mut started, mut read, deadline) = (None, 0, Instant::now() + TIMEOUT);
    while read < count {
        match consumer.poll(Duration::from_secs(1)) {
            Some(record) => {
                std::hint::black_box(record?.payload());
                started.get_or_insert_with(Instant::now);
                read += 1;
            }
            None if Instant::now() > deadline => return Err(format!("only {read} records came").into()),
            None => {}
        }
    }
    Ok(f64::from(count) / started.ok_or("no record")?.elapsed().as_secs_f64())
}

/// Resumes the session `reference`, and acknowledges the messages of each read together.
fn read_mqtt(address: &str, count: u32, is_v5: bool) -> Result<f64> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&connect(is_v5).map_err(|error| error.to_string())?)?;
    let (mut decoder, mut input, mut acks) = (PacketBuilder::new(), vec![0; 64 << 10], Vec::new());
    let (mut started, mut read) = (None, 0);
    while read < count {
        let bytes = stream.read(&mut input)?;
        let mut cursor = Cursor::new(input.get(..bytes).filter(|_| bytes > 0).ok_or("the broker has left")?);
        while let PacketBuildResult::Complete(packet) = decoder.feed(&mut cursor) {
            if let Some(id) = packet_id(&packet, is_v5).map_err(|error| error.to_string())? {
                started.get_or_insert_with(Instant::now);
                acks.extend([0x40, 2].into_iter().chain(id.to_be_bytes()));
                read += 1;
            }
        }
        stream.write_all(&acks)?;
        acks.clear();
    }
    Ok(f64::from(count) / started.ok_or("no message")?.elapsed().as_secs_f64())
}

fn connect(is_v5: bool) -> std::result::Result<Vec<u8>, MqttError> {
    Ok(if is_v5 {
        let window = vec![Property::from(ReceiveMaximum::new(8_192)?)];
        v5_0::Connect::builder()
            .client_id("reference")?
            .clean_start(false)
            .props(window)
            .build()?
            .to_continuous_buffer()
    } else {
        v3_1_1::Connect::builder().client_id("reference")?.clean_start(false).build()?.to_continuous_buffer()
    })
}

/// Parses a PUBLISH. `None` for other packets.
fn packet_id(packet: &RawPacket, is_v5: bool) -> std::result::Result<Option<u16>, MqttError> {
    if !packet.is_publish() {
        return Ok(None);
    }
    let (flags, body) = (packet.flags(), packet.data_as_slice().into());
    Ok(if is_v5 {
        v5_0::Publish::parse(flags, body)?.0.packet_id()
    } else {
        v3_1_1::Publish::parse(flags, body)?.0.packet_id()
    })
}
