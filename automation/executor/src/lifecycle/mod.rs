//! Runs one revision of an integration or a source: starts it, starts it again after a failure, and stops it.

mod context;
mod forwarder;
mod inbound;
mod monitor;
mod retry;
#[cfg(test)]
mod session_model;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::try_join;
use model::executor::Phase;
use model::integration::Integration;
use model::{Code, Error, Result};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::Settings;
use crate::backoff::reinit_backoff;
use crate::config::{Config, Input};
use crate::delivery::Delivery;
use crate::managed::{Limits, Managed, Options, on_workers, panicked, start_versions};
use crate::pack::{Attempts, Batching, Policy};
use crate::sink::Sink;
use crate::sink_context::OpenContext;
use crate::source::Lease;
use crate::stop::Stop;
pub(crate) use context::Context;
use forwarder::Forwarder;
pub(crate) use monitor::Monitor;
use retry::Retry;

/// How long a sink may take to close its connections.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The default size of a transactional sink's packs. A crash repeats nothing there, however large they are.
const TRANSACTION_MESSAGES: usize = 10_000;

/// One revision of an integration on this executor.
#[derive(Clone)]
pub(crate) struct Lifecycle {
    pub(crate) context: Arc<Context>,
    pub(crate) integration: Integration,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) workers: Handle,
    pub(crate) lease: watch::Receiver<Lease>,
    pub(crate) stop: Stop,
}

impl Lifecycle {
    /// Returns after a stop, within `destroy_forced_ms` of the request.
    pub(crate) async fn run(self) {
        let (settings, name) = (&self.context.settings, &self.integration.name);
        let forced = async {
            self.stop.requested().await;
            sleep(Duration::from_millis(settings.integrations.destroy_forced_ms)).await;
        };
        let persist = every(settings.integrations.statistics_persist_ms, || {
            if self.monitor.phase() == Phase::Active {
                self.monitor.persist_statistics(true);
            }
        });
        tokio::select! {
            () = self.run_until_stopped() => {}
            () = forced => tracing::warn!(integration = name, "integration did not stop in time and was aborted"),
            () = persist => {}
            () = every(settings.stats.print_interval_ms, || self.monitor.log_counters(name)) => {}
        }
        self.monitor.persist_statistics(false);
        self.set_stopped(None);
    }

    async fn run_until_stopped(&self) {
        let settings = &self.context.settings.integrations;
        let pause_max = Duration::from_millis(settings.reinit_frequency_ms);
        let mut backoff = reinit_backoff(settings);
        loop {
            let started = Instant::now();
            let ended = AssertUnwindSafe(self.forward()).catch_unwind().await;
            let Err(error) = ended.unwrap_or_else(|_| Err(Error::internal("the integration panicked")))
            else {
                return;
            };
            tracing::warn!(integration = self.integration.name, %error, "integration failed");
            self.count("start", "failed");
            self.monitor.lifecycle_event("FAILED", Some(&error));
            self.monitor.set_phase(Phase::Failed, Some(error));
            if !settings.reinit_enabled {
                return self.stop.requested().await;
            }
            if started.elapsed() > pause_max {
                backoff.reset();
            }
            if timeout(backoff.next_pause(), self.stop.requested()).await.is_ok() {
                return;
            }
            self.monitor.lifecycle_event("REINIT", None);
        }
    }

    /// Opens the sink and delivers until stopped, or reads a source.
    async fn forward(&self) -> Result<()> {
        if let Some(inbound) = &self.integration.inbound {
            return inbound::read(self, inbound).await;
        }
        let (context, integration) = (Arc::clone(&self.context), self.integration.clone());
        // Opening may read the system's root certificates.
        let opened = self.workers.spawn_blocking(move || open(&integration, &context.settings));
        let (sink, delivery) = opened.await.map_err(|_| panicked())??;
        let ended = self.deliver(&sink, delivery).await;
        let _ = timeout(CLOSE_TIMEOUT, on_workers(&self.workers, async move { sink.close().await })).await;
        ended
    }

    async fn deliver(&self, sink: &Arc<dyn Sink>, delivery: Delivery) -> Result<()> {
        let starting = Arc::clone(sink);
        tokio::select! {
            started = on_workers(&self.workers, async move { starting.start().await }) => started??,
            () = self.stop.requested() => return Ok(()),
        }
        let (options, attempts) = self.options(delivery, &**sink);
        let managed = Arc::new(Managed {
            options,
            handler: Forwarder::new(self, Arc::clone(sink), delivery.is_per_block, attempts),
            workers: self.workers.clone(),
            stop: self.stop.clone(),
        });
        let retry =
            Retry { context: &self.context, integration: &self.integration, managed: Arc::clone(&managed) };
        tokio::select! {
            biased;
            error = self.follow_connection(sink.disconnected()) => Err(error),
            ended = try_join(managed.run(&*self.context.host), retry.run()) => ended.map(drop),
        }
    }

    /// Makes the integration Active while the sink is connected, and Pending otherwise. Returns if the sink gives up.
    async fn follow_connection(&self, outage: Option<watch::Receiver<Option<Error>>>) -> Error {
        let Some(mut outage) = outage else {
            self.set_started();
            return std::future::pending().await;
        };
        loop {
            let reason = outage.borrow_and_update().clone();
            match &reason {
                None => self.set_started(),
                Some(reason) => self.set_stopped(Some(reason)),
            }
            if outage.changed().await.is_err() {
                return reason
                    .unwrap_or_else(|| Error::with(Code::DeliveryFailed, "the connection has ended"));
            }
        }
    }

    fn set_started(&self) {
        if self.monitor.phase() != Phase::Active {
            tracing::info!(integration = self.integration.name, "integration started");
            self.count("start", "success");
            self.monitor.lifecycle_event("STARTED", None);
            self.monitor.set_phase(Phase::Active, None);
        }
    }

    fn set_stopped(&self, reason: Option<&Error>) {
        if self.monitor.phase() == Phase::Active {
            let error = reason.map(tracing::field::display);
            tracing::info!(integration = self.integration.name, error, "integration stopped");
            self.count("stop", "success");
            self.monitor.lifecycle_event("STOPPED", reason);
        }
        self.monitor.set_phase(Phase::Pending, reason.cloned());
    }

    fn options(&self, delivery: Delivery, sink: &dyn Sink) -> (Options, Attempts) {
        let settings = &self.context.settings;
        let (is_ordered, batch_size, pack_items_min) = match sink.batching() {
            Batching::Requests(size) => (delivery.is_ordered, size, size),
            // The sink keeps the order.
            Batching::Pipelined if sink.is_transactional() => (false, usize::MAX, TRANSACTION_MESSAGES),
            Batching::Pipelined => (false, usize::MAX, sink.pack_messages_min()),
        };
        let pack_items_default = settings.integration_msg.pack_max_messages.max(pack_items_min);
        let attempts_max = match delivery.retry {
            Some(retry) => (retry.retries > 0).then(|| retry.retries.saturating_add(1)),
            None => Some(1),
        };
        let options = Options {
            group: self.integration.id.group(),
            client_id: settings.service_id.clone(),
            session_timeout_ms: settings.session_timeout_ms,
            topics: self.integration.topics.clone(),
            start: start_versions(&self.integration.start),
            limits: Limits {
                pack_items_max: delivery.pack_messages_max.unwrap_or(pack_items_default),
                pack_bytes_max: settings.integration_msg.pack_max_bytes,
                is_whole_records: sink.is_transactional(),
            },
            burst_gap: sink.burst_gap(),
            excluded_mark: 0,
        };
        let attempts = Attempts {
            policy: Policy { attempts_max, is_ordered, batch_size },
            pack_timeout: delivery.pack_timeout,
            retry_pause: delivery.retry.map_or(Duration::ZERO, |retry| retry.pause),
            retry_pause_max: delivery.retry.map_or(Duration::ZERO, |retry| retry.pause_max),
            outage: sink.disconnected(),
        };
        (options, attempts)
    }

    fn count(&self, name: &'static str, state: &'static str) {
        let labels = [("name", name), ("state", state), ("type", self.integration.sink.name())];
        metrics::counter!("tidemark_integration_events_total", &labels).increment(1);
        self.context.events.statistics.activity([self.integration.sink.name(), name, state]).increment(1);
    }
}

fn open(integration: &Integration, settings: &Settings) -> Result<(Arc<dyn Sink>, Delivery)> {
    let input = Input {
        filters: &integration.filters,
        mqtt_listeners: &[],
        reads_alerts: integration.reads_alerts(),
    };
    let config = Config::parse(integration.sink, &integration.configuration, input, settings)?;
    let sink = config.sink.open(&OpenContext {
        id: integration.id,
        name: &integration.name,
        service_id: &settings.service_id,
        settings,
        metadata: &config.metadata,
    })?;
    Ok((sink, config.delivery))
}

/// Never returns.
pub(crate) async fn every(period_ms: u64, action: impl Fn()) {
    loop {
        sleep(Duration::from_millis(period_ms)).await;
        action();
    }
}
