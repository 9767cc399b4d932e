//! The systems that integrations write to. Each sink has a module; they share credentials, TLS and the address guard.
//! The rule nodes that call other systems use the same clients.

pub(crate) mod address_guard;
pub(crate) mod credentials;
pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod mqtt;
mod pool;
mod postgresql;
mod rabbitmq;
mod redis;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod tls;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use model::fields::Fields;
use model::integration::SinkType;
use model::{Error, Result};
use tokio::sync::watch;

use self::http::{HttpConfig, HttpSink};
use self::kafka::{KafkaConfig, KafkaSink};
use self::mqtt::{MqttConfig, MqttSink};
use self::postgresql::{PostgresqlConfig, PostgresqlSink};
use self::rabbitmq::RabbitmqConfig;
use self::redis::RedisConfig;
use crate::item::Item;
pub(crate) use crate::pack::{Batching, Results};
use crate::sink_context::{Context, OpenContext};
use crate::work::PartitionId;

/// A client of an external system.
#[async_trait]
pub(crate) trait Sink: Send + Sync {
    fn batching(&self) -> Batching;

    /// Whether it stores its position with the items and ignores repeats. Its packs then hold whole WAL records, and are
    /// larger by default.
    fn is_transactional(&self) -> bool {
        false
    }

    /// The least default for `packMaxMessages`, if it is [`Batching::Pipelined`].
    fn pack_messages_min(&self) -> usize {
        1
    }

    /// Delivers items of one partition, and sets the result of each. Calls run concurrently.
    ///
    /// A [`Batching::Pipelined`] sink gets all unsettled items of a pack in order, and keeps the order of each originator
    /// itself. It may return without a result for the items that follow a failed one; they are passed again later.
    ///
    /// Dropping the future cancels it. Items without a result have then timed out.
    async fn send(&self, items: &[Item], results: &Results);

    /// How many rows of each WAL record it remembers to have refused, also before a restart. It waits during an outage.
    async fn refused_rows(&self, _partition: &PartitionId) -> BTreeMap<u64, usize> {
        BTreeMap::new()
    }

    /// Describes messages of `partition` that failed earlier and can no longer be delivered. It is called before each
    /// commit, and its result becomes an ERROR event.
    fn take_loss(&self, _partition: &PartitionId) -> Option<Error> {
        None
    }

    /// The connection check. Returns warnings. It is called instead of [`Self::start`].
    async fn check(&self) -> Result<Vec<String>>;

    /// Initialization. An error makes the integration Failed, and a new sink is opened later. A stop cancels it.
    async fn start(&self) -> Result<()> {
        Ok(())
    }

    /// While the value is an error, the integration is Pending with that reason, and no attempt starts. An attempt that
    /// fails meanwhile is not counted and gives nothing up, so set the value before the results.
    ///
    /// Dropping the sender makes the integration Failed with the last value.
    fn disconnected(&self) -> Option<watch::Receiver<Option<Error>>> {
        None
    }

    /// Called once after the last `send`, also if `start` has failed. It is cancelled after a few seconds.
    async fn close(&self) {}
}

/// A parsed `clientConfiguration`.
pub(crate) enum SinkConfig {
    Http(Box<HttpConfig>),
    Mqtt(Box<MqttConfig>),
    Kafka(Box<KafkaConfig>),
    Postgresql(Box<PostgresqlConfig>),
    Redis(Box<RedisConfig>),
    Rabbitmq(Box<RabbitmqConfig>),
}

impl SinkConfig {
    pub(crate) fn parse(sink: SinkType, fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        Ok(match sink {
            SinkType::Http => Self::Http(HttpConfig::parse(fields, context)?.into()),
            SinkType::Mqtt => Self::Mqtt(MqttConfig::parse(fields, context)?.into()),
            SinkType::Kafka => Self::Kafka(KafkaConfig::parse(fields, context)?.into()),
            SinkType::Postgresql => Self::Postgresql(PostgresqlConfig::parse(fields, context)?.into()),
            SinkType::Redis => Self::Redis(RedisConfig::parse(fields, context)?.into()),
            SinkType::Rabbitmq => Self::Rabbitmq(RabbitmqConfig::parse(fields, context)?.into()),
        })
    }

    /// Creates the client without using the network, because a validation calls it too. May block to read the system's
    /// CA certificates.
    pub(crate) fn open(&self, context: &OpenContext<'_>) -> Result<Arc<dyn Sink>> {
        Ok(match self {
            Self::Http(config) => Arc::new(HttpSink::open(config, context)?),
            Self::Mqtt(config) => Arc::new(MqttSink::open(config, context)?),
            Self::Kafka(config) => Arc::new(KafkaSink::open(config, context)?),
            Self::Postgresql(config) => Arc::new(PostgresqlSink::open(config, context)?),
            Self::Redis(config) => Arc::new(redis::open(config, context)?),
            Self::Rabbitmq(config) => Arc::new(rabbitmq::open(config, context)?),
        })
    }
}
