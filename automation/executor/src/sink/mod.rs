//! The systems that integrations write to. Each sink has a module; they share credentials, TLS and the address guard.
//! The rule nodes that call other systems use the same clients, and the MQTT source uses `mqtt_client`.

pub(crate) mod address_guard;
pub(crate) mod credentials;
pub(crate) mod email;
pub(crate) mod http;
mod interface;
pub(crate) mod kafka;
pub(crate) mod mqtt;
pub(crate) mod mqtt_client;
mod pool;
mod postgresql;
mod rabbitmq;
mod redis;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod tls;

use std::sync::Arc;

use model::Result;
use model::fields::Fields;
use model::integration::SinkType;

use self::email::{EmailConfig, EmailSink};
use self::http::{HttpConfig, HttpSink};
pub(crate) use self::interface::Sink;
use self::kafka::{KafkaConfig, KafkaSink};
use self::mqtt::{MqttConfig, MqttSink};
use self::postgresql::{PostgresqlConfig, PostgresqlSink};
use self::rabbitmq::RabbitmqConfig;
use self::redis::RedisConfig;
use crate::sink_context::{Context, OpenContext};

/// A parsed `clientConfiguration`.
pub(crate) enum SinkConfig {
    Http(Box<HttpConfig>),
    Mqtt(Box<MqttConfig>),
    Kafka(Box<KafkaConfig>),
    Postgresql(Box<PostgresqlConfig>),
    Redis(Box<RedisConfig>),
    Rabbitmq(Box<RabbitmqConfig>),
    Email(Box<EmailConfig>),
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
            SinkType::Email => Self::Email(EmailConfig::parse(fields, context)?.into()),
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
            Self::Email(config) => Arc::new(EmailSink::open(config, context)?),
        })
    }
}
