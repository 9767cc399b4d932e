//! A Kafka source's configuration, and the calls that it makes without joining its group.

use std::ffi::CString;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use model::cold::ColdCollect as _;
use model::fields::Fields;
use model::{Code, Error, Result};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use tokio::sync::oneshot;

use super::cluster;
use crate::Settings;
use crate::sink::kafka::{
    CONNECTION_DEFAULTS, Callbacks, Options, Properties, bootstrap, client_id_prefix, is_topic,
    other_properties, servers,
};
use crate::source::config::{Identity, list};
use crate::source::reading::panicked;

const TOPICS_MAX: usize = 100;
const GROUP_ID_BYTES_MAX: usize = 255;
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long CREATE SOURCE waits for brokers to which a connection has failed.
const FAILING_TIMEOUT: Duration = Duration::from_secs(1);

/// The properties that a user may set besides those of the connection.
const CONSUMER_PROPERTIES: &[&str] = &[
    "check.crcs",
    "fetch.max.bytes",
    "fetch.min.bytes",
    "fetch.wait.max.ms",
    "heartbeat.interval.ms",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "session.timeout.ms",
];

/// librdkafka's defaults that are replaced.
const DEFAULTS: [(&str, &str); 10] = [
    // Only offsets whose rows are durable are committed.
    ("enable.auto.commit", "false"),
    ("enable.auto.offset.store", "false"),
    // `from` is applied once, by a commit. A partition that is added later is read whole.
    ("auto.offset.reset", "earliest"),
    ("isolation.level", "read_committed"),
    // This bounds the library's read-ahead. By default it would wait for a second whenever that is full.
    ("queued.max.messages.kbytes", "16384"),
    ("fetch.queue.backoff.ms", "5"),
    // The partitions of a dead executor wait for this long. Brokers accept 6 s or more.
    ("session.timeout.ms", "10000"),
    ("heartbeat.interval.ms", "1000"),
    // New topics and partitions are found at this interval.
    ("topic.metadata.refresh.interval.ms", "10000"),
    ("socket.keepalive.enable", "true"),
];

/// It has no `Debug`, because it holds secrets.
pub(in crate::source) struct KafkaSource {
    pub(super) options: Options,
    /// Comma-separated `host:port`.
    pub(super) servers: CString,
    pub(super) topics: Vec<String>,
    /// With `from` latest, a topic without committed offsets is read from this time, in milliseconds since the epoch.
    /// Producers choose the times of records, so this only stands in where [`Self::commit_ends`] has not set the start.
    pub(super) start_ms: Option<i64>,
}

impl KafkaSource {
    pub(in crate::source) fn open(
        fields: &mut Fields,
        identity: Identity<'_>,
        skips_history: bool,
        settings: &Settings,
    ) -> Result<Self> {
        let topics = list(fields, "topics", TOPICS_MAX)?;
        if !topics.iter().all(|topic| is_topic(topic)) {
            return Err(fields
                .invalid("topics", "must each have 1 to 249 letters, digits, dots, underscores or hyphens"));
        }
        let group = fields.text("groupId")?.unwrap_or_else(|| identity.broker_name());
        if group.len() > GROUP_ID_BYTES_MAX || group.contains(char::is_control) {
            return Err(fields.invalid("groupId", "must have at most 255 bytes and no control characters"));
        }
        let defaults = CONNECTION_DEFAULTS.into_iter().chain(DEFAULTS);
        let mut properties: Properties =
            defaults.map(|(name, value)| (name, value.to_owned())).cold_collect();
        properties.extend(
            fields.object("otherProperties", |fields| other_properties(fields, CONSUMER_PROPERTIES))?,
        );
        properties.insert("group.id", group);
        let client_id = format!("{}-{}-{}", client_id_prefix(fields)?, identity.id, settings.service_id);
        let refusal = fields.invalid("otherProperties:", "");
        let source = Self {
            options: Options::new(identity.name, properties, client_id, refusal, settings),
            servers: servers(fields)?,
            topics,
            // A restored source has a new group.
            start_ms: skips_history.then(|| identity.created_ms.max(identity.origin_ns / 1_000_000)),
        };
        // This finds unusable certificates and properties that contradict each other.
        drop(source.outsider()?);
        Ok(source)
    }

    /// A client that is in no group. It has not connected yet.
    fn outsider(&self) -> Result<BaseConsumer<Callbacks>> {
        let mut options = self.options.clone();
        options.properties.remove("group.id");
        options.create(|callbacks| callbacks)
    }

    /// Looks up the topics, without joining the group.
    pub(in crate::source) async fn check(self: Arc<Self>) -> Result<()> {
        let checked = tokio::task::spawn_blocking(move || {
            let consumer = self.outsider()?;
            bootstrap(consumer.client(), &self.servers);
            let found = self
                .topics
                .iter()
                .try_for_each(|topic| cluster::require_topic(&consumer, topic, CHECK_TIMEOUT));
            found.map_err(|cause| {
                cluster::read_log(&consumer);
                self.failed(Code::ConnectionCheck, consumer.context(), cause)
            })
        });
        checked.await.map_err(|_| panicked())?
    }

    /// Applies `from` latest before the source exists, so that it reads every later record, whatever its timestamp.
    pub(in crate::source) async fn commit_ends(self: Arc<Self>) -> Result<()> {
        let (sender, committed) = oneshot::channel();
        // The answer does not wait for the client to close.
        tokio::task::spawn_blocking(move || {
            let consumer: BaseConsumer<Callbacks> = match self.options.create(|callbacks| callbacks) {
                Ok(consumer) => consumer,
                Err(error) => return drop(sender.send(Err(error))),
            };
            bootstrap(consumer.client(), &self.servers);
            // Once the caller has given up, the ends may be behind records that the source must read.
            let result = self.commit_ends_while(&consumer, || !sender.is_closed()).map_err(|cause| {
                cluster::read_log(&consumer);
                self.failed(Code::ConnectionCheck, consumer.context(), cause)
            });
            drop(sender.send(result));
        });
        committed.await.map_err(|_| panicked())?
    }

    /// A missing topic fails it only after the others are committed.
    fn commit_ends_while(
        &self,
        consumer: &BaseConsumer<Callbacks>,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), String> {
        if let Err(error) = consumer.fetch_metadata(self.topics.first().map(String::as_str), FAILING_TIMEOUT)
        {
            cluster::read_log(consumer);
            if consumer.context().connection_error().is_some() {
                return Err(cluster::cause(error));
            }
        }
        let mut missing = None;
        for topic in &self.topics {
            match cluster::uncommitted_ends(consumer, topic)? {
                _ if !is_wanted() => break,
                Some(ends) => cluster::commit(consumer, &ends)?,
                None => missing = Some(format!("the topic {topic} does not exist")),
            }
        }
        missing.map_or(Ok(()), Err)
    }

    pub(super) fn failed(&self, code: Code, callbacks: &Callbacks, cause: impl Display) -> Error {
        let connection =
            callbacks.connection_error().map(|error| format!("; last connection error: {error}"));
        let address = self.servers.to_string_lossy();
        let text = format!(
            "cannot read from Kafka: address={address} cause={cause}{}",
            connection.unwrap_or_default()
        );
        Error::text(code, text).hint("check the brokers, the topics and the credentials")
    }
}
