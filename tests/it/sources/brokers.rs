//! The two kinds of broker behind one interface.

use std::assert_matches;
use std::ops::Range;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::reading;
use crate::integrations::kafka_sink::{Cluster, cluster};
use crate::mqtt::{Client, Login, Publish, Reply, Version};
use crate::support::PATIENCE;
use crate::support::mosquitto::Mosquitto;

/// The topic that most tests read.
pub(super) const TOPIC: &str = "in";
/// Of each topic of [`cluster`].
const PARTITIONS: i32 = 6;

pub(super) trait Broker {
    /// The words from TYPE to the end of WITH, with further `keys` that each start with a comma.
    fn source(&self, topic: &str, keys: &str) -> String;

    /// Returns once the broker has accepted them.
    fn send(&self, topic: &str, payloads: &mut dyn Iterator<Item = String>);

    fn send_readings(&self, values: Range<i64>) {
        self.send(TOPIC, &mut values.map(reading));
    }
}

impl Broker for Mosquitto {
    fn source(&self, filters: &str, keys: &str) -> String {
        let address = format!("'host' = '127.0.0.1', 'port' = {}, 'reconnectPeriodSec' = 1", self.port());
        format!("TYPE MQTT WITH ({address}, 'filters' = '{filters}'{keys})")
    }

    fn send(&self, topic: &str, payloads: &mut dyn Iterator<Item = String>) {
        let mut client = publisher(self);
        for chunk in payloads.collect::<Vec<_>>().chunks(500) {
            for payload in chunk {
                client.send_publish(&Publish::new(topic, payload));
            }
            chunk.iter().for_each(|_| assert_matches!(client.next(), Reply::Puback { .. }));
        }
    }
}

pub(super) fn publisher(broker: &Mosquitto) -> Client {
    let address = format!("127.0.0.1:{}", broker.port());
    Client::try_connect(&address, Version::V311, &Login::default()).unwrap()
}

pub(super) struct Kafka {
    servers: String,
    pub(super) producer: BaseProducer,
    /// `None` for a broker process.
    mock: Option<Cluster>,
}

impl Kafka {
    pub(super) fn start(topics: &[&str]) -> Self {
        let mock = cluster(topics);
        Self::with(mock.bootstrap_servers(), Some(mock))
    }

    pub(super) fn with(servers: String, mock: Option<Cluster>) -> Self {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", &servers).set("message.max.bytes", "2000000");
        Self { producer: config.set("reconnect.backoff.max.ms", "100").create().unwrap(), servers, mock }
    }

    pub(super) fn mock(&self) -> &Cluster {
        self.mock.as_ref().unwrap()
    }

    pub(super) fn flush(&self) {
        self.producer.flush(PATIENCE).unwrap();
    }

    /// The sum of the committed offsets of the group `g` in [`TOPIC`].
    pub(super) fn committed(&self) -> impl Fn() -> i64 + use<> {
        let mut config = ClientConfig::new();
        let reader: BaseConsumer =
            config.set("bootstrap.servers", &self.servers).set("group.id", "g").create().unwrap();
        move || {
            let mut partitions = TopicPartitionList::new();
            partitions.add_partition_range(TOPIC, 0, PARTITIONS - 1);
            let offsets = reader.committed_offsets(partitions, PATIENCE).unwrap().to_topic_map();
            offsets.values().map(|offset| if let Offset::Offset(next) = offset { *next } else { 0 }).sum()
        }
    }
}

impl Broker for Kafka {
    fn source(&self, topics: &str, keys: &str) -> String {
        // The mock cluster makes every rebalance take about a session timeout. With frequent heartbeats, a short
        // session still outlasts a stall.
        let short =
            ", 'otherProperties.session.timeout.ms' = 4000, 'otherProperties.heartbeat.interval.ms' = 200";
        let timeout = if self.mock.is_some() { short } else { "" };
        format!(
            "TYPE KAFKA WITH ('bootstrapServers' = '{}', 'topics' = '{topics}'{timeout}{keys})",
            self.servers
        )
    }

    fn send(&self, topic: &str, payloads: &mut dyn Iterator<Item = String>) {
        for (payload, partition) in payloads.zip((0..PARTITIONS).cycle()) {
            self.producer
                .send(BaseRecord::<(), _>::to(topic).partition(partition).payload(&payload))
                .unwrap();
            self.producer.poll(Duration::ZERO);
        }
        self.flush();
    }
}
