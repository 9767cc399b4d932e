//! Sources: clients that read a broker and pass its messages to the server, which maps them to rows.
//!
//! Delivery is at least once. The rules that keep it so:
//! - A message is acknowledged only after its rows or its dead letter are stored, and after all that came before it.
//! - A storage failure is retried without a limit. Reading pauses meanwhile, so memory stays bounded.
//!
//! `mqtt` and `kafka` fill batches, `writer` has them stored, and `health` collects what is wrong.

mod config;
mod health;
mod kafka;
mod mqtt;
mod owner;
mod reading;
#[cfg(test)]
mod testing;
mod writer;

use std::sync::Arc;

use model::fields::Fields;
use model::integration::{IntegrationId, SecretJson, SinkType};
use model::{Code, Error, Result};
use tokio::runtime::Handle;
use tokio::sync::watch;

pub(crate) use self::config::Identity;
use self::health::Health;
use self::kafka::KafkaSource;
use self::mqtt::MqttSource;
pub(crate) use self::owner::{Counts, Owner};
use self::reading::Reading;
pub(crate) use self::reading::{Lease, panicked};
use crate::Settings;
use crate::managed::on_workers;
use crate::stop::Stop;

/// The most messages in a pack, and the default.
const PACK_MESSAGES_MAX: u32 = 10_000;

/// Where and for how long a source runs.
pub(crate) struct Run {
    pub(crate) owner: Arc<dyn Owner>,
    pub(crate) revision: u64,
    /// Runs the connections. Calls to the server stay on the caller's runtime.
    pub(crate) workers: Handle,
    pub(crate) lease: watch::Receiver<Lease>,
    pub(crate) stop: Stop,
}

/// A valid configuration and its client, which has not connected yet. It has no `Debug`, because it holds secrets.
pub(crate) struct Source {
    /// About keys that have no effect.
    pub(crate) warnings: Vec<String>,
    id: IntegrationId,
    pack_messages_max: usize,
    client: Client,
}

enum Client {
    Mqtt(Arc<MqttSource>),
    Kafka(Arc<KafkaSource>),
}

impl Source {
    /// Uses no network, but may block to read CA certificates. Errors name the JSON path and never quote a secret.
    pub(crate) fn open(
        kind: SinkType,
        configuration: &SecretJson,
        identity: Identity<'_>,
        settings: &Settings,
    ) -> Result<Self> {
        let mut root = Fields::parse(Code::IntegrationConfig, "configuration", &configuration.0)?;
        let (is_spread, pack_messages_max, skips_history) = root.object("delivery", |fields| {
            let skips_history = match kind {
                SinkType::Kafka => fields.choice("from", &[("earliest", false), ("latest", true)])?,
                _ => None,
            };
            Ok((
                fields.boolean("spread")?.unwrap_or(false),
                fields.integer("packMaxMessages", 1..=PACK_MESSAGES_MAX)?.unwrap_or(PACK_MESSAGES_MAX),
                skips_history.unwrap_or(false),
            ))
        })?;
        root.object("metadata", |_| Ok(()))?;
        let client = root.object("clientConfiguration", |fields| match kind {
            SinkType::Mqtt => {
                Ok(Client::Mqtt(MqttSource::open(fields, identity, is_spread, settings)?.into()))
            }
            SinkType::Kafka => {
                Ok(Client::Kafka(KafkaSource::open(fields, identity, skips_history, settings)?.into()))
            }
            _ => Err(Error::with(Code::IntegrationConfig, format_args!("a source cannot have type={kind}"))
                .hint("use MQTT or KAFKA")),
        })?;
        Ok(Self {
            warnings: root.finish(),
            id: identity.id,
            pack_messages_max: pack_messages_max as usize,
            client,
        })
    }

    /// The connection check. It takes no message from a running source.
    pub(crate) async fn check(&self) -> Result<()> {
        match &self.client {
            Client::Mqtt(source) => source.check().await,
            Client::Kafka(source) => Arc::clone(source).check().await,
        }
    }

    /// Makes an MQTT broker forget a source that was dropped, or makes a new Kafka source skip the existing records.
    pub(crate) async fn clear_sessions(&self) -> Result<()> {
        match &self.client {
            Client::Mqtt(source) => source.clear_sessions().await,
            Client::Kafka(source) => Arc::clone(source).commit_ends().await,
        }
    }

    /// Reads until it is stopped. It outlasts outages of the broker and of the storage.
    ///
    /// # Errors
    /// The broker refuses the subscription, or the client cannot go on.
    pub(crate) async fn run(self, run: Run) -> Result<()> {
        let Run { owner, revision, workers, lease, stop } = run;
        let (health, _until_the_end) = Health::new(Arc::clone(&owner));
        let reading = Arc::new(Reading {
            id: self.id,
            revision,
            pack_messages_max: self.pack_messages_max,
            owner,
            health,
            server: Handle::current(),
            stop: stop.clone(),
        });
        let id = self.id;
        let read = async {
            match self.client {
                Client::Mqtt(source) => {
                    on_workers(&workers, source.run(reading, lease)).await.map_err(|_| panicked())?
                }
                Client::Kafka(source) => source.run(reading).await,
            }
        };
        tokio::select! {
            ended = read => ended,
            () = stop.expired() => {
                tracing::warn!(source = %id, "source did not stop in time, so it may store some messages twice");
                Ok(())
            }
        }
    }
}
