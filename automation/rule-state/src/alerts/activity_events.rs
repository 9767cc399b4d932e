//! Stores ThingsBoard's `ACTIVITY_EVENT` and `INACTIVITY_EVENT` in the queue Main, and finds them there after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::rules::{MAIN, Message, Metadata, Queued, Route, Uuid};
use model::{Clock as _, Error, Result};
use serde_json::json;
use system_logs::read_queued;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::activity::{Activity, ActivityChange};
use super::definition::Definition;
use super::raising::{device, lacks_write};
use super::transition::Transition;
use crate::service::RuleState;

const ACTIVITY: &str = "ACTIVITY_EVENT";
const INACTIVITY: &str = "INACTIVITY_EVENT";
/// The metadata that tells an alert's events from those of others.
const ALERT_ID_KEY: &str = "tm_alert_id";
/// The log is read from this long before the checkpoint, because the clocks of nodes differ.
const CLOCK_MARGIN_NS: i64 = 60_000_000_000;
/// The events that are written together.
const BATCH_MAX: usize = 512;
/// How long an alert waits for Main before it goes on without it, and the pause before it tries again.
const PATIENCE: Duration = Duration::from_secs(10);

/// Sends the events of one alert. While Main fails or hangs, they fall behind the alarms and do not hold those back.
pub(super) struct ActivitySender {
    rules: Arc<RuleState>,
    definition: Arc<Definition>,
    /// `None` while the events are behind.
    current: Option<Activity>,
    /// At most one read or write of Main. A slow one is not cancelled, because its events would be sent twice.
    job: JoinSet<Result<Activity>>,
    next_try: Instant,
    /// Why the last job failed.
    error: Option<String>,
}

impl ActivitySender {
    /// It is behind until [`Self::catch_up`] succeeds.
    pub fn new(rules: &Arc<RuleState>, definition: &Arc<Definition>) -> Self {
        let (rules, definition) = (Arc::clone(rules), Arc::clone(definition));
        Self { rules, definition, current: None, job: JoinSet::new(), next_try: Instant::now(), error: None }
    }

    pub const fn is_behind(&self) -> bool {
        self.current.is_none()
    }

    /// Whether it has sent an event since the last checkpoint.
    pub fn needs_checkpoint(&self) -> bool {
        self.current.as_ref().is_some_and(|activity| !activity.is_saved)
    }

    pub fn note_checkpoint(&mut self) {
        if let Some(activity) = &mut self.current {
            activity.is_saved = true;
        }
    }

    /// The reason for SHOW ALERTS, if it is behind.
    pub fn failure(&self) -> Option<String> {
        let cause = self.error.as_deref().unwrap_or("no answer yet");
        self.is_behind().then(|| format!("its alarms work, but its activity events wait for Main: {cause}"))
    }

    /// Sends the events for changes of alarms that have been stored.
    pub async fn follow(&mut self, transitions: &[Transition]) {
        let Some(mut activity) = self.current.take() else { return };
        let precision = self.definition.precision;
        let changes = Vec::from_iter(transitions.iter().filter_map(|it| activity.follow(it, precision)));
        self.send(activity, changes).await;
    }

    /// When [`Self::catch_up`] next has work.
    pub fn next_try(&self) -> Option<Instant> {
        self.is_behind().then_some(self.next_try)
    }

    /// If it is behind, tries to send the missing events. `settled_ns` is that of the last checkpoint. Returns the tables
    /// that it has found to be inactive, whose next row must give a transition.
    pub async fn catch_up(&mut self, settled_ns: i64) -> Result<Vec<String>> {
        let mut inactive = Vec::new();
        if !self.is_behind() || Instant::now() < self.next_try {
            return Ok(inactive);
        }
        let wait = if self.job.is_empty() { PATIENCE } else { Duration::ZERO };
        if self.job.is_empty() {
            let (rules, definition) = (Arc::clone(&self.rules), Arc::clone(&self.definition));
            self.job.spawn(async move { Box::pin(rules.recover_activity(&definition, settled_ns)).await });
        }
        if let Some(mut activity) = self.finish(wait).await {
            let alarms = self.rules.last_alarms(&self.definition, settled_ns).await?;
            let missing = activity.catch_up(&alarms);
            inactive.extend(activity.inactive().map(str::to_owned));
            self.send(activity, missing).await;
        }
        if self.is_behind() {
            self.next_try = Instant::now() + PATIENCE;
        }
        Ok(inactive)
    }

    async fn send(&mut self, activity: Activity, changes: Vec<ActivityChange>) {
        if changes.is_empty() {
            self.current = Some(activity);
            return;
        }
        let (rules, definition) = (Arc::clone(&self.rules), Arc::clone(&self.definition));
        self.job.spawn(async move {
            Box::pin(rules.send_activity(&definition, &changes)).await?;
            Ok(activity)
        });
        self.current = self.finish(PATIENCE).await;
    }

    /// The result of the job, if that succeeds within `wait`.
    async fn finish(&mut self, wait: Duration) -> Option<Activity> {
        let joined = timeout(wait, self.job.join_next()).await.ok()??;
        let result = joined.unwrap_or_else(|error| Err(Error::internal(error)));
        let error = result.as_ref().err().map(Error::to_string);
        if error.is_some() && error != self.error {
            tracing::warn!(alert = self.definition.name, error, "cannot send activity events, will retry");
        }
        self.error = error;
        result.ok()
    }
}

impl RuleState {
    /// Finds out what the chains have been told. Without a checkpoint, it looks at what has happened since `start_ns`.
    async fn recover_activity(&self, definition: &Definition, start_ns: i64) -> Result<Activity> {
        let stored = self.load_checkpoint(definition.alert.id).await?;
        let (tables, settled_ns) = stored.map_or((Vec::new(), start_ns), |it| (it.tables, it.settled_ns));
        let alarms = self.last_alarms(definition, settled_ns).await?;
        let (uncertain, mut logged) = (Activity::uncertain(&tables, &alarms), BTreeMap::new());
        if !uncertain.is_empty() {
            let database = &definition.topic.database_name;
            let keys = Vec::from_iter(uncertain.iter().map(|table| device(database, table, "").id()));
            let (alert, since_ns) =
                (definition.alert.id.to_string(), settled_ns.saturating_sub(CLOCK_MARGIN_NS));
            let (_, log) = self.logs.ensure_queue_log(MAIN).await?;
            read_queued(&self.engine, &log, &keys, since_ns, &mut |Queued { message, route }| {
                // A copy that a chain has queued has a route.
                if route == Route::default()
                    && message.metadata.get(ALERT_ID_KEY) == Some(alert.as_str())
                    && uncertain.contains(&message.originator.name)
                {
                    logged.insert(message.originator.name.clone(), &*message.kind == ACTIVITY);
                }
            })
            .await?;
        }
        Ok(Activity::recover(&tables, &alarms, &logged))
    }

    /// Returns once the events are stored. After an error, none is still queued for writing.
    async fn send_activity(&self, definition: &Definition, changes: &[ActivityChange]) -> Result<()> {
        if lacks_write(self, definition) {
            return Ok(());
        }
        let catalog = self.engine.cache().catalog();
        let database = catalog.database_by_id(definition.topic.database);
        let stable = database.and_then(|found| found.stable_by_uid(definition.relation));
        let stable = stable.map_or("", |stable| stable.name.as_str());
        for chunk in changes.chunks(BATCH_MAX) {
            let now_ns = self.engine.clock().now_ns();
            let events = Vec::from_iter(chunk.iter().map(|change| event(definition, stable, change, now_ns)));
            let (mut writes, mut result) = (Vec::new(), Ok::<(), Error>(()));
            for queued in &events {
                match self.start_enqueue(MAIN, queued).await {
                    Ok(write) => writes.push(write),
                    Err(error) => {
                        result = Err(error);
                        break;
                    }
                }
            }
            for write in writes {
                let stored = write.finish(self).await;
                result = result.and(stored);
            }
            result?;
        }
        Ok(())
    }
}

fn event(definition: &Definition, stable: &str, change: &ActivityChange, now_ns: i64) -> Queued {
    let (database, alert) = (definition.topic.database_name.as_str(), definition.alert.id.to_string());
    // An alert knows nothing about connections. ThingsBoard has 0 for a device that has had none.
    let data = json!({
        "active": change.is_active,
        "lastConnectTime": 0,
        "lastActivityTime": change.row_ms,
        "lastDisconnectTime": 0,
        "lastInactivityAlarmTime": change.inactive_ms,
        "inactivityTimeout": definition.alert.duration_ms,
    });
    let metadata = Metadata::from_iter([
        ("deviceName", change.table.as_str()),
        ("deviceType", stable),
        ("scope", "SERVER_SCOPE"),
        ("db", database),
        ("tm_alert", definition.name.as_str()),
        (ALERT_ID_KEY, alert.as_str()),
    ]);
    let mut random = [0; 10];
    rand::fill(&mut random);
    let message = Message {
        id: Uuid::at(now_ns, random),
        ts_ns: now_ns,
        kind: Arc::from(if change.is_active { ACTIVITY } else { INACTIVITY }),
        originator: device(database, &change.table, stable),
        data: data.to_string().into(),
        metadata,
        is_stored: false,
    };
    Queued { message, route: Route::default() }
}
