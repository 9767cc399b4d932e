//! What producers and consumers share: how a librdkafka client is created, and its log.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Error, Result};
use parking_lot::Mutex;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::KafkaError;
use rdkafka::{ClientConfig, ClientContext};

use super::properties::Properties;
use crate::Settings;
use crate::sink::address_guard::AddressGuard;

/// What a client is created from. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct Options {
    pub integration: String,
    pub properties: Properties,
    pub guard: AddressGuard,
    /// The start of the error for properties that librdkafka refuses.
    pub refusal: Error,
}

/// librdkafka's threads call these.
pub(crate) struct Callbacks {
    integration: String,
    guard: AddressGuard,
    /// Why the last connection failed. Requests and delivery reports only say that they timed out.
    connection_error: Mutex<Option<String>>,
    /// Why the guard last refused one.
    refusal: Mutex<Option<String>>,
    has_producer_id: AtomicBool,
}

impl Options {
    /// `name` identifies the client's owner in the log. `client_id` is the default of `client.id`.
    pub(crate) fn new(
        name: &str,
        mut properties: Properties,
        client_id: String,
        refusal: Error,
        settings: &Settings,
    ) -> Self {
        let limits = &settings.integrations;
        properties.entry("client.id").or_insert(client_id);
        let limit_ms =
            limits.connection_timeout_sec.saturating_mul(1000).clamp(1000, i32::MAX.unsigned_abs().into());
        let setup = properties.entry("socket.connection.setup.timeout.ms").or_default();
        *setup = setup.parse().map_or(limit_ms, |ms: u64| ms.min(limit_ms)).to_string();
        let guard = AddressGuard { allows_local: limits.allow_local_network_hosts };
        Self { integration: name.to_owned(), properties, guard, refusal }
    }

    /// Blocks to read CA certificates and to decrypt the key. The client does not connect until
    /// [`bootstrap`](super::guard::bootstrap).
    pub(crate) fn create<C: ClientContext, T: FromClientConfigAndContext<C>>(
        &self,
        context: impl FnOnce(Callbacks) -> C,
    ) -> Result<T> {
        let mut config = ClientConfig::new();
        config.extend(self.properties.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        config.set_log_level(RDKafkaLogLevel::Info);
        if config.get("ssl.ca.pem").is_none() {
            // Looks in the usual places, since OpenSSL's own default can be an empty directory.
            config.set("ssl.ca.location", "probe");
        }
        let callbacks = Callbacks {
            integration: self.integration.clone(),
            guard: self.guard,
            connection_error: Mutex::new(None),
            refusal: Mutex::new(None),
            has_producer_id: AtomicBool::new(false),
        };
        config.create_with_context(context(callbacks)).map_err(|error| {
            let cause = match error {
                KafkaError::ClientCreation(text) => redact(&text),
                // The other errors quote the value.
                _ => "a property has an invalid value".to_owned(),
            };
            Error::text(self.refusal.code(), format!("{} {cause}", self.refusal.message().trim_end()))
        })
    }
}

impl Callbacks {
    pub(super) fn permits(&self, address: IpAddr) -> bool {
        self.guard.check(address).map_err(|refusal| *self.refusal.lock() = Some(refusal.to_string())).is_ok()
    }

    /// Why connections have failed since [`Self::clear_connection_error`].
    pub(crate) fn connection_error(&self) -> Option<String> {
        let refusal = self.refusal.lock().clone();
        refusal.or_else(|| self.connection_error.lock().clone())
    }

    pub(crate) fn clear_connection_error(&self) {
        *self.refusal.lock() = None;
        *self.connection_error.lock() = None;
    }

    /// Whether an idempotent producer has its id. It is known only if `statistics.interval.ms` is set.
    pub(super) fn has_producer_id(&self) -> bool {
        self.has_producer_id.load(Ordering::Relaxed)
    }
}

impl AsRef<Self> for Callbacks {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl ClientContext for Callbacks {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        let (integration, text) = (&self.integration, redact(text));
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

    fn stats_raw(&self, statistics: &[u8]) {
        let statistics: serde_json::Value = serde_json::from_slice(statistics).unwrap_or_default();
        let is_assigned = statistics.pointer("/eos/idemp_state").is_some_and(|state| state == "Assigned");
        self.has_producer_id.store(is_assigned, Ordering::Relaxed);
    }

    /// librdkafka also logs these errors.
    fn error(&self, _: KafkaError, _: &str) {}
}

impl ConsumerContext for Callbacks {}

/// A text of librdkafka's without the broker's answer to a login, which can echo the password. Nothing else is masked,
/// because a gap in a text that is known would spell the password.
pub(super) fn redact(text: &str) -> String {
    let starts = ["SASL authentication error:", "SASL authentication failure:"];
    let text = match starts.into_iter().find_map(|start| text.split_once(start)) {
        Some((before, _)) => {
            format!("{before}SASL authentication error: check the user name and the password")
        }
        None => text.to_owned(),
    };
    text.replace(char::is_control, " ")
}
