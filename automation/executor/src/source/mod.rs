//! Sources: clients that read a broker and pass its messages to the server, which maps them to rows.
//!
//! Delivery is at least once. The rules that keep it so:
//! - A message is acknowledged only after its rows or its dead letter are stored, and after all that came before it.
//! - A storage failure is retried without a limit. Reading pauses meanwhile, so memory stays bounded.
//!
//! `mqtt` and `kafka` fill batches, `writer` has them stored, and `health` collects what is wrong.

mod health;
mod kafka;
mod mqtt;
#[cfg(test)]
mod testing;
mod writer;

use std::sync::Arc;

use async_trait::async_trait;
use model::executor::{EventKind, Share};
use model::fields::Fields;
use model::integration::{IntegrationId, SecretJson, SinkType};
use model::{Code, Error, Result};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use self::health::Health;
use self::kafka::KafkaSource;
use self::mqtt::MqttSource;
use crate::managed::on_workers;
use crate::stop::Stop;
use crate::{Host, Settings};

/// The most messages in a pack, and the default.
const PACK_MESSAGES_MAX: u32 = 10_000;

/// What a source stores through and reports to.
#[async_trait]
pub(crate) trait Owner: Send + Sync {
    fn host(&self) -> &dyn Host;
    /// Returns once the dead letters are stored.
    async fn record(&self, letters: Vec<EventKind>) -> Result<()>;
    /// A source has started once the broker has accepted its subscription. It stays so during an outage.
    fn set_state(&self, has_started: bool, problem: Option<Error>);
    fn set_lag(&self, records: u64);
    fn count(&self, counts: Counts);
    /// Records an ERROR event if the rate limits allow it.
    fn failed(&self, error: &Error);
    /// Records an ERROR event about messages that the broker no longer has.
    fn lost(&self, error: &Error);
    /// Notes whether the broker is known to hold the MQTT session `name`, and returns the previous note. The server is told of
    /// a held one.
    fn note_session(&self, name: &str, is_held: bool) -> bool;
    /// Notes the session as held if the server has been told so, perhaps by another executor.
    async fn recall_session(&self, name: &str) -> Result<()>;
    /// Returns once the server has stored that the broker holds the session.
    async fn store_session(&self, name: &str) -> Result<()>;
}

/// The messages of one attempt at a pack, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) stored: u64,
    pub(crate) dead_letters: u64,
    pub(crate) to_retry: u64,
}

/// What the server's last orders allow this executor.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    /// From then on, another executor may run its sources.
    pub(crate) end: Instant,
    /// Its place among the executors of each spread source.
    pub(crate) shares: Vec<(IntegrationId, Share)>,
}

/// What a source is opened with, besides its configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity<'a> {
    pub(crate) id: IntegrationId,
    pub(crate) name: &'a str,
    /// Tells a restored server from the original, whose sources have the same ids.
    pub(crate) origin_ns: i64,
    /// Milliseconds since the epoch.
    pub(crate) created_ms: i64,
    /// The MQTT filters that the broker's session may still have.
    pub(crate) retired_filters: &'a [String],
}

impl Identity<'_> {
    /// The default MQTT client id and Kafka group.
    fn broker_name(&self) -> String {
        format!("tidemark-{:x}-{}", self.origin_ns, self.id)
    }
}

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

/// What the tasks and threads of a running source share.
struct Reading {
    id: IntegrationId,
    revision: u64,
    pack_messages_max: usize,
    owner: Arc<dyn Owner>,
    health: Arc<Health>,
    /// Runs the calls to the server.
    server: Handle,
    stop: Stop,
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

/// Reads the required list `key` of up to `count_max` distinct strings.
fn list(fields: &mut Fields, key: &str, count_max: usize) -> Result<Vec<String>> {
    let value = fields.value(key).ok_or_else(|| fields.invalid(key, "is required"))?;
    let mut items = model::source::list(&value).unwrap_or_default();
    if items.is_empty() || items.len() > count_max {
        return Err(
            fields.invalid(key, format_args!("must list 1 to {count_max} strings, separated by commas"))
        );
    }
    items.sort();
    items.dedup();
    Ok(items)
}

/// The panic's own text is left out, because it may hold a secret or a message.
pub(crate) fn panicked() -> Error {
    Error::internal("the source panicked")
}
