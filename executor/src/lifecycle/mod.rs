//! Runs one revision of an integration: starts it, starts it again after a failure, and stops it.

mod forwarder;
mod monitor;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use model::executor::Phase;
use model::integration::Integration;
use model::{Error, Result};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::config::{Config, Delivery};
use crate::events::Events;
use crate::managed::{Limits, Managed, Options, PartitionId, Stop};
use crate::pack::Policy;
use crate::{Host, Settings, sink};
use forwarder::Forwarder;
pub(crate) use monitor::Monitor;

/// The pause after the first failure. It doubles up to `reinit_frequency_ms`.
const REINIT_PAUSE_FIRST: Duration = Duration::from_secs(10);

/// What the integrations of an executor share.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) settings: Settings,
    pub(crate) events: Events,
    /// Notified when an integration's phase changes.
    pub(crate) phase_changed: Notify,
}

/// One revision of an integration on this executor.
pub(crate) struct Lifecycle {
    pub(crate) context: Arc<Context>,
    pub(crate) integration: Integration,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) workers: Handle,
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
        if self.monitor.phase() == Phase::Active {
            tracing::info!(integration = name, "integration stopped");
            self.count("stop", "success");
            self.monitor.lifecycle_event("STOPPED", None);
        }
        self.monitor.set_phase(Phase::Pending, None);
    }

    async fn run_until_stopped(&self) {
        let settings = &self.context.settings.integrations;
        let pause_max = Duration::from_millis(settings.reinit_frequency_ms);
        let mut pause = REINIT_PAUSE_FIRST;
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
                pause = REINIT_PAUSE_FIRST;
            }
            if timeout(pause.min(pause_max), self.stop.requested()).await.is_ok() {
                return;
            }
            pause = pause.saturating_mul(2);
            self.monitor.lifecycle_event("REINIT", None);
        }
    }

    /// Opens the sink and delivers until stopped.
    async fn forward(&self) -> Result<()> {
        let (context, integration) = (Arc::clone(&self.context), self.integration.clone());
        // Opening may read the system's root certificates.
        let opened = self.workers.spawn_blocking(move || {
            let config = Config::parse(integration.sink, &integration.configuration, &context.settings)?;
            Ok::<_, Error>((sink::open(&config, &integration.name, &context.settings)?, config.delivery))
        });
        let (sink, delivery) = opened.await.map_err(|_| Error::internal("the sink panicked"))??;
        tracing::info!(integration = self.integration.name, "integration started");
        self.count("start", "success");
        self.monitor.lifecycle_event("STARTED", None);
        self.monitor.set_phase(Phase::Active, None);
        let managed = Managed {
            options: self.options(delivery, sink.batch_size()),
            handler: Forwarder::new(self, sink, delivery.is_per_block),
            workers: self.workers.clone(),
            stop: self.stop.clone(),
        };
        Arc::new(managed).run(&*self.context.host).await
    }

    fn options(&self, delivery: Delivery, batch_size: usize) -> Options {
        let settings = &self.context.settings;
        let attempts_max = match delivery.retry {
            Some(retry) => (retry.retries > 0).then(|| retry.retries.saturating_add(1)),
            None => Some(1),
        };
        let start = self.integration.start.iter();
        Options {
            group: self.integration.id.group(),
            client_id: settings.service_id.clone(),
            session_timeout_ms: settings.session_timeout_ms,
            topics: self.integration.topics.clone(),
            start: start
                .map(|start| {
                    (PartitionId { topic: start.topic.clone(), vgroup: start.vgroup.0 }, start.version)
                })
                .collect(),
            limits: Limits {
                pack_items_max: settings.integration_msg.pack_max_messages,
                pack_bytes_max: settings.integration_msg.pack_max_bytes,
            },
            policy: Policy { attempts_max, is_ordered: delivery.is_ordered, batch_size },
            pack_timeout: delivery.pack_timeout,
            retry_pause: delivery.retry.map_or(Duration::ZERO, |retry| retry.pause),
        }
    }

    fn count(&self, name: &'static str, state: &'static str) {
        let labels = [("name", name), ("state", state), ("type", self.integration.sink.name())];
        metrics::counter!("tidemark_integration_events_total", &labels).increment(1);
    }
}

/// Never returns.
async fn every(period_ms: u64, action: impl Fn()) {
    loop {
        sleep(Duration::from_millis(period_ms)).await;
        action();
    }
}
