//! The integrations of this executor. A new revision starts only after the previous one has stopped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::executor::{Phase, Status};
use model::integration::{Integration, IntegrationId, SinkType};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{Id, JoinSet};
use tokio::time::Instant;

use crate::lifecycle::{Context, Lifecycle, Monitor};
use crate::source::Lease;
use crate::statistics::States;
use crate::stop::{Stop, request_stop};

#[derive(Debug)]
struct Entry {
    sink: SinkType,
    /// The newest revision received. Reporting it keeps the server from sending it again.
    revision: u64,
    monitor: Arc<Monitor>,
    task: Id,
    stop: watch::Sender<Option<Instant>>,
    /// Starts when the task has ended.
    next: Option<(Integration, Handle)>,
}

impl Entry {
    fn status(&self) -> Status {
        self.monitor.status(self.revision, self.stop.borrow().is_some())
    }

    /// Returns whether this is the first request to stop.
    fn stop(&self, grace: Duration) -> bool {
        request_stop(&self.stop, grace)
    }
}

#[derive(Debug)]
pub(super) struct Integrations {
    context: Arc<Context>,
    entries: BTreeMap<IntegrationId, Entry>,
    tasks: JoinSet<()>,
    lease: watch::Sender<Lease>,
    /// An executor that has never had an integration exports no metrics.
    has_had_any: bool,
}

impl Integrations {
    pub(super) fn new(context: Arc<Context>) -> Self {
        let lease = watch::Sender::new(Lease { end: Instant::now(), shares: Vec::new() });
        Self { context, entries: BTreeMap::new(), tasks: JoinSet::new(), lease, has_had_any: false }
    }

    /// Call it after [`Self::retain`], so that a source that has moved away does not reconnect.
    pub(super) fn renew(&self, lease: Lease) {
        self.lease.send_replace(lease);
    }

    /// Starts an integration or replaces its revision. Returns whether the revision is new here.
    pub(super) fn define(&mut self, integration: Integration, workers: Handle) -> bool {
        match self.entries.get_mut(&integration.id) {
            Some(entry) if entry.revision == integration.revision => return false,
            Some(entry) => {
                // A sink gets one step only, because the change may be the remedy for its hanging. A source would
                // store the messages of an abandoned write twice, and does not wait for a write that fails.
                let settings = &self.context.settings.integrations;
                let steps = if integration.inbound.is_some() { settings.destroy_count.max(1) } else { 1 };
                entry.stop(Duration::from_millis(settings.destroy_graceful_ms).saturating_mul(steps));
                entry.revision = integration.revision;
                entry.next = Some((integration, workers));
            }
            None => {
                let monitor = Arc::new(Monitor::new(Arc::clone(&self.context), integration.id));
                self.spawn(integration, monitor, workers);
            }
        }
        true
    }

    /// Stops all but `kept`, and gives their running packs `grace` to finish. Returns whether any was still running.
    pub(super) fn retain(&mut self, kept: &[IntegrationId], grace: Duration) -> bool {
        let mut is_changed = false;
        for (_, entry) in self.entries.iter_mut().filter(|(id, _)| !kept.contains(id)) {
            entry.next = None;
            is_changed |= entry.stop(grace);
        }
        is_changed
    }

    /// Waits until an integration has stopped or changed its phase. Cancel safe.
    pub(super) async fn changed(&mut self) {
        let task = tokio::select! {
            Some(joined) = self.tasks.join_next_with_id() => joined.map_or_else(|error| error.id(), |(id, ())| id),
            () = self.context.phase_changed.notified() => return,
        };
        let id = self.entries.iter().find(|(_, entry)| entry.task == task).map(|(id, _)| *id);
        if let Some(Entry { monitor, next: Some((integration, workers)), .. }) =
            id.and_then(|id| self.entries.remove(&id))
        {
            self.spawn(integration, monitor, workers);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn statuses(&self) -> Vec<Status> {
        self.entries.values().map(Entry::status).collect()
    }

    pub(super) fn export_states(&self) {
        let states = [(Phase::Active, "started"), (Phase::Failed, "failed"), (Phase::Pending, "pending")];
        let mut logged = States::new();
        for sink in SinkType::ALL.into_iter().filter(|_| self.has_had_any) {
            for (phase, state) in states {
                let entries = self.entries.values();
                let count =
                    entries.filter(|entry| entry.sink == sink && entry.status().phase == phase).count();
                metrics::gauge!("tidemark_integration_state", "type" => sink.name(), "state" => state)
                    .set(count as f64);
                logged.extend((count > 0).then_some(([sink.name(), state], count as u64)));
            }
        }
        self.context.events.statistics.set_states(logged);
    }

    fn spawn(&mut self, integration: Integration, monitor: Arc<Monitor>, workers: Handle) {
        let (id, sink, revision) = (integration.id, integration.sink, integration.revision);
        let (stop, receiver) = watch::channel(None);
        let lifecycle = Lifecycle {
            context: Arc::clone(&self.context),
            integration,
            monitor: Arc::clone(&monitor),
            workers,
            lease: self.lease.subscribe(),
            stop: Stop(receiver),
        };
        let task = self.tasks.spawn(lifecycle.run()).id();
        self.entries.insert(id, Entry { sink, revision, monitor, task, stop, next: None });
        self.has_had_any = true;
    }
}
