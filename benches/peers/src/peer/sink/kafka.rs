//! librdkafka's mock cluster with one broker.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use rdkafka::ClientConfig;
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{DefaultProducerContext, FutureProducer, FutureRecord};
use rdkafka::util::Timeout;

use super::{Reading, TARGET};
use crate::error::{Error, Result};

const NAME: &str = "Kafka";
const PARTITIONS: i32 = 3;

/// A cluster in this process.
pub struct Kafka(MockCluster<'static, DefaultProducerContext>);

impl Kafka {
    pub(super) fn start() -> Result<Self> {
        let cluster = MockCluster::new(1).map_err(Error::peer(NAME))?;
        cluster.create_topic(TARGET, PARTITIONS, 1).map_err(Error::peer(NAME))?;
        Ok(Self(cluster))
    }

    pub(super) fn servers(&self) -> String {
        self.0.bootstrap_servers()
    }

    /// The producer has the sink's default settings.
    pub(super) async fn send(&self, readings: &[Reading], in_flight: usize) -> Result<()> {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.servers()).set("enable.idempotence", "true");
        config.set("linger.ms", "0").set("batch.size", "16384").set("partitioner", "murmur2_random");
        config.set("socket.nagle.disable", "true");
        let producer: &FutureProducer = &config.create().map_err(Error::peer(NAME))?;
        let produce = async |reading: &Reading| {
            let record = FutureRecord::to(TARGET).key(&reading.table).payload(&*reading.json);
            let sent = producer.send(record.timestamp(reading.ts), Timeout::Never).await;
            sent.map(drop).map_err(|(error, _)| Error::peer(NAME)(error))
        };
        stream::iter(readings).map(Ok).try_for_each_concurrent(in_flight, produce).await
    }
}
