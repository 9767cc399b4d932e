//! Reports the executor's state to the server and follows the orders that come back.
//!
//! Each answered report is a lease for the session timeout, counted from when the report was sent. When the lease ends,
//! the server may give the integrations, partitions and singleton nodes to another executor, so this one stops them.

mod checks;
mod integrations;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::executor::{Orders, Report};
use model::integration::SinkType;
use model::rules::{RuleCatalog, Uuid};
use model::{Backoff, Code, Error, Result};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::backoff::backoff;
use crate::events::Events;
use crate::lifecycle::{Context, every};
use crate::queue::Queues;
use crate::source::Lease;
use crate::workers::Workers;
use crate::{Host, Settings};
use checks::Checks;
use integrations::Integrations;

/// The shortest time between reports that bring nothing new, and the first pause after a failed one.
const REPORT_PAUSE: Duration = Duration::from_millis(50);
/// How long a stopping executor waits for the server to take its last events, and then its last report.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(3);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the integrations that the server assigns to it, and its share of the queues. Dropping it acts like a crash.
#[derive(Debug)]
pub struct Executor {
    stop: oneshot::Sender<()>,
    task: JoinSet<()>,
}

impl Executor {
    /// Starts reporting to `host`. Its own worker threads start with its first integration, check or queue.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] if a setting is not valid or the service id is empty.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn start(host: Arc<dyn Host>, settings: Settings) -> Result<Self> {
        settings.check()?;
        if settings.service_id.is_empty() {
            return Err(Error::with(Code::InvalidConfig, "executor.service_id is empty"));
        }
        let types = settings.types()?;
        let (events, write_events) = Events::new(Arc::clone(&host), &settings)?;
        let (statistics, print_interval_ms) =
            (Arc::clone(&events.statistics), settings.stats.print_interval_ms);
        let context = Arc::new(Context {
            host,
            settings,
            events,
            phase_changed: Notify::new(),
            mqtt_sessions: parking_lot::Mutex::default(),
        });
        let mut event_writer = JoinSet::new();
        event_writer.spawn(write_events);
        let (stop, stopped) = oneshot::channel();
        let supervisor = Supervisor {
            integrations: Integrations::new(Arc::clone(&context)),
            queues: Queues::new(Arc::clone(&context)),
            checks: Checks::default(),
            workers: Workers::for_sinks(),
            context,
            types,
            incarnation: rand::random_range(1..=u64::MAX),
            stop: Some(stopped),
            lease_end: None,
            outage: None,
        };
        let mut task = JoinSet::new();
        task.spawn(async move {
            tokio::select! {
                () = supervisor.run(event_writer) => {}
                () = every(print_interval_ms, move || statistics.log()) => {}
            }
        });
        Ok(Self { stop, task })
    }

    /// Finishes running packs within the graceful time, commits, records the last events and leaves.
    #[inline(never)]
    pub fn stop(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // An error means that the task has already ended.
            let _ = self.stop.send(());
            if let Some(Err(error)) = self.task.join_next().await {
                tracing::error!(%error, "executor failed");
            }
        })
    }
}

/// Consecutive failed reports.
struct Outage {
    start: Instant,
    backoff: Backoff,
    logged: Option<Code>,
}

struct Supervisor {
    context: Arc<Context>,
    integrations: Integrations,
    queues: Queues,
    checks: Checks,
    workers: Workers,
    types: Vec<SinkType>,
    incarnation: u64,
    /// `None` once the executor is leaving.
    stop: Option<oneshot::Receiver<()>>,
    lease_end: Option<Instant>,
    outage: Option<Outage>,
}

impl Supervisor {
    async fn run(mut self, mut event_writer: JoinSet<()>) {
        let mut has_news = true;
        while !self.has_finished() {
            has_news = self.sync(has_news).await;
        }
        let (host, report) = (Arc::clone(&self.context.host), self.report(0));
        // This closes the event queue.
        drop(self);
        if timeout(EVENTS_TIMEOUT, event_writer.join_next()).await.is_err() {
            tracing::warn!("the last integration events were not recorded");
        }
        if !matches!(timeout(LEAVE_TIMEOUT, host.sync(report)).await, Ok(Ok(_))) {
            tracing::debug!("the server did not confirm that the executor has left");
        }
    }

    fn has_finished(&self) -> bool {
        self.stop.is_none() && self.integrations.is_empty() && self.queues.is_empty()
    }

    /// Sends one report. Returns whether the state has changed since.
    ///
    /// A change cancels a long poll. The report of that change asks for an immediate answer and is not cancelled, so
    /// that frequent changes cannot prevent the lease from being renewed.
    async fn sync(&mut self, has_news: bool) -> bool {
        let Settings { heartbeat_interval_ms, session_timeout_ms, .. } = self.context.settings;
        let wait_ms = if has_news { 0 } else { heartbeat_interval_ms.min(session_timeout_ms / 3) };
        let report = self.report(wait_ms);
        let answered: Vec<_> = report.checked.iter().map(|(request, _)| *request).collect();
        let (host, sent) = (Arc::clone(&self.context.host), Instant::now());
        let call = timeout(millis(wait_ms + session_timeout_ms / 2), host.sync(report));
        tokio::pin!(call);
        let mut is_changed = false;
        let answer = loop {
            tokio::select! {
                biased;
                () = self.changed() => is_changed = true,
                answer = &mut call => break answer,
            }
            if !has_news || self.has_finished() {
                return true;
            }
        };
        let lease_end = sent + millis(session_timeout_ms);
        let pause = match answer {
            // After a freeze of the process, an answer may be too old to act on.
            Ok(Ok(orders)) if Instant::now() < lease_end => {
                (self.lease_end, self.outage) = (Some(lease_end), None);
                self.checks.acknowledge(&answered);
                if self.follow(orders, lease_end) || is_changed {
                    return true;
                }
                if has_news {
                    return false;
                }
                // The server answers at once for as long as an unassigned integration is stopping.
                REPORT_PAUSE.min(millis(wait_ms)).saturating_sub(sent.elapsed())
            }
            Ok(Err(error)) => self.failed(&error),
            _ => self.failed(&Error::with(Code::Unreachable, "the report was not answered in time")),
        };
        tokio::select! {
            () = self.changed() => true,
            () = sleep(pause) => self.outage.is_some(),
        }
    }

    /// Waits for a change that the server should learn of. Cancel safe.
    async fn changed(&mut self) {
        let (lease_end, grace) = (self.lease_end, self.grace());
        let stop = async {
            match &mut self.stop {
                Some(stop) => drop(stop.await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = sleep_until(lease_end.unwrap_or_else(Instant::now)), if lease_end.is_some() => {
                self.lease_end = None;
                if self.integrations.retain(&[], Duration::ZERO) {
                    tracing::warn!("executor session timed out, stopping its integrations");
                }
                if self.queues.stop(Duration::ZERO) {
                    tracing::warn!("executor session timed out, stopping its queues");
                }
            }
            () = stop => {
                self.stop = None;
                self.checks = Checks::default();
                self.integrations.retain(&[], grace);
                self.queues.stop(grace);
            }
            () = self.integrations.changed() => {}
            () = self.queues.changed() => {}
            () = self.checks.finished() => {}
        }
    }

    /// Returns whether the orders changed anything.
    fn follow(&mut self, orders: Orders, lease_end: Instant) -> bool {
        let Orders { assigned, definitions, shares, checks, rules, executors, paused } = orders;
        let mut is_changed = self.integrations.retain(&assigned, self.grace());
        self.integrations.renew(Lease { end: lease_end, shares });
        if self.stop.is_some() {
            is_changed |= self.follow_rules(rules, executors, paused);
        }
        if self.stop.is_none() || (definitions.is_empty() && checks.is_empty()) {
            return is_changed;
        }
        match self.workers.handle() {
            Ok(workers) => {
                for integration in definitions {
                    is_changed |= self.integrations.define(integration, workers.clone());
                }
                for (request, check) in checks {
                    is_changed |= self.checks.start(request, check, &self.context, &workers);
                }
            }
            // The server repeats the orders.
            Err(error) => tracing::warn!(%error, "executor cannot take work"),
        }
        is_changed
    }

    /// Returns whether the next report has news.
    fn follow_rules(
        &mut self,
        catalog: Option<Arc<RuleCatalog>>,
        executors: Vec<String>,
        paused: Vec<(Uuid, Error)>,
    ) -> bool {
        let before = (self.queues.executors(), self.queues.paused().len());
        // This comes first, so that a paused queue does not start.
        self.queues.set_paused(paused);
        self.queues.set_executors(executors);
        let is_applied = catalog.is_some_and(|catalog| {
            let revision = catalog.revision;
            self.queues.apply(catalog);
            self.queues.report().revision == revision
        });
        is_applied || before != (self.queues.executors(), self.queues.paused().len())
    }

    /// Returns the pause before the next report.
    fn failed(&mut self, error: &Error) -> Duration {
        let settings = &self.context.settings;
        let outage = self.outage.get_or_insert_with(|| Outage {
            start: Instant::now(),
            backoff: backoff(REPORT_PAUSE..=millis(settings.heartbeat_interval_ms)),
            logged: None,
        });
        // Short outages are normal, for example during an election.
        let is_serious = !error.may_retry() || outage.start.elapsed() >= millis(settings.session_timeout_ms);
        if is_serious && outage.logged.replace(error.code()) != Some(error.code()) {
            tracing::warn!(service_id = settings.service_id, %error, "executor cannot report to the server");
        }
        outage.backoff.next_pause()
    }

    fn report(&self, wait_ms: u32) -> Report {
        self.integrations.export_states();
        Report {
            service_id: self.context.settings.service_id.clone(),
            incarnation: self.incarnation,
            process: model::executor::Process::default(),
            types: self.types.clone(),
            session_timeout_ms: self.context.settings.session_timeout_ms,
            recalculate_delay_ms: self.context.settings.recalculate_delay_ms,
            wait_ms,
            running: self.integrations.statuses(),
            checking: self.checks.running(),
            checked: self.checks.answers(),
            rules: self.queues.report(),
            executors: self.queues.executors(),
            paused: self.queues.paused(),
            is_leaving: self.stop.is_none(),
        }
    }

    /// How long a revoked integration or a stopping queue waits for its running packs.
    fn grace(&self) -> Duration {
        let settings = &self.context.settings.integrations;
        Duration::from_millis(settings.destroy_graceful_ms).saturating_mul(settings.destroy_count)
    }
}

fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}
