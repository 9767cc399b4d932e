//! The systems that integrations write to. Each sink has a module; they share credentials, TLS and the address guard.

mod address_guard;
mod credentials;
mod http;
#[cfg(test)]
pub(crate) mod testing;
mod tls;

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::integration::SinkType;

use self::http::{HttpConfig, HttpSink};
use crate::Settings;
use crate::config::{Config, Delivery, Fields, Metadata};
use crate::item::Item;

/// A client of an external system.
#[async_trait]
pub(crate) trait Sink: Send + Sync {
    /// How many items one `send` takes. They succeed or fail together.
    fn batch_size(&self) -> usize;

    /// Delivers items of one partition. Dropping the future cancels it. It runs concurrently with other calls.
    async fn send(&self, items: &[Item]) -> Result<()>;

    /// The connection check. Returns warnings.
    async fn check(&self) -> Result<Vec<String>>;
}

/// A parsed `clientConfiguration`.
pub(crate) enum SinkConfig {
    Http(HttpConfig),
}

impl SinkConfig {
    pub(crate) fn parse(
        sink: SinkType,
        fields: &mut Fields,
        delivery: Delivery,
        metadata: &Metadata,
    ) -> Result<Self> {
        match sink {
            SinkType::Http => HttpConfig::parse(fields, delivery, metadata).map(Self::Http),
        }
    }
}

/// Creates the client, which connects when it is first used. May read the system's CA certificates from disk.
pub(crate) fn open(config: &Config, integration_name: &str, settings: &Settings) -> Result<Arc<dyn Sink>> {
    match &config.sink {
        SinkConfig::Http(http) => {
            Ok(Arc::new(HttpSink::open(http, &config.metadata, integration_name, settings)?))
        }
    }
}
