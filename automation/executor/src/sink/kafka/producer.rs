//! A librdkafka producer and its delivery reports.

use std::collections::BTreeSet;
use std::ffi::CStr;
use std::sync::{Arc, Once};
use std::time::Duration;

use model::Result;
use parking_lot::Mutex;
use rdkafka::Message as _;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer};
use tokio::sync::mpsc;

use super::callbacks::{Callbacks, Options};
use super::guard;

/// The most topics that one producer writes to. librdkafka keeps the state of each until it is destroyed.
const TOPICS_MAX: usize = 10_000;

/// The number of a record in its attempt, and its result.
pub(super) type Report = (usize, Result<Stored, RDKafkaErrorCode>);

/// Where Kafka has stored a record. The offset is negative if `acks` is 0.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored {
    pub partition: i32,
    pub offset: i64,
}

pub(super) type Record<'a> = BaseRecord<'a, str, [u8], Box<Ticket>>;

/// Where the delivery report of a record goes.
pub(crate) struct Ticket {
    pub number: usize,
    /// It has room for all reports of the attempt.
    pub reports: mpsc::Sender<Report>,
}

/// Dropping it discards its records, on a thread that may block.
pub(super) struct Producer {
    /// `None` only while it is destroyed.
    inner: Option<ThreadedProducer<Callbacks>>,
    callbacks: Arc<Callbacks>,
    bootstrapped: Once,
    topics: Mutex<BTreeSet<String>>,
}

impl Producer {
    /// Blocks to read CA certificates and to decrypt the key. It does not connect until [`Self::bootstrap`].
    pub(super) fn new(options: &Options) -> Result<Self> {
        let inner: ThreadedProducer<Callbacks> = options.create(|callbacks| callbacks)?;
        let callbacks = Arc::clone(inner.client().context());
        Ok(Self { inner: Some(inner), callbacks, bootstrapped: Once::new(), topics: Mutex::default() })
    }

    /// Starts connecting. Further calls do nothing.
    pub(super) fn bootstrap(&self, servers: &CStr) {
        if let Some(inner) = &self.inner {
            self.bootstrapped.call_once(|| guard::bootstrap(inner.client(), servers));
        }
    }

    /// Whether an error has stopped it for good.
    pub(super) fn is_broken(&self) -> bool {
        self.inner.as_ref().is_none_or(|inner| inner.client().fatal_error().is_some())
    }

    /// The error that has stopped it. The records that it held then only say that they were purged.
    pub(super) fn fatal_error(&self) -> Option<(RDKafkaErrorCode, String)> {
        let (code, text) = self.inner.as_ref()?.client().fatal_error()?;
        Some((code, super::callbacks::redact(&text)))
    }

    pub(super) fn has_producer_id(&self) -> bool {
        self.callbacks.has_producer_id()
    }

    /// Checks a topic that a template has given, and counts it against [`TOPICS_MAX`]. The error continues a sentence
    /// about that template's result.
    pub(super) fn admit(&self, topic: &str) -> Result<(), String> {
        if !super::config::is_topic(topic) {
            return Err("is not a valid Kafka topic".to_owned());
        }
        let mut topics = self.topics.lock();
        if topics.contains(topic) || (topics.len() < TOPICS_MAX && topics.insert(topic.to_owned())) {
            return Ok(());
        }
        Err(format!("would exceed the limit of {TOPICS_MAX} topics"))
    }

    /// Queues a record without blocking.
    pub(super) fn send(&self, record: Record<'_>) -> Result<(), RDKafkaErrorCode> {
        let inner = self.inner.as_ref().ok_or(RDKafkaErrorCode::Fatal)?;
        inner.send(record).map_err(|(error, _)| code(&error))
    }

    /// Blocks until a broker has listed its topics.
    pub(super) fn list_topics(&self, timeout: Duration) -> Result<Vec<String>, RDKafkaErrorCode> {
        let inner = self.inner.as_ref().ok_or(RDKafkaErrorCode::Fatal)?;
        let metadata = inner.client().fetch_metadata(None, timeout).map_err(|error| code(&error))?;
        Ok(metadata.topics().iter().map(|topic| topic.name().to_owned()).collect())
    }

    /// Why connections have failed since [`Self::clear_connection_error`].
    pub(super) fn connection_error(&self) -> Option<String> {
        self.callbacks.connection_error()
    }

    pub(super) fn clear_connection_error(&self) {
        self.callbacks.clear_connection_error();
    }

    /// Returns once nothing more can be sent.
    pub(super) async fn close(mut self) {
        let inner = self.inner.take();
        drop(tokio::task::spawn_blocking(move || drop(inner)).await);
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        if let (Some(inner), Ok(runtime)) = (self.inner.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn_blocking(move || drop(inner));
        }
    }
}

impl ProducerContext for Callbacks {
    type DeliveryOpaque = Box<Ticket>;

    fn delivery(&self, result: &DeliveryResult<'_>, ticket: Box<Ticket>) {
        let result = match result {
            Ok(record) => Ok(Stored { partition: record.partition(), offset: record.offset() }),
            Err((error, _)) => Err(code(error)),
        };
        // This fails only if nobody waits for the report.
        ticket.reports.try_send((ticket.number, result)).ok();
    }
}

/// Whether a broker gives this error to all records of a batch because of one of them, or because of their total size.
pub(super) const fn is_about_batch(code: RDKafkaErrorCode) -> bool {
    matches!(
        code,
        RDKafkaErrorCode::InvalidDifferentRecord
            | RDKafkaErrorCode::InvalidRecord
            | RDKafkaErrorCode::InvalidMessage
            | RDKafkaErrorCode::InvalidTimestamp
            | RDKafkaErrorCode::MessageSizeTooLarge
            | RDKafkaErrorCode::MessageBatchTooLarge
    )
}

fn code(error: &KafkaError) -> RDKafkaErrorCode {
    error.rdkafka_error_code().unwrap_or(RDKafkaErrorCode::Fail)
}
