//! A producer that is replaced after a fatal error, and the errors that name its cluster.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::{Header, OwnedHeaders};
use tokio::sync::{Mutex, mpsc};

use super::config::ProducerConfig;
use super::producer::{Options, Producer, Record, Stored, Ticket};
use crate::Settings;
use crate::sink::address_guard::AddressGuard;

/// The pause while the producer's buffer is full. librdkafka does not signal free space.
pub(super) const BUFFER_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How much longer than the producer's own timeout a single record waits for its report.
const REPORT_MARGIN: Duration = Duration::from_secs(2);

pub(crate) struct KafkaClient {
    config: ProducerConfig,
    options: Options,
    /// `None` once it is closed.
    producer: Mutex<Option<Arc<Producer>>>,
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
        let limits = &settings.integrations;
        let mut properties = config.properties.clone();
        properties.entry("client.id").or_insert(client_id);
        let limit_ms =
            limits.connection_timeout_sec.saturating_mul(1000).clamp(1000, i32::MAX.unsigned_abs().into());
        let setup = properties.entry("socket.connection.setup.timeout.ms").or_default();
        *setup = setup.parse().map_or(limit_ms, |ms: u64| ms.min(limit_ms)).to_string();
        let guard = AddressGuard { allows_local: limits.allow_local_network_hosts };
        let options =
            Options { integration: name.to_owned(), properties, guard, refusal: config.refusal.clone() };
        let producer = Some(Arc::new(Producer::new(&options)?)).into();
        Ok(Self { config: config.clone(), options, producer, turn: Mutex::new(()) })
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
        let producer = self.producer().await?;
        producer.admit(record.topic).map_err(unusable)?;
        let timeout = self.config.report_timeout + REPORT_MARGIN;
        let report = tokio::time::timeout(timeout, self.send(&producer, record)).await;
        let stored = report.map_err(|_| self.unreported(&producer))?.map_err(|code| {
            self.refused(&producer, Code::DeliveryFailed, code).about(format_args!("topic={}", record.topic))
        })?;
        producer.clear_connection_error();
        Ok(stored)
    }

    async fn send(&self, producer: &Producer, record: &Outgoing<'_>) -> Result<Stored, RDKafkaErrorCode> {
        let (sender, mut reports) = mpsc::channel(1);
        let turn = self.turn.lock().await;
        loop {
            let queued = producer.send(record.with_ticket(Ticket { number: 0, reports: sender.clone() }));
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
            let options = self.options.clone();
            let fresh = tokio::task::spawn_blocking(move || Producer::new(&options)).await;
            *producer = Arc::new(fresh.map_err(Error::internal)??);
            producer.bootstrap(&self.config.servers);
        }
        Ok(Arc::clone(producer))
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
        let producer = self.producer.lock().await.take();
        if let Some(producer) = producer.and_then(Arc::into_inner) {
            producer.close().await;
        }
    }

    pub(super) fn unreported(&self, producer: &Producer) -> Error {
        let cause = format!("no delivery report within {} ms", self.config.report_timeout.as_millis());
        self.refused(producer, Code::DeliveryFailed, cause)
    }

    pub(super) fn refused(&self, producer: &Producer, code: Code, cause: impl Display) -> Error {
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
}

impl<'a> Outgoing<'a> {
    pub(super) fn with_ticket(&self, ticket: Ticket) -> Record<'a> {
        let add = |all: OwnedHeaders, (key, value): &(String, Vec<u8>)| {
            all.insert(Header { key, value: Some(value) })
        };
        Record {
            topic: self.topic,
            partition: None,
            payload: Some(self.value),
            key: self.key,
            // Kafka has no times before 1970. Without a timestamp, the record gets the current time.
            timestamp: Some(self.timestamp_ms).filter(|ms| *ms > 0),
            headers: (!self.headers.is_empty()).then(|| self.headers.iter().fold(OwnedHeaders::new(), add)),
            delivery_opaque: Box::new(ticket),
        }
    }
}
