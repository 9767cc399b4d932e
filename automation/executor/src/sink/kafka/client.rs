//! The producers for one cluster, which are replaced after a fatal error, and the errors that name that cluster.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::{Header, OwnedHeaders};
use tokio::sync::{Mutex, mpsc};

use super::callbacks::Options;
use super::config::ProducerConfig;
use super::producer::{Producer, Record, Stored, Ticket, is_about_batch};
use crate::Settings;

/// The pause while the producer's buffer is full. librdkafka does not signal free space.
pub(super) const BUFFER_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How much longer than the producer's own timeout a single record waits for its report.
const REPORT_MARGIN: Duration = Duration::from_secs(2);
/// How often a connection check looks for the producer's id. librdkafka tells it only in its statistics.
const STATISTICS_INTERVAL: Duration = Duration::from_millis(25);
/// A producer with these gets a verdict on each record, in order. Idempotence would need a new epoch after each refusal.
const UNBATCHED: [(&str, &str); 4] = [
    ("batch.num.messages", "1"),
    ("linger.ms", "0"),
    ("max.in.flight", "1"),
    ("enable.idempotence", "false"),
];

const IDEMPOTENCE_HINT: &str =
    "allow this user idempotent writes, or set otherProperties.enable.idempotence to false";

pub(crate) struct KafkaClient {
    config: ProducerConfig,
    options: Options,
    /// `None` once it is closed.
    producer: Mutex<Option<Arc<Producer>>>,
    /// Sends the records of a refused batch again. It is created for the first of them.
    unbatched: Mutex<Option<Arc<Producer>>>,
    /// Held while a single record waits for buffer space, so that later ones cannot overtake it.
    turn: Mutex<()>,
}

/// A single record.
pub(crate) struct Outgoing<'a> {
    pub topic: &'a str,
    pub key: Option<&'a str>,
    pub value: &'a [u8],
    pub headers: &'a [(String, Vec<u8>)],
    pub timestamp_ms: i64,
}

impl KafkaClient {
    /// Uses no network, but blocks to read CA certificates. `name` identifies its owner in the log.
    pub(crate) fn open(
        config: &ProducerConfig,
        name: &str,
        client_id: String,
        settings: &Settings,
    ) -> Result<Self> {
        let options =
            Options::new(name, config.properties.clone(), client_id, config.refusal.clone(), settings);
        let producer = Some(Arc::new(Producer::new(&options)?)).into();
        Ok(Self {
            config: config.clone(),
            options,
            producer,
            unbatched: Mutex::new(None),
            turn: Mutex::new(()),
        })
    }

    /// Starts connecting.
    pub(crate) async fn start(&self) -> Result<()> {
        self.producer().await?.bootstrap(&self.config.servers);
        Ok(())
    }

    /// Sends one record and waits for its delivery report. `unusable` makes the error for a topic that is refused.
    pub(crate) async fn produce(
        &self,
        record: &Outgoing<'_>,
        unusable: impl FnOnce(String) -> Error,
    ) -> Result<Stored> {
        self.check_size(record.value)?;
        let mut producer = self.producer().await?;
        producer.admit(record.topic).map_err(unusable)?;
        let timeout = self.config.report_timeout + REPORT_MARGIN;
        let mut report = tokio::time::timeout(timeout, self.send(&producer, record)).await;
        if matches!(report, Ok(Err(code)) if is_about_batch(code)) {
            producer = self.unbatched_producer().await?;
            report = tokio::time::timeout(timeout, self.send(&producer, record)).await;
        }
        let stored = report.map_err(|_| self.unreported(&producer))?.map_err(|code| {
            self.undelivered(&producer, code).about(format_args!("topic={}", record.topic))
        })?;
        producer.clear_connection_error();
        Ok(stored)
    }

    /// Lists the cluster's topics, and waits for the id that an idempotent producer needs. Each step may take `timeout`.
    pub(super) async fn check(&self, timeout: Duration) -> Result<Vec<String>> {
        let interval = STATISTICS_INTERVAL.as_millis().to_string();
        let producer = self.connect(&[("statistics.interval.ms", &interval)]).await?;
        let lister = Arc::clone(&producer);
        let topics = tokio::task::spawn_blocking(move || lister.list_topics(timeout)).await;
        let topics = topics
            .map_err(Error::internal)?
            .map_err(|code| self.refused(&producer, Code::ConnectionCheck, code))?;
        if self.options.properties.get("enable.idempotence").is_some_and(|flag| flag == "true") {
            let answered = async {
                while !producer.has_producer_id() && !producer.is_broken() {
                    tokio::time::sleep(STATISTICS_INTERVAL).await;
                }
            };
            if tokio::time::timeout(timeout, answered).await.is_err() || producer.is_broken() {
                let error = self.refused(&producer, Code::ConnectionCheck, "no producer id");
                return Err(error.hint(IDEMPOTENCE_HINT));
            }
        }
        Ok(topics)
    }

    async fn send(&self, producer: &Producer, record: &Outgoing<'_>) -> Result<Stored, RDKafkaErrorCode> {
        let (sender, mut reports) = mpsc::channel(1);
        let turn = self.turn.lock().await;
        loop {
            let queued = producer.send(self.record(record, Ticket { number: 0, reports: sender.clone() }));
            match queued {
                Err(RDKafkaErrorCode::QueueFull) => tokio::time::sleep(BUFFER_POLL_INTERVAL).await,
                queued => break queued?,
            }
        }
        drop((turn, sender));
        reports.recv().await.map_or(Err(RDKafkaErrorCode::Fail), |(_, result)| result)
    }

    /// Replaces a producer that a fatal error has stopped.
    pub(super) async fn producer(&self) -> Result<Arc<Producer>> {
        let mut slot = self.producer.lock().await;
        let producer =
            slot.as_mut().ok_or_else(|| self.failed(Code::DeliveryFailed, "the producer is closed"))?;
        if producer.is_broken() {
            *producer = self.connect(&[]).await?;
        }
        Ok(Arc::clone(producer))
    }

    /// The producer that makes a batch of each record.
    pub(super) async fn unbatched_producer(&self) -> Result<Arc<Producer>> {
        let mut slot = self.unbatched.lock().await;
        if let Some(producer) = slot.as_ref().filter(|producer| !producer.is_broken()) {
            return Ok(Arc::clone(producer));
        }
        Ok(Arc::clone(slot.insert(self.connect(&UNBATCHED).await?)))
    }

    /// Creates a producer with some other properties, and starts connecting.
    async fn connect(&self, properties: &[(&'static str, &str)]) -> Result<Arc<Producer>> {
        let mut options = self.options.clone();
        options.properties.extend(properties.iter().map(|&(name, value)| (name, value.to_owned())));
        let producer = tokio::task::spawn_blocking(move || Producer::new(&options)).await;
        let producer = producer.map_err(Error::internal)??;
        producer.bootstrap(&self.config.servers);
        Ok(Arc::new(producer))
    }

    /// librdkafka would report a full buffer for ever for a value that is larger than it.
    pub(super) fn check_size(&self, value: &[u8]) -> Result<()> {
        if value.len() > self.config.buffer_bytes {
            let cause = format!("the message has {} bytes, which is more than the buffer", value.len());
            return Err(self.failed(Code::DeliveryFailed, cause).hint("raise bufferMemory"));
        }
        Ok(())
    }

    pub(super) async fn close(&self) {
        for slot in [&self.producer, &self.unbatched] {
            let producer = slot.lock().await.take();
            if let Some(producer) = producer.and_then(Arc::into_inner) {
                producer.close().await;
            }
        }
    }

    pub(super) fn unreported(&self, producer: &Producer) -> Error {
        let cause = format!("no delivery report within {} ms", self.config.report_timeout.as_millis());
        self.refused(producer, Code::DeliveryFailed, cause)
    }

    /// The error for a record that was not queued, or whose delivery report has `code`.
    pub(super) fn undelivered(&self, producer: &Producer, code: RDKafkaErrorCode) -> Error {
        let error = self.refused(producer, Code::DeliveryFailed, code);
        match code {
            RDKafkaErrorCode::InvalidTimestamp => {
                error.hint("correct the message's time, or set recordTime to sending to use the current time")
            }
            _ => error,
        }
    }

    fn refused(&self, producer: &Producer, code: Code, cause: impl Display) -> Error {
        if let Some((fatal, text)) = producer.fatal_error() {
            let error = self.failed(code, format_args!("{cause}; the producer has stopped: {text}"));
            let lacks_id = matches!(
                fatal,
                RDKafkaErrorCode::ClusterAuthorizationFailed | RDKafkaErrorCode::UnsupportedFeature
            );
            return if lacks_id { error.hint(IDEMPOTENCE_HINT) } else { error };
        }
        match producer.connection_error() {
            Some(connection) => {
                self.failed(code, format_args!("{cause}; last connection error: {connection}"))
            }
            None => self.failed(code, cause),
        }
    }

    pub(super) fn failed(&self, code: Code, cause: impl Display) -> Error {
        Error::with(code, format_args!("address={} cause={cause}", self.config.servers.to_string_lossy()))
    }

    pub(super) fn record<'a>(&self, record: &Outgoing<'a>, ticket: Ticket) -> Record<'a> {
        let add = |all: OwnedHeaders, (key, value): &(String, Vec<u8>)| {
            all.insert(Header { key, value: Some(value) })
        };
        Record {
            topic: record.topic,
            partition: None,
            payload: Some(record.value),
            key: record.key,
            // Kafka has no times before 1970. Without a timestamp, the record gets the current time.
            timestamp: Some(record.timestamp_ms).filter(|ms| *ms > 0 && !self.config.uses_sending_time),
            headers: (!record.headers.is_empty())
                .then(|| record.headers.iter().fold(OwnedHeaders::new(), add)),
            delivery_opaque: Box::new(ticket),
        }
    }
}
