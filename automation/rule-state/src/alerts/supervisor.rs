//! Starts and stops the alerts' tasks as the catalog and the leader of the alarms change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::Metadata;
use model::alert::name_of_topic;
use model::{Clock as _, Result, TopicId, VgroupId};
use routing::MNODE_GROUP;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use super::checkpoint::STATE;
use super::definition::{Definition, alarms_vgroup};
use super::offsets::PendingOffsets;
use super::run::Task;
use super::waits::Waits;
use crate::service::{AlertStatus, RuleState};

/// How often a node with alerts checks whether it leads the alarms.
const LEADER_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// How long shutdown waits for the last checkpoints. An alert without one reads some rows again.
const STOP_MAX: Duration = Duration::from_secs(2);
/// The alerts that read at the same time.
const READERS_MAX: usize = 16;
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
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            waits: Arc::default(),
            offsets: Arc::default(),
            stopping,
            alerts: BTreeMap::new(),
            led: None,
            dropped: Vec::new(),
            needs_cleanup: true,
        };
        let mut task = JoinSet::new();
        let (rules, offsets) = (Arc::clone(rules), Arc::clone(&supervisor.offsets));
        task.spawn(async move {
            tokio::select! {
                () = supervisor.run() => {}
                () = offsets.publish(&rules.engine) => {}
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
    readers: Arc<Semaphore>,
    waits: Arc<Waits>,
    offsets: Arc<PendingOffsets>,
    stopping: watch::Receiver<bool>,
    /// Each with its task, if it runs.
    alerts: BTreeMap<TopicId, (Arc<Definition>, JoinSet<()>)>,
    /// The vgroup of the alarms, while this node leads it.
    led: Option<VgroupId>,
    /// The ids of alerts that were dropped while this node led, until their checkpoints are.
    dropped: Vec<i64>,
    /// Whether a dropped alert may have left alarms or a checkpoint.
    needs_cleanup: bool,
}

impl Supervisor {
    async fn run(mut self) {
        let (mut cache, mut stopping) = (self.rules.engine.cache().clone(), self.stopping.clone());
        loop {
            cache.take_change();
            let metadata = cache.metadata();
            if let Err(error) = Box::pin(self.reconcile(&metadata)).await {
                tracing::debug!(%error, "cannot start the alerts");
                let status = AlertStatus { failure: Some(error.to_string()), ..AlertStatus::default() };
                let waiting = self.alerts.values().filter(|(_, task)| task.is_empty());
                self.rules.alert_statuses.lock().extend(waiting.map(|(it, _)| (it.alert.id, status.clone())));
            }
            let has_work = !self.alerts.is_empty() || (self.needs_cleanup && has_state(&metadata));
            tokio::select! {
                biased;
                _ = stopping.changed() => break,
                Ok(()) = cache.changed() => {}
                () = tokio::time::sleep(LEADER_CHECK_PERIOD), if has_work => {}
            }
        }
        for (_, task) in self.alerts.values_mut() {
            task.join_next().await;
        }
    }

    async fn reconcile(&mut self, metadata: &Metadata) -> Result<()> {
        let (rules, catalog) = (Arc::clone(&self.rules), metadata.catalog());
        for topic in catalog.topics().filter(|topic| name_of_topic(&topic.name).is_some()) {
            match self.alerts.get(&topic.id) {
                // DROP USER changes its creator.
                Some((known, _)) if known.topic.creator == topic.creator => {}
                _ => self
                    .alerts
                    .extend(Definition::of(topic).map(|it| (topic.id, (Arc::new(it), JoinSet::new())))),
            }
        }
        let cluster = rules.engine.cluster();
        let leads = |group: u32| cluster.leader(group) == Some(cluster.id());
        let led =
            alarms_vgroup(metadata).ok().flatten().filter(|vgroup| leads(vgroup.0) && has_state(metadata));
        let has_moved = std::mem::replace(&mut self.led, led) != led;
        for (id, (definition, task)) in &mut self.alerts {
            let is_dropped = catalog.topic_by_id(*id).is_none();
            if is_dropped || has_moved || definition.pause(metadata).is_some() {
                task.shutdown().await;
                rules.alert_statuses.lock().remove(&definition.alert.id);
            }
            // Only a panic ends a task.
            task.try_join_next();
            self.dropped.extend((is_dropped && led.is_some()).then_some(definition.alert.id));
            self.needs_cleanup |= is_dropped;
        }
        self.alerts.retain(|id, _| catalog.topic_by_id(*id).is_some());
        self.needs_cleanup |= has_moved;
        if has_moved {
            self.offsets.clear();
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
        for (definition, task) in self.alerts.values_mut() {
            if task.is_empty() && definition.pause(metadata).is_none() {
                let (rules, definition, readers) = (rules.clone(), definition.clone(), self.readers.clone());
                let (waits, offsets, stopping) =
                    (self.waits.clone(), self.offsets.clone(), self.stopping.clone());
                task.spawn(Task { rules, definition, vgroup, readers, waits, offsets, stopping }.run());
            }
        }
        Ok(())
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
