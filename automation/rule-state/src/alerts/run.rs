//! The task of one alert. After an error it starts again from its checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use engine::Engine;
use model::{Backoff, Clock as _, Code, DatabaseInfo, Error, Result, TableKind, TableUid, Version, VgroupId};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::activity_events::ActivitySender;
use super::checkpoint::Checkpoint;
use super::definition::{Definition, rule_of};
use super::feed::{Feed, Round, log_ends};
use super::machine::{LastAlarm, Machine, Position};
use super::offsets::PendingOffsets;
use super::waits::Waits;
use crate::alarms::NS_PER_MS;
use crate::service::{AlertStatus, RuleState};

const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The shortest time between two reads. Each running alert adds a millisecond, which bounds the reads of all.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The pause while a vgroup cannot be read.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a waiting alert looks at the clock.
const WAIT_MAX_NS: i64 = 10_000 * NS_PER_MS;
/// A wait that ends this late shows that the process was frozen, or that the clock has jumped.
const STALL_NS: i64 = 3_000 * NS_PER_MS;
/// A checkpoint follows the previous one after a second for each 10 kB of that one, within these bounds.
const CHECKPOINT_PERIOD_MIN: Duration = Duration::from_secs(30);
const CHECKPOINT_PERIOD_MAX: Duration = Duration::from_secs(300);
const CHECKPOINT_BYTES_PER_S: usize = 10_000;
const LIST_PAGE: usize = 10_000;

/// What the supervisor gives to a task.
#[derive(Clone)]
pub(super) struct Task {
    pub rules: Arc<RuleState>,
    pub definition: Arc<Definition>,
    /// That of the alarms, which this node leads.
    pub vgroup: VgroupId,
    /// Limits the alerts that hold rows in memory.
    pub readers: Arc<Semaphore>,
    pub waits: Arc<Waits>,
    pub offsets: Arc<PendingOffsets>,
    pub stopping: watch::Receiver<bool>,
}

impl Task {
    /// Returns only after `stopping` is set.
    pub async fn run(self) {
        let (mut backoff, mut logged) = (
            Backoff::new(BACKOFF_MIN..=BACKOFF_MAX, self.definition.alert.id.cast_unsigned()),
            None::<String>,
        );
        loop {
            let started = Instant::now();
            let attempt = async { Box::pin(Attempt::open(&self)).await?.run().await };
            let Err(error) = Box::pin(attempt).await else { return };
            let failure = Some(error.to_string());
            if failure != logged {
                tracing::warn!(alert = self.definition.name, %error, "alert failed, will retry");
                logged.clone_from(&failure);
            }
            self.report(AlertStatus { failure, ..AlertStatus::default() });
            if started.elapsed() >= BACKOFF_MAX {
                backoff.reset();
            }
            if timeout(backoff.next_pause(), self.stopped()).await.is_ok() {
                return;
            }
        }
    }

    fn report(&self, status: AlertStatus) {
        self.rules.alert_statuses.lock().insert(self.definition.alert.id, status);
    }

    async fn stopped(&self) {
        // Fails if the supervisor is gone, which stops the alert too.
        let _ = self.stopping.clone().wait_for(|is_stopping| *is_stopping).await;
    }
}

struct Attempt<'a> {
    task: &'a Task,
    engine: &'a Engine,
    /// The term in which this node leads the alarms.
    term: u64,
    feed: Feed<'a>,
    machine: Machine,
    /// Set if the alert sends activity events.
    activity: Option<ActivitySender>,
    /// The offsets of the last checkpoint.
    saved: BTreeMap<VgroupId, Version>,
    next_save: Instant,
    /// See [`Checkpoint::settled_ns`]. It stays until the rows from before this attempt have been read.
    settled_ns: i64,
    has_caught_up: bool,
    /// What was dropped of the columns that the condition reads.
    dropped_columns: Vec<String>,
    warning: Option<String>,
}

impl<'a> Attempt<'a> {
    async fn open(task: &'a Task) -> Result<Self> {
        let (rules, engine, definition) = (&task.rules, &*task.rules.engine, &*task.definition);
        let _permit = task.readers.acquire().await.map_err(Error::internal)?;
        let term = rules.leaders.confirm(task.vgroup).await?;
        rules.flush_alarm_changes().await?;
        let layout = engine.cache().layout(definition.topic.database)?;
        let vgroups = definition.vgroups(&layout);
        let stored = rules.load_checkpoint(definition.alert.id).await?;
        if let Some(stored) = &stored {
            task.offsets.add(definition.topic.id, &stored.offsets);
        }
        let (saved, warning) = match &stored {
            Some(stored) => (stored.offsets.clone(), None),
            None => (
                BTreeMap::new(),
                Some("its stored state was missing, so it started with new rows".to_owned()),
            ),
        };
        let Checkpoint { offsets, settled_ns, tables } = match stored {
            Some(stored) => stored,
            None => {
                let offsets = log_ends(engine, vgroups).await?;
                Checkpoint { offsets, settled_ns: engine.clock().now_ns(), tables: Vec::new() }
            }
        };
        let alarms = rules.last_alarms(definition, settled_ns).await?;
        let mut alarms = Vec::from_iter(alarms.into_iter().map(|(table, alarm)| (table, alarm.state)));
        clamp_positions(engine, &layout, &mut alarms).await?;
        let rule = rule_of(&definition.alert, definition.precision);
        let mut attempt = Self {
            task,
            engine,
            term,
            feed: Feed::new(engine, definition, &offsets),
            machine: Machine::new(rule, tables, alarms, engine.clock().now_ns()),
            activity: definition.alert.sends_activity.then(|| ActivitySender::new(rules, &task.definition)),
            next_save: Instant::now() + if saved.is_empty() { Duration::ZERO } else { CHECKPOINT_PERIOD_MIN },
            saved,
            settled_ns,
            has_caught_up: false,
            dropped_columns: Vec::new(),
            warning,
        };
        attempt.catch_up_events().await?;
        if rule.is_no_data || attempt.saved.is_empty() {
            attempt.list_tables().await?;
        }
        Ok(attempt)
    }

    async fn run(mut self) -> Result<()> {
        let mut has_table = self.check_source().await?;
        while has_table {
            let rules = &self.task.rules;
            let permit = self.task.readers.acquire().await.map_err(Error::internal)?;
            let foreign_clears = || rules.foreign_clears.load(Ordering::Relaxed);
            let Round { has_loss, has_schema_change, error } =
                self.feed.read(&mut self.machine, &foreign_clears).await?;
            drop(permit);
            if has_loss {
                tracing::warn!(
                    alert = self.task.definition.name,
                    "rows left the WAL before the alert read them"
                );
                self.warning =
                    Some(Error::text(Code::BacklogLost, "some rows left the WAL unread").to_string());
                self.machine.resume(self.engine.clock().now_ns());
                self.list_tables().await?;
            }
            if has_loss || has_schema_change {
                has_table = self.check_source().await?;
            }
            match (&error, self.feed.read_until_ns()) {
                (None, Some(until_ns)) if has_table => self.machine.expire(until_ns),
                (None, _) => {}
                (Some(_), _) => self.machine.resume(self.engine.clock().now_ns()),
            }
            self.change_alarms().await?;
            self.catch_up_events().await?;
            self.has_caught_up |= self.feed.is_caught_up();
            self.report(error.as_ref());
            if Instant::now() >= self.next_save {
                self.save().await?;
            }
            if !has_table {
                break;
            }
            let task = self.task;
            tokio::select! {
                biased;
                () = task.stopped() => return self.save().await,
                () = self.wait(error.is_some()) => {}
            }
        }
        self.machine.retain(&|_| false);
        self.change_alarms().await?;
        let failure = Some("its table was dropped; run CREATE OR REPLACE ALERT or DROP ALERT".to_owned());
        self.task.report(AlertStatus { failure, ..AlertStatus::default() });
        self.task.stopped().await;
        Ok(())
    }

    /// Waits for rows, a timer or the next checkpoint.
    async fn wait(&mut self, has_failed: bool) {
        let (engine, alerts) = (self.engine, self.task.rules.alert_statuses.lock().len());
        let pause = if has_failed { RETRY_PAUSE } else { PAUSE_MIN + Duration::from_millis(alerts as u64) };
        if !self.feed.is_caught_up() {
            return sleep(if has_failed { pause } else { PAUSE_MIN }).await;
        }
        let (earliest, is_saved) = (Instant::now() + pause, !self.needs_checkpoint());
        let (timer_ns, is_behind) =
            (self.machine.next_timer_ns().unwrap_or(i64::MAX), self.are_events_behind());
        loop {
            let now_ns = engine.clock().now_ns();
            let wait_ns = timer_ns.saturating_sub(now_ns).clamp(0, WAIT_MAX_NS);
            let rows =
                timeout(Duration::from_nanos(wait_ns.cast_unsigned()), self.feed.ready(&self.task.waits));
            let (rows, ()) = tokio::join!(rows, sleep_until(earliest));
            let woken_ns = engine.clock().now_ns();
            if woken_ns.saturating_sub(now_ns) > wait_ns + STALL_NS {
                self.machine.resume(woken_ns);
            }
            if rows.is_ok()
                || is_behind
                || woken_ns >= timer_ns
                || (!is_saved && Instant::now() >= self.next_save)
            {
                return;
            }
        }
    }

    async fn change_alarms(&mut self) -> Result<()> {
        let transitions = self.machine.take_transitions();
        if transitions.is_empty() {
            return Ok(());
        }
        self.confirm().await?;
        self.task.rules.apply_transitions(&self.task.definition, transitions, self.activity.as_mut()).await
    }

    fn are_events_behind(&self) -> bool {
        self.activity.as_ref().is_some_and(ActivitySender::is_behind)
    }

    async fn catch_up_events(&mut self) -> Result<()> {
        match &mut self.activity {
            Some(activity) => Box::pin(activity.catch_up(&mut self.machine, self.settled_ns)).await,
            None => Ok(()),
        }
    }

    /// Whether rows were read or activity events sent since the last checkpoint. There must be none while events are missing.
    fn needs_checkpoint(&self) -> bool {
        let has_sent = self.activity.as_ref().is_some_and(ActivitySender::needs_checkpoint);
        !self.are_events_behind() && (has_sent || self.feed.offsets() != self.saved)
    }

    /// Stores a checkpoint, if one is needed.
    async fn save(&mut self) -> Result<()> {
        if !self.needs_checkpoint() {
            return Ok(());
        }
        let offsets = self.feed.offsets();
        self.confirm().await?;
        if self.has_caught_up {
            self.settled_ns = self.engine.clock().now_ns();
        }
        let tables = Vec::from_iter(self.machine.tables());
        let bytes = Checkpoint { offsets: offsets.clone(), settled_ns: self.settled_ns, tables }.encode()?;
        let period = Duration::from_secs((bytes.len() / CHECKPOINT_BYTES_PER_S) as u64);
        self.next_save = Instant::now() + period.clamp(CHECKPOINT_PERIOD_MIN, CHECKPOINT_PERIOD_MAX);
        match self.task.rules.save_checkpoint(self.task.definition.alert.id, &bytes).await {
            Ok(()) => {
                self.task.offsets.add(self.task.definition.topic.id, &offsets);
                self.saved = offsets;
                if let Some(activity) = &mut self.activity {
                    activity.note_checkpoint();
                }
            }
            // The alert works without one, but reads more after a restart.
            Err(error) => {
                tracing::warn!(alert = self.task.definition.name, %error, "cannot store the state of an alert");
            }
        }
        Ok(())
    }

    /// Fails if another node may have run the alert since this attempt began.
    fn confirm(&self) -> impl Future<Output = Result<()>> + use<'a> {
        let (task, term) = (self.task, self.term);
        async move {
            match task.rules.leaders.confirm(task.vgroup).await? == term {
                true => Ok(()),
                false => Err(Error::not_leader(task.vgroup.0, None)),
            }
        }
    }

    fn report(&self, error: Option<&Error>) {
        let columns = self.dropped_columns.join(", ");
        let dropped =
            || format!("its condition reads what was dropped: {columns}; run CREATE OR REPLACE ALERT");
        let lag_ms = |until_ns: i64| {
            let lag_ns = if self.feed.is_caught_up() {
                0
            } else {
                self.engine.clock().now_ns().saturating_sub(until_ns)
            };
            u64::try_from(lag_ns / NS_PER_MS).unwrap_or(0)
        };
        self.task.report(AlertStatus {
            failure: error
                .map(Error::to_string)
                .or_else(|| (!columns.is_empty()).then(dropped))
                .or_else(|| self.activity.as_ref()?.failure()),
            warning: self.warning.clone(),
            pending: Some(self.machine.pending() as u64),
            lag_ms: self.feed.read_until_ns().map(lag_ms),
        });
    }

    /// Notes the dropped columns, and returns whether the table exists. A vgroup that is offline is not asked.
    async fn check_source(&mut self) -> Result<bool> {
        let definition = &*self.task.definition;
        let layout = self.engine.cache().layout(definition.topic.database)?;
        let mut dropped = BTreeSet::new();
        for vgroup in definition.vgroups(&layout) {
            let Ok(vnode) = self.engine.vnode(vgroup) else { continue };
            for source in vnode.topic_sources(&[definition.topic.id]).await? {
                if !source.has_table {
                    return Ok(false);
                }
                dropped.extend(source.dropped_columns);
            }
        }
        self.dropped_columns = Vec::from_iter(dropped);
        Ok(true)
    }

    /// Gives the machine exactly the tables that exist.
    async fn list_tables(&mut self) -> Result<()> {
        let (engine, definition) = (self.engine, &*self.task.definition);
        let mut names = BTreeSet::new();
        if definition.is_on_stable {
            let layout = engine.cache().layout(definition.topic.database)?;
            for &vgroup in &layout.vgroups {
                let (vnode, mut first) = (engine.vnode(vgroup)?, Some(TableUid::default()));
                while let Some(from) = first {
                    let page = vnode.list_tables(from, LIST_PAGE).await?;
                    first = page.last().map(|last| TableUid(last.uid.0.saturating_add(1)));
                    for table in page {
                        if matches!(table.kind, TableKind::Child { stable, .. } if stable == definition.relation)
                        {
                            names.insert(table.name.clone());
                        }
                    }
                }
            }
        } else {
            names.insert(definition.alert.table.clone());
        }
        self.machine.retain(&|name| names.contains(name));
        let now_ns = engine.clock().now_ns();
        names.iter().for_each(|name| self.machine.add(name, now_ns));
        Ok(())
    }
}

/// A restored vgroup can be behind the alarms. Its new rows must not count as repeats.
async fn clamp_positions(
    engine: &Engine,
    layout: &DatabaseInfo,
    alarms: &mut [(String, LastAlarm)],
) -> Result<()> {
    let vgroups = BTreeSet::from_iter(alarms.iter().filter_map(|(table, _)| layout.vgroup_of(table)));
    let ends = log_ends(engine, Vec::from_iter(vgroups)).await?;
    for (table, alarm) in alarms {
        if let (LastAlarm::Active(position) | LastAlarm::Cleared(position), Some(end)) =
            (alarm, layout.vgroup_of(table).and_then(|vgroup| ends.get(&vgroup)))
        {
            position.0 = position.0.min(Position::new(*end, 0).0.saturating_sub(1));
        }
    }
    Ok(())
}
