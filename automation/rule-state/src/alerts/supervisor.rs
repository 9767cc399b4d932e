//! Decides which alerts run: those whose owner may read their table, on the leader of the alarms.
//!
//! An alert whose topic is reloaded stops with a checkpoint, and starts from that with its new definition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use change_tasks::{Supervisor, Tasks};
use futures::future::BoxFuture;
use mnode::Metadata;
use model::alert::name_of_topic;
use model::{Clock as _, Result, TableUid, TopicId, VgroupId};
use routing::MNODE_GROUP;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::checkpoint::STATE;
use super::definition::{Definition, alarms_vgroup};
use super::run::TableRun;
use super::task::{Shared, Task};
use super::uptime::Uptime;
use crate::service::{AlertStatus, RuleState};

/// How often a node with alerts checks whether it leads the alarms.
const LEADER_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// The alerts that wait to be started in the task of one table.
const STARTS_MAX: usize = 256;
/// CREATE ALERT stores the first checkpoint before the alert, so a younger one without an alert is kept.
const ORPHAN_AGE_NS: i64 = 600_000_000_000;

/// Runs the alerts while this node leads the vgroup of the alarms. Dropping it cancels them.
#[derive(Debug)]
pub struct AlertSupervisor(Supervisor);

impl AlertSupervisor {
    /// Starts the supervisor's task.
    #[must_use]
    pub fn start(rules: &Arc<RuleState>) -> Self {
        let alerts = |tasks| Alerts {
            rules: Arc::clone(rules),
            shared: Arc::default(),
            alerts: BTreeMap::new(),
            tasks,
            tables: BTreeMap::new(),
            background: JoinSet::new(),
            uptime: None,
            led: None,
            dropped: Vec::new(),
            needs_cleanup: true,
        };
        Self(Supervisor::start(rules.engine.cache(), |tasks| Box::pin(alerts(tasks).supervise())))
    }

    /// Stops the alerts and stores their state. Call it before the node gives up its leaderships.
    pub fn stop(&mut self) -> BoxFuture<'_, ()> {
        self.0.stop("alerts")
    }
}

struct Alerts {
    rules: Arc<RuleState>,
    shared: Arc<Shared>,
    /// Those in the catalog.
    alerts: BTreeMap<TopicId, Arc<Definition>>,
    tasks: Tasks<TopicId>,
    /// The task of each super or normal table. It ends with its last alert.
    tables: BTreeMap<TableUid, mpsc::Sender<Task>>,
    /// Those tasks, and the one that publishes the offsets.
    background: JoinSet<()>,
    /// With the task that keeps it, while this node leads and there are alerts.
    uptime: Option<(Arc<Uptime>, JoinSet<()>)>,
    /// The vgroup of the alarms, while this node leads it.
    led: Option<VgroupId>,
    /// The ids of alerts that were dropped while this node led, until their checkpoints are.
    dropped: Vec<i64>,
    /// Whether a dropped alert may have left alarms or a checkpoint.
    needs_cleanup: bool,
}

impl Alerts {
    async fn supervise(mut self) {
        let (engine, shared) = (Arc::clone(&self.rules.engine), Arc::clone(&self.shared));
        self.background.spawn(async move { shared.offsets.publish(&engine).await });
        loop {
            let metadata = self.tasks.metadata();
            if let Err(error) = Box::pin(self.reconcile(&metadata)).await {
                tracing::debug!(%error, "cannot start the alerts");
                let status = AlertStatus { failure: Some(error.to_string()), ..AlertStatus::default() };
                self.rules
                    .alert_statuses
                    .lock()
                    .extend(self.unstarted().map(|it| (it.alert.id, status.clone())));
            }
            while self.background.try_join_next().is_some() {}
            let has_work = !self.alerts.is_empty() || (self.needs_cleanup && has_state(&metadata));
            if !self.tasks.wait(has_work.then_some(LEADER_CHECK_PERIOD)).await {
                break;
            }
        }
        // First, because the checkpoints of many alerts may take all the time that is left.
        if let Some((uptime, _)) = &self.uptime
            && let Err(error) = Box::pin(uptime.save()).await
        {
            tracing::debug!(%error, "cannot store the uptime of alerts");
        }
        self.tasks.stop_all().await;
    }

    fn unstarted(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.alerts.values().filter(|definition| !self.tasks.contains(definition.topic.id))
    }

    async fn reconcile(&mut self, metadata: &Metadata) -> Result<()> {
        let rules = Arc::clone(&self.rules);
        let cluster = rules.engine.cluster();
        let leads = |group: u32| cluster.leader(group) == Some(cluster.id());
        let led =
            alarms_vgroup(metadata).ok().flatten().filter(|vgroup| leads(vgroup.0) && has_state(metadata));
        let has_moved = std::mem::replace(&mut self.led, led) != led;
        self.follow_catalog(metadata, has_moved).await;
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
        for definition in Vec::from_iter(self.unstarted().cloned()) {
            // The uptime is kept also for alerts that must not run.
            let uptime = self.ensure_uptime(vgroup);
            if definition.pause(metadata).is_none() {
                self.start_alert(definition, vgroup, uptime).await;
            }
        }
        self.shared.tables.store(self.tables.len(), Ordering::Relaxed);
        Ok(())
    }

    /// Cancels the alerts that must not run, and stops those that have a new definition.
    async fn follow_catalog(&mut self, metadata: &Metadata, has_moved: bool) {
        let (catalog, mut changed, mut ended) = (metadata.catalog(), Vec::new(), BTreeMap::new());
        for topic in catalog.topics().filter(|topic| name_of_topic(&topic.name).is_some()) {
            // DROP USER changes its creator.
            let is_known = self.alerts.get(&topic.id).is_some_and(|known| {
                known.topic.creator == topic.creator
                    && known.topic.definition_version == topic.definition_version
            });
            if !is_known && let Some(definition) = Definition::of(topic) {
                self.alerts.insert(topic.id, Arc::new(definition));
                changed.push(topic.id);
            }
        }
        self.alerts.retain(|id, definition| {
            let is_dropped = catalog.topic_by_id(*id).is_none();
            if is_dropped || has_moved || definition.pause(metadata).is_some() {
                ended.insert(*id, definition.alert.id);
            }
            self.dropped.extend((is_dropped && self.led.is_some()).then_some(definition.alert.id));
            self.needs_cleanup |= is_dropped;
            !is_dropped
        });
        self.tasks.cancel(|id| ended.contains_key(&id)).await;
        for alert in ended.values() {
            self.rules.alert_statuses.lock().remove(alert);
        }
        changed.into_iter().for_each(|id| self.tasks.stop(id));
        let running = self.alerts.values().filter(|definition| self.tasks.contains(definition.topic.id));
        let watched = BTreeSet::from_iter(running.map(|definition| definition.relation));
        self.tables.retain(|relation, starts| watched.contains(relation) && !starts.is_closed());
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
        let (id, is_on_query) = (definition.topic.id, definition.alert.query.is_some());
        let (rules, shared) = (Arc::clone(&self.rules), Arc::clone(&self.shared));
        let task = |signal| Task { rules, definition, vgroup, uptime, shared, signal };
        if is_on_query {
            return self.tasks.spawn(id, |signal| Box::pin(super::query::run(task(signal))));
        }
        let task = task(self.tasks.add(id));
        let starts = self.tables.entry(task.definition.relation).or_insert_with(|| {
            let (starts, receiver) = mpsc::channel(STARTS_MAX);
            self.background.spawn(TableRun::new(&task).run(receiver, self.tasks.signalled()));
            starts
        });
        // If the task of the table has ended, so has the alert, and it is started again.
        let _ = starts.send(task).await;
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

fn has_state(metadata: &Metadata) -> bool {
    matches!(STATE.find(metadata), Ok(Some(_)))
}
