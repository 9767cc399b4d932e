//! What the connections of one port share.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::Engine;
use metrics::{Counter, Gauge, counter, gauge};
use mnode::KafkaAddress;
use model::cold::ColdCollect as _;
use services::Services;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::api::Api;
use crate::fetch::LastLogs;
use crate::groups::Groups;
use crate::produce::Producers;

/// The state of a port.
pub(crate) struct Shared {
    pub engine: Arc<Engine>,
    pub groups: Arc<Groups>,
    pub producers: Arc<Producers>,
    pub last_logs: Arc<LastLogs>,
    pub tls: Option<watch::Receiver<TlsAcceptor>>,
    pub address: Option<KafkaAddress>,
    pub metrics: Metrics,
}

/// The series of a port. docs/monitoring.md describes them.
pub(crate) struct Metrics {
    pub connections: Gauge,
    pub refused: Counter,
    pub invalid: Counter,
    requests: BTreeMap<Api, Counter>,
}

impl Shared {
    pub fn new(
        services: &Arc<Services>,
        tls: Option<watch::Receiver<TlsAcceptor>>,
        address: Option<KafkaAddress>,
    ) -> Self {
        let requests =
            |api: &Api| (*api, counter!("tidemark_kafka_requests_total", "api" => format!("{api:?}")));
        let metrics = Metrics {
            connections: gauge!("tidemark_kafka_connections"),
            refused: counter!("tidemark_kafka_refused_connections_total"),
            invalid: counter!("tidemark_kafka_invalid_requests_total"),
            requests: Api::ALL.iter().map(requests).cold_collect(),
        };
        let engine = Arc::clone(&services.engine);
        let (groups, producers) = (Groups::new(services), Producers::new(services));
        Self { engine, groups, producers, last_logs: Arc::default(), tls, address, metrics }
    }
}

impl Metrics {
    pub fn count(&self, api: Api) {
        if let Some(requests) = self.requests.get(&api) {
            requests.increment(1);
        }
    }
}
