//! A librdkafka producer and its callbacks.

use std::collections::BTreeSet;
use std::ffi::CStr;
use std::net::IpAddr;
use std::sync::{Arc, Once};
use std::time::Duration;

use model::{Error, Result};
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message as _};
use tokio::sync::mpsc;

use super::guard;
use super::properties::Properties;
use crate::sink::address_guard::AddressGuard;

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
pub(super) struct Ticket {
    pub number: usize,
    /// It has room for all reports of the attempt.
    pub reports: mpsc::Sender<Report>,
}

/// What a producer is created from. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(super) struct Options {
    pub integration: String,
    pub properties: Properties,
    pub guard: AddressGuard,
    /// The start of the error for properties that librdkafka refuses.
    pub refusal: Error,
}

/// Dropping it discards its records, on a thread that may block.
pub(super) struct Producer {
    /// `None` only while it is destroyed.
    inner: Option<ThreadedProducer<Callbacks>>,
    callbacks: Arc<Callbacks>,
    bootstrapped: Once,
    topics: Mutex<BTreeSet<String>>,
}

/// librdkafka's threads call these.
pub(super) struct Callbacks {
    integration: String,
    guard: AddressGuard,
    secrets: Vec<String>,
    /// Why the last connection failed. Delivery reports only say that a record timed out.
    connection_error: Mutex<Option<String>>,
    /// Why the guard last refused one.
    refusal: Mutex<Option<String>>,
}

impl Producer {
    /// Blocks to read CA certificates and to decrypt the key. It does not connect until [`Self::bootstrap`].
    pub(super) fn new(options: &Options) -> Result<Self> {
        let mut config = ClientConfig::new();
        config.extend(options.properties.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        config.set_log_level(RDKafkaLogLevel::Info);
        if config.get("ssl.ca.pem").is_none() {
            // Looks in the usual places, since OpenSSL's own default can be an empty directory.
            config.set("ssl.ca.location", "probe");
        }
        let secrets = ["sasl.password", "ssl.key.password"].into_iter().filter_map(|name| config.get(name));
        let secrets: Vec<_> = secrets.filter(|secret| !secret.is_empty()).map(str::to_owned).collect();
        let callbacks = Callbacks {
            integration: options.integration.clone(),
            guard: options.guard,
            secrets: secrets.clone(),
            connection_error: Mutex::new(None),
            refusal: Mutex::new(None),
        };
        let inner: ThreadedProducer<_> = config.create_with_context(callbacks).map_err(|error| {
            let cause = match error {
                KafkaError::ClientCreation(text) => redact(&text, &secrets),
                // The other errors quote the value.
                _ => "a property has an invalid value".to_owned(),
            };
            Error::text(options.refusal.code(), format!("{} {cause}", options.refusal.message().trim_end()))
        })?;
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
        let refusal = self.callbacks.refusal.lock().clone();
        refusal.or_else(|| self.callbacks.connection_error.lock().clone())
    }

    pub(super) fn clear_connection_error(&self) {
        *self.callbacks.refusal.lock() = None;
        *self.callbacks.connection_error.lock() = None;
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

impl Callbacks {
    pub(super) fn permits(&self, address: IpAddr) -> bool {
        self.guard.check(address).map_err(|refusal| *self.refusal.lock() = Some(refusal.to_string())).is_ok()
    }
}

impl ClientContext for Callbacks {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        let (integration, text) = (&self.integration, redact(text, &self.secrets));
        match level {
            RDKafkaLogLevel::Notice | RDKafkaLogLevel::Info | RDKafkaLogLevel::Debug => {
                tracing::debug!(integration, facility, text, "librdkafka");
            }
            _ => tracing::warn!(integration, facility, text, "librdkafka"),
        }
        if facility == "FAIL" {
            // The text starts with the name of librdkafka's thread.
            *self.connection_error.lock() =
                Some(text.split_once("]: ").map_or(&*text, |(_, rest)| rest).to_owned());
        }
    }

    /// librdkafka also logs these errors.
    fn error(&self, _: KafkaError, _: &str) {}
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

fn code(error: &KafkaError) -> RDKafkaErrorCode {
    error.rdkafka_error_code().unwrap_or(RDKafkaErrorCode::Fail)
}

/// A broker can echo the password in an error.
fn redact(text: &str, secrets: &[String]) -> String {
    secrets
        .iter()
        .fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
        .replace(char::is_control, " ")
}
