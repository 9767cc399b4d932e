//! Connects a source to the server, and to its events and metrics.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use metrics::gauge;
use model::executor::{EventKind, Phase};
use model::source::Inbound;
use model::source_pack::SessionCall;
use model::{Code, Error, Result};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::Lifecycle;
use super::forwarder::{Exported, exported, label};
use super::monitor::Counters;
use crate::Host;
use crate::managed::on_workers;
use crate::source::{Counts, Identity, Owner, Run, Source, panicked};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a failed call is repeated.
const CALL_PAUSE: Duration = Duration::from_secs(1);

struct SourceOwner {
    lifecycle: Lifecycle,
    exported: Vec<Exported>,
    /// The runtime on which the server is called.
    server: Handle,
}

/// Makes a [`SessionCall`], and returns its reply.
async fn call_session(lifecycle: Lifecycle, name: String, has_subscribed: bool) -> Result<bool> {
    let call = SessionCall { source: lifecycle.integration.id, name, has_subscribed };
    let answered = timeout(CALL_TIMEOUT, lifecycle.context.host.source_session(call)).await;
    answered.unwrap_or_else(|_| Err(Error::text(Code::Unreachable, "the server does not answer")))
}

/// Tells the server of a session, until that succeeds or the source stops.
async fn tell_server(lifecycle: Lifecycle, name: String) {
    while let Err(error) = call_session(lifecycle.clone(), name.clone(), true).await {
        tracing::debug!(%error, "cannot store an MQTT session yet");
        if timeout(CALL_PAUSE, lifecycle.stop.requested()).await.is_ok() {
            break;
        }
    }
}

/// Opens the source and reads until stopped.
pub(super) async fn read(lifecycle: &Lifecycle, inbound: &Inbound) -> Result<()> {
    let Lifecycle { context, integration, monitor, workers, lease, stop } = lifecycle;
    let (context, definition, inbound) = (Arc::clone(context), integration.clone(), inbound.clone());
    // Opening may read the system's root certificates.
    let opened = workers.spawn_blocking(move || {
        let identity = Identity {
            id: definition.id,
            name: &definition.name,
            origin_ns: inbound.origin_ns,
            created_ms: definition.created_ms,
            retired_filters: &inbound.retired_filters,
        };
        Source::open(definition.sink, &definition.configuration, identity, &context.settings)
    });
    let source = opened.await.map_err(|_| panicked())??;
    monitor.set_lag(None);
    let exported =
        exported(&label(&integration.name), integration.sink.name(), &lifecycle.context.events.statistics);
    let run = Run {
        owner: Arc::new(SourceOwner { lifecycle: lifecycle.clone(), exported, server: Handle::current() }),
        revision: integration.revision,
        workers: workers.clone(),
        lease: lease.clone(),
        stop: stop.clone(),
    };
    source.run(run).await
}

#[async_trait]
impl Owner for SourceOwner {
    fn host(&self) -> &dyn Host {
        &*self.lifecycle.context.host
    }

    async fn record(&self, letters: Vec<EventKind>) -> Result<()> {
        self.lifecycle.context.record(self.lifecycle.integration.id, letters).await
    }

    fn set_state(&self, has_started: bool, problem: Option<Error>) {
        if has_started {
            self.lifecycle.set_started();
            self.lifecycle.monitor.set_problem(None, problem);
        } else {
            self.lifecycle.monitor.set_phase(Phase::Pending, problem);
        }
    }

    fn set_lag(&self, records: u64) {
        self.lifecycle.monitor.set_lag(Some(records));
        gauge!("tidemark_source_lag_records", "source" => label(&self.lifecycle.integration.name))
            .set(records as f64);
    }

    fn count(&self, counts: Counts) {
        let is_clean = counts.dead_letters == 0 && counts.to_retry == 0;
        let counters = Counters {
            successful: counts.stored,
            failed: counts.dead_letters,
            tmp_failed: counts.to_retry,
            successful_iterations: is_clean.into(),
            failed_iterations: (!is_clean).into(),
            ..Counters::default()
        };
        self.exported.iter().for_each(|(counter, added)| counter.increment(added(&counters)));
        self.lifecycle.monitor.count(&counters, counts.to_retry);
    }

    fn failed(&self, error: &Error) {
        self.lifecycle.monitor.error_event(error);
    }

    fn lost(&self, error: &Error) {
        let Lifecycle { context, integration, .. } = &self.lifecycle;
        tracing::warn!(source = integration.name, %error, "source lost messages");
        // Not rate limited: this event is the only record of the loss.
        context.events.push(integration.id, EventKind::Error { error: error.to_string() });
    }

    fn note_session(&self, name: &str, is_held: bool) -> bool {
        if is_held {
            self.server.spawn(tell_server(self.lifecycle.clone(), name.to_owned()));
        }
        let key = self.session_key(name);
        let mut sessions = self.lifecycle.context.mqtt_sessions.lock();
        if is_held { !sessions.insert(key) } else { sessions.remove(&key) }
    }

    async fn recall_session(&self, name: &str) -> Result<()> {
        let ask = call_session(self.lifecycle.clone(), name.to_owned(), false);
        if on_workers(&self.server, ask).await?? {
            self.lifecycle.context.mqtt_sessions.lock().insert(self.session_key(name));
        }
        Ok(())
    }

    async fn store_session(&self, name: &str) -> Result<()> {
        let tell = call_session(self.lifecycle.clone(), name.to_owned(), true);
        on_workers(&self.server, tell).await?.map(drop)
    }
}

impl SourceOwner {
    fn session_key(&self, name: &str) -> String {
        format!("{} {name}", self.lifecycle.integration.id)
    }
}
