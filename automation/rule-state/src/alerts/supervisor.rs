//! Starts and stops the alerts as the catalog and the leader of the alarms change.
//!
//! An alert whose topic is reloaded stops with a checkpoint, and starts from that with its new definition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::Metadata;
use model::alert::name_of_topic;
use model::{Clock as _, Result, TableUid, TopicId, VgroupId};
use routing::MNODE_GROUP;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::checkpoint::STATE;
use super::definition::{Definition, alarms_vgroup};
use super::run::{Order, TableRun};
use super::task::{Shared, Task};
use super::uptime::Uptime;
use crate::service::{AlertStatus, RuleState};

/// How often a node with alerts checks whether it leads the alarms.
const LEADER_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// How long shutdown waits for the last checkpoints. An alert without one reads some rows again.
const STOP_MAX: Duration = Duration::from_secs(2);
/// The same for an alert whose definition has changed.
const RELOAD_MAX: Duration = Duration::from_secs(30);
/// The orders that wait for the task of one table.
const ORDERS_MAX: usize = 256;
/// CREATE ALERT stores the first checkpoint before the alert, so a younger one without an alert is kept.
const ORPHAN_AGE_NS: i64 = 600_000_000_000;

/// Runs the alerts while this node leads the vgroup of the alarms. Dropping it cancels them.
#[derive(Debug)]
pub struct AlertSupervisor {
    stop: watch::Sender<bool>,
    task: JoinSet<()>,
}

impl AlertSupervisor {
    /// Starts the supervisor's task.
    #[must_use]
    pub fn start(rules: &Arc<RuleState>) -> Self {
        let (stop, stopping) = watch::channel(false);
        let supervisor = Supervisor {
            rules: Arc::clone(rules),
            shared: Arc::default(),
            alerts: BTreeMap::new(),
            running: BTreeMap::new(),
            tables: BTreeMap::new(),
            tasks: JoinSet::new(),
            stops: JoinSet::new(),
            uptime: None,
            led: None,
            dropped: Vec::new(),
            needs_cleanup: true,
        };
        let mut task = JoinSet::new();
        let (rules, shared) = (Arc::clone(rules), Arc::clone(&supervisor.shared));
        task.spawn(async move {
            tokio::select! {
                () = supervisor.run(stopping) => {}
                () = shared.offsets.publish(&rules.engine) => {}
            }
        });
        Self { stop, task }
    }

    /// Stops the alerts and stores their state. Call it before the node gives up its leaderships.
    #[inline(never)]
    pub fn stop(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.stop.send_replace(true);
            if tokio::time::timeout(STOP_MAX, self.task.join_next()).await.is_err() {
                tracing::warn!("stopping alerts without a last checkpoint");
                self.task.shutdown().await;
            }
        })
    }
}

struct Supervisor {
    rules: Arc<RuleState>,
    shared: Arc<Shared>,
    /// Those in the catalog.
    alerts: BTreeMap<TopicId, Arc<Definition>>,
    running: BTreeMap<TopicId, Running>,
    /// The task of each super or normal table. It ends with its last alert.
    tables: BTreeMap<TableUid, mpsc::WeakSender<Order>>,
    /// Those of the tables and of the alerts on a query.
    tasks: JoinSet<()>,
    /// Each ends when an alert has stopped for a reload.
    stops: JoinSet<()>,
    /// With the task that keeps it, while this node leads and there are alerts.
    uptime: Option<(Arc<Uptime>, JoinSet<()>)>,
    /// The vgroup of the alarms, while this node leads it.
    led: Option<VgroupId>,
    /// The ids of alerts that were dropped while this node led, until their checkpoints are.
    dropped: Vec<i64>,
    /// Whether a dropped alert may have left alarms or a checkpoint.
    needs_cleanup: bool,
}

/// An alert that has been started.
struct Running {
    definition: Arc<Definition>,
    /// It is closed once the alert has ended.
    stop: watch::Sender<bool>,
    runner: Runner,
    /// When it was told to stop.
    stopping_since: Option<Instant>,
}

enum Runner {
    Table(mpsc::Sender<Order>),
    Query(AbortHandle),
}

impl Supervisor {
    async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        let mut cache = self.rules.engine.cache().clone();
        loop {
            cache.take_change();
            let metadata = cache.metadata();
            if let Err(error) = Box::pin(self.reconcile(&metadata)).await {
                tracing::debug!(%error, "cannot start the alerts");
                let status = AlertStatus { failure: Some(error.to_string()), ..AlertStatus::default() };
                let waiting = self.alerts.iter().filter(|(id, _)| !self.running.contains_key(*id));
                self.rules.alert_statuses.lock().extend(waiting.map(|(_, it)| (it.alert.id, status.clone())));
            }
            let has_work = !self.alerts.is_empty() || (self.needs_cleanup && has_state(&metadata));
            tokio::select! {
                biased;
                _ = stopping.changed() => break,
                Ok(()) = cache.changed() => {}
                Some(_) = self.stops.join_next() => {}
                () = tokio::time::sleep(LEADER_CHECK_PERIOD), if has_work => {}
            }
        }
        // First, because the checkpoints of many alerts may take all the time that is left.
        if let Some((uptime, _)) = &self.uptime
            && let Err(error) = Box::pin(uptime.save()).await
        {
            tracing::debug!(%error, "cannot store the uptime of alerts");
        }
        for running in self.running.values_mut() {
            running.stop().await;
        }
        for running in self.running.values() {
            running.stop.closed().await;
        }
    }

    async fn reconcile(&mut self, metadata: &Metadata) -> Result<()> {
        let rules = Arc::clone(&self.rules);
        let cluster = rules.engine.cluster();
        let leads = |group: u32| cluster.leader(group) == Some(cluster.id());
        let led =
            alarms_vgroup(metadata).ok().flatten().filter(|vgroup| leads(vgroup.0) && has_state(metadata));
        let has_moved = std::mem::replace(&mut self.led, led) != led;
        self.follow_catalog(metadata);
        self.end_alerts(metadata, has_moved).await;
        self.forget_dropped(metadata);
        self.needs_cleanup |= has_moved;
        if has_moved {
            self.shared.offsets.clear();
        }
        if has_moved || self.alerts.is_empty() {
            self.uptime = None;
        }
        let Some(vgroup) = led else {
            // A restore may have left out the database of the alarms.
            let creates = !self.alerts.is_empty() && leads(MNODE_GROUP);
            return if creates { rules.ensure_alert_tables().await } else { Ok(()) };
        };
        // First, because a new alert may have the name of a dropped one.
        if self.needs_cleanup {
            self.clean_up().await?;
            self.needs_cleanup = false;
        }
        let waiting = self.alerts.iter().filter(|(id, _)| !self.running.contains_key(*id));
        let waiting = Vec::from_iter(waiting.map(|(_, definition)| Arc::clone(definition)));
        for definition in waiting {
            // The uptime is kept also for alerts that must not run.
            let uptime = self.ensure_uptime(vgroup);
            if definition.pause(metadata).is_none() {
                self.start_alert(definition, vgroup, uptime).await;
            }
        }
        self.tables.retain(|_, orders| orders.strong_count() > 0);
        self.shared.tables.store(self.tables.len(), Ordering::Relaxed);
        Ok(())
    }

    fn follow_catalog(&mut self, metadata: &Metadata) {
        for topic in metadata.catalog().topics().filter(|topic| name_of_topic(&topic.name).is_some()) {
            // DROP USER changes its creator.
            let is_known = self.alerts.get(&topic.id).is_some_and(|known| {
                known.topic.creator == topic.creator
                    && known.topic.definition_version == topic.definition_version
            });
            if !is_known {
                self.alerts.extend(Definition::of(topic).map(|it| (topic.id, Arc::new(it))));
            }
        }
    }

    fn forget_dropped(&mut self, metadata: &Metadata) {
        self.alerts.retain(|id, definition| {
            let is_dropped = metadata.catalog().topic_by_id(*id).is_none();
            if is_dropped {
                self.dropped.extend(self.led.map(|_| definition.alert.id));
                self.needs_cleanup = true;
            }
            !is_dropped
        });
    }

    /// Ends the alerts that must not run, and stops those that have a new definition.
    async fn end_alerts(&mut self, metadata: &Metadata, has_moved: bool) {
        while self.tasks.try_join_next().or_else(|| self.stops.try_join_next()).is_some() {}
        for (id, definition) in &self.alerts {
            let is_dropped = metadata.catalog().topic_by_id(*id).is_none();
            let must_end = is_dropped || has_moved || definition.pause(metadata).is_some();
            if let Some(running) = self.running.get_mut(id) {
                if must_end || running.stopping_since.is_some_and(|since| since.elapsed() > RELOAD_MAX) {
                    running.cancel().await;
                } else if running.stopping_since.is_none() && !Arc::ptr_eq(&running.definition, definition) {
                    running.stop().await;
                    let stop = running.stop.clone();
                    self.stops.spawn(async move { stop.closed().await });
                }
            }
            if must_end {
                self.rules.alert_statuses.lock().remove(&definition.alert.id);
            }
        }
        // Unless it was told to, only a panic ends an alert.
        self.running.retain(|_, running| !running.stop.is_closed());
    }

    fn ensure_uptime(&mut self, vgroup: VgroupId) -> Arc<Uptime> {
        let (uptime, _) = self.uptime.get_or_insert_with(|| {
            let (uptime, mut task) = (Arc::new(Uptime::new(&self.rules, vgroup)), JoinSet::new());
            let kept = Arc::clone(&uptime);
            task.spawn(async move { kept.keep().await });
            (uptime, task)
        });
        Arc::clone(uptime)
    }

    async fn start_alert(&mut self, definition: Arc<Definition>, vgroup: VgroupId, uptime: Arc<Uptime>) {
        let (rules, shared) = (Arc::clone(&self.rules), Arc::clone(&self.shared));
        let (stop, stopping) = watch::channel(false);
        let task = Task { rules, definition: Arc::clone(&definition), vgroup, uptime, shared, stopping };
        let runner = if definition.alert.query.is_some() {
            Runner::Query(self.tasks.spawn(super::query::run(task)))
        } else {
            let orders = self.ensure_table_run(&task);
            // If that task has ended, so has the alert, and it is started again.
            let _ = orders.send(Order::Start(task)).await;
            Runner::Table(orders)
        };
        self.running.insert(definition.topic.id, Running { definition, stop, runner, stopping_since: None });
    }

    fn ensure_table_run(&mut self, task: &Task) -> mpsc::Sender<Order> {
        let relation = task.definition.relation;
        let known = self.tables.get(&relation).and_then(mpsc::WeakSender::upgrade);
        known.filter(|orders| !orders.is_closed()).unwrap_or_else(|| {
            let (orders, receiver) = mpsc::channel(ORDERS_MAX);
            self.tasks.spawn(TableRun::new(task).run(receiver));
            self.tables.insert(relation, orders.downgrade());
            orders
        })
    }

    async fn clean_up(&mut self) -> Result<()> {
        let rules = &self.rules;
        rules.clear_orphaned_alarms().await?;
        let old =
            rules.checkpoints_before(rules.engine.clock().now_ns().saturating_sub(ORPHAN_AGE_NS)).await?;
        let alerts = BTreeSet::from_iter(Definition::all(&rules.engine.metadata()).map(|it| it.alert.id));
        self.dropped.extend(old.into_iter().filter(|id| !alerts.contains(id)));
        while let Some(id) = self.dropped.pop() {
            rules.drop_checkpoint(id).await?;
        }
        Ok(())
    }
}

impl Running {
    /// Tells it to store its state and end.
    async fn stop(&mut self) {
        self.stopping_since = Some(Instant::now());
        self.stop.send_replace(true);
        if let Runner::Table(orders) = &self.runner {
            // If the task of its table has ended, so has the alert.
            let _ = orders.send(Order::Stop(self.definition.topic.id)).await;
        }
    }

    /// Returns once it has ended.
    async fn cancel(&self) {
        match &self.runner {
            Runner::Table(orders) => drop(orders.send(Order::Cancel(self.definition.topic.id)).await),
            Runner::Query(task) => task.abort(),
        }
        self.stop.closed().await;
    }
}

fn has_state(metadata: &Metadata) -> bool {
    matches!(STATE.find(metadata), Ok(Some(_)))
}
