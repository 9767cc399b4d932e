//! Processes the queues of rule chains.
//!
//! The layers, from the top:
//! - [`Queues`] follows the catalog. `loader` compiles it, and `background` runs the nodes that need no input.
//! - `consumer` is a queue's managed consumer, and `messages` converts what it reads.
//! - `runner` runs the attempts of a pack, and `calls` takes the requests of its nodes to the server.
//! - `shared` holds what all queues use, and `chains` holds the compiled rule chains.
//! - `plan` decides what to submit, retry and give up. It is synchronous.

mod background;
mod calls;
mod chains;
mod consumer;
mod loader;
mod messages;
mod monitor;
mod plan;
mod runner;
mod shared;
#[cfg(test)]
mod testing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::cold::ColdCollect as _;
use model::executor::RuleReport;
use model::rules::{Queue, RuleCatalog, Uuid};
use model::{Error, Result};
use tokio::sync::watch;
use tokio::task::{Id, JoinSet};
use tokio::time::Instant;

use self::background::BackgroundNodes;
use self::loader::Loader;
pub(crate) use self::messages::messages_of;
use self::monitor::Monitor;
use self::runner::{Detached, Runner};
use self::shared::Shared;
use crate::lifecycle::Context;
use crate::stop::{Stop, request_stop};
use crate::workers::Workers;

/// The queues, chains and background nodes of this executor. Its threads start with the first catalog.
pub(crate) struct Queues {
    context: Arc<Context>,
    /// `None` before the first catalog and after a stop.
    catalog: Option<Arc<RuleCatalog>>,
    executors: Vec<String>,
    paused: Vec<(Uuid, Error)>,
    entries: BTreeMap<Uuid, Entry>,
    tasks: JoinSet<()>,
    started: Option<Started>,
}

struct Started {
    shared: Arc<Shared>,
    loader: Loader,
    background: BackgroundNodes,
    _workers: Workers,
}

struct Entry {
    monitor: Arc<Monitor>,
    detached: Arc<Detached>,
    /// A new revision starts only after the previous one has stopped.
    consumer: Option<Consumer>,
}

struct Consumer {
    queue: Arc<Queue>,
    task: Id,
    stop: watch::Sender<Option<Instant>>,
}

impl Queues {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            context,
            catalog: None,
            executors: Vec::new(),
            paused: Vec::new(),
            entries: BTreeMap::new(),
            tasks: JoinSet::new(),
            started: None,
        }
    }

    /// Compiles the chains, and starts, restarts and stops the queues.
    pub(crate) fn apply(&mut self, catalog: Arc<RuleCatalog>) {
        match self.start() {
            Ok(started) => started.loader.load(Arc::clone(&catalog)),
            // The server repeats the catalog.
            Err(error) => return tracing::warn!(%error, "executor cannot process queues"),
        }
        self.catalog = Some(catalog);
        self.reconcile();
    }

    /// The executors among which singleton nodes are placed. With none, no singleton runs.
    pub(crate) fn set_executors(&mut self, ids: Vec<String>) {
        if self.executors != ids {
            self.executors = ids;
            self.reconcile();
        }
    }

    /// The executors among which the running singleton nodes were placed.
    pub(crate) fn executors(&self) -> Vec<String> {
        self.started.as_ref().map_or(&*self.executors, |started| started.background.followed()).to_vec()
    }

    /// The queues that must not be processed, each with the reason.
    pub(crate) fn set_paused(&mut self, paused: Vec<(Uuid, Error)>) {
        if !(self.paused.is_empty() && paused.is_empty()) {
            self.paused = paused;
            self.reconcile();
        }
    }

    pub(crate) fn paused(&self) -> Vec<(Uuid, Error)> {
        self.paused.clone()
    }

    /// Stops everything until the next catalog, and gives running messages `grace` to finish. Returns whether there was
    /// a catalog.
    pub(crate) fn stop(&mut self, grace: Duration) -> bool {
        for entry in self.entries.values() {
            request_stop(&entry.detached.stop, grace);
            entry.consumer.iter().for_each(|consumer| _ = request_stop(&consumer.stop, grace));
        }
        self.executors.clear();
        let had_catalog = self.catalog.take().is_some();
        self.reconcile();
        had_catalog
    }

    /// Waits until something has stopped or the chains have been compiled. Cancel safe.
    pub(crate) async fn changed(&mut self) {
        let Some(started) = &mut self.started else { return std::future::pending().await };
        tokio::select! {
            Some(joined) = self.tasks.join_next_with_id() => {
                let task = joined.map_or_else(|error| error.id(), |(id, ())| id);
                self.entries.values_mut().for_each(|entry| drop(entry.consumer.take_if(|consumer| consumer.task == task)));
            }
            () = started.loader.loaded() => {}
            () = started.background.stopped() => {}
        }
        self.reconcile();
    }

    /// Whether nothing is running.
    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty() && self.started.as_ref().is_none_or(|started| started.background.is_empty())
    }

    pub(crate) fn report(&self) -> RuleReport {
        let version = self.started.as_ref().and_then(|started| started.loader.version.as_ref());
        let chains = version.map(|version| &version.chains);
        let status = |(id, entry): (&Uuid, &Entry)| entry.monitor.status(chains, reason(&self.paused, *id));
        RuleReport {
            revision: self.catalog.as_ref().map_or(0, |catalog| catalog.revision),
            queues: self.entries.iter().map(status).collect(),
            chains: chains.filter(|_| self.catalog.is_some()).map(rules::Chains::failed).unwrap_or_default(),
            nodes: chains.map(rules::Chains::counters).unwrap_or_default(),
        }
    }

    fn start(&mut self) -> Result<&mut Started> {
        let started = match self.started.take() {
            Some(started) => started,
            None => {
                let mut workers = Workers::for_rules();
                let shared = Arc::new(Shared::new(Arc::clone(&self.context), workers.handle()?));
                let loader =
                    Loader::new(Arc::clone(&shared), crate::compiler::node_types(&self.context.settings));
                Started {
                    background: BackgroundNodes::new(Arc::clone(&shared)),
                    shared,
                    loader,
                    _workers: workers,
                }
            }
        };
        Ok(self.started.insert(started))
    }

    /// Brings what is running closer to the catalog.
    fn reconcile(&mut self) {
        let Some(Started { shared, background, .. }) = &mut self.started else { return };
        let is_alone = matches!(&*self.executors, [only] if *only == self.context.settings.service_id);
        shared.is_only_executor.store(is_alone, Ordering::Relaxed);
        let nodes = match (&self.catalog, shared.active.get()) {
            (None, _) => Vec::new(),
            (Some(_), Some(version)) => version.chains.background(),
            (Some(_), None) => background.running(),
        };
        background.set(nodes, &self.executors);

        let settings = &self.context.settings.integrations;
        let step = Duration::from_millis(settings.destroy_graceful_ms);
        let queues = self.catalog.iter().flat_map(|catalog| &catalog.queues);
        let queues: BTreeMap<_, _> =
            queues.filter(|queue| !queue.topics().is_empty()).map(|queue| (queue.id, queue)).cold_collect();
        self.entries.retain(|id, entry| entry.consumer.is_some() || queues.contains_key(id));
        for Consumer { queue: old, stop, .. } in
            self.entries.values().filter_map(|entry| entry.consumer.as_ref())
        {
            let grace = match queues.get(&old.id).filter(|_| reason(&self.paused, old.id).is_none()) {
                Some(new) if new.revision == old.revision => continue,
                // One step only, because the change may be the remedy for a message that hangs.
                Some(new) if new.settings != old.settings || new.start != old.start => step,
                _ => step.saturating_mul(settings.destroy_count),
            };
            request_stop(stop, grace);
        }
        for (id, queue) in queues {
            let entry = self.entries.entry(id).or_insert_with(|| Entry::new(shared, queue));
            if entry.consumer.is_none() && reason(&self.paused, id).is_none() {
                entry.spawn(shared, queue, &mut self.tasks);
            }
        }
    }
}

impl Entry {
    fn new(shared: &Shared, queue: &Queue) -> Self {
        let monitor = Arc::new(Monitor::new(Arc::clone(&shared.context), queue));
        let detached = Arc::new(Detached::new(shared.workers.clone(), Arc::clone(&monitor)));
        Self { monitor, detached, consumer: None }
    }

    fn spawn(&mut self, shared: &Arc<Shared>, queue: &Arc<Queue>, tasks: &mut JoinSet<()>) {
        let (stop, stopped) = watch::channel(None);
        let detached = Arc::clone(&self.detached);
        detached.stop.send_replace(None);
        let runner = Runner::new(
            Arc::clone(shared),
            Arc::clone(queue),
            Arc::clone(&self.monitor),
            Arc::clone(&detached),
        );
        let task = tasks.spawn(async move {
            consumer::run(Arc::new(runner), Stop(stopped)).await;
            // They go on while only the consumer restarts.
            if detached.stop.borrow().is_some() {
                detached.stop.closed().await;
            }
        });
        self.consumer = Some(Consumer { queue: Arc::clone(queue), task: task.id(), stop });
    }
}

fn reason(paused: &[(Uuid, Error)], queue: Uuid) -> Option<&Error> {
    paused.iter().find(|(id, _)| *id == queue).map(|(_, reason)| reason)
}
