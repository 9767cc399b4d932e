//! The systems that integrations write to, each with the client library that Tidemark's sink uses.

mod http;
mod kafka;
mod postgresql;

use bytes::Bytes;

use self::http::Webhook;
use self::kafka::Kafka;
use self::postgresql::Postgresql;
use super::mosquitto::Mosquitto;
use super::mqtt_client::MqttClient;
use crate::error::Result;

/// The name of the MQTT topic, the Kafka topic or the table.
const TARGET: &str = "readings";

/// A type of integration.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// hyper, to a server in this process.
    Http,
    /// mqtt-protocol-core, to mosquitto.
    Mqtt,
    /// rdkafka, to its mock cluster in this process.
    Kafka,
    /// tokio-postgres, to PostgreSQL.
    Postgresql,
}

/// One row, and the JSON that an integration makes of it.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The table.
    pub table: String,
    /// Milliseconds since the epoch.
    pub ts: i64,
    /// The columns `current`, `voltage` and `phase`.
    pub values: (f32, i32, f32),
    /// The envelope.
    pub json: Bytes,
}

/// A running system, which stops when dropped.
pub enum Sink {
    /// See [`Kind::Http`].
    Http(Webhook),
    /// See [`Kind::Mqtt`].
    Mqtt(Mosquitto),
    /// See [`Kind::Kafka`].
    Kafka(Kafka),
    /// See [`Kind::Postgresql`].
    Postgresql(Postgresql),
}

impl Sink {
    /// Starts an empty one.
    pub async fn start(kind: Kind) -> Result<Self> {
        Ok(match kind {
            Kind::Http => Self::Http(Webhook::start().await?),
            Kind::Mqtt => Self::Mqtt(Mosquitto::start().await?),
            Kind::Kafka => Self::Kafka(Kafka::start()?),
            Kind::Postgresql => Self::Postgresql(Postgresql::start().await?),
        })
    }

    /// The type and the keys for `CREATE INTEGRATION`.
    pub fn definition(&self) -> (&'static str, String) {
        match self {
            Self::Http(webhook) => ("HTTP", format!("'restEndpointUrl' = '{}'", webhook.url)),
            Self::Mqtt(Mosquitto { port, .. }) => {
                let topic = format!("'useMsgTopicName' = false, 'topicName' = '{TARGET}'");
                ("MQTT", format!("'host' = '127.0.0.1', 'port' = {port}, 'clientId' = 'sink', {topic}"))
            }
            Self::Kafka(kafka) => {
                let servers = kafka.servers();
                (
                    "KAFKA",
                    format!("'bootstrapServers' = '{servers}', 'topic' = '{TARGET}', 'key' = '${{table}}'"),
                )
            }
            Self::Postgresql(postgresql) => ("POSTGRESQL", postgresql.keys()),
        }
    }

    /// Connects and sends the readings with the bare library, with at most `in_flight` of them unacknowledged.
    pub async fn send(&self, readings: &[Reading], in_flight: usize) -> Result<()> {
        match self {
            Self::Http(webhook) => webhook.send(readings, in_flight).await,
            Self::Mqtt(broker) => {
                let mut client = MqttClient::connect(&broker.address(), "bare", "bare").await?;
                client.publish(TARGET, readings.iter().map(|reading| &reading.json), in_flight as u64).await
            }
            Self::Kafka(kafka) => kafka.send(readings, in_flight).await,
            Self::Postgresql(postgresql) => postgresql.send(readings, in_flight).await,
        }
    }
}
