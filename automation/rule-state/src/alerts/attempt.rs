//! The state of one alert on a table, from a checkpoint until its next error.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use change_tasks::{Cursor, Cursors, log_ends};
use engine::Engine;
use model::{Clock as _, Code, DatabaseInfo, Error, Result, Version, VgroupId};
use vnode::changes::{Change, ChangeRecord};

use super::checkpoint::Checkpoint;
use super::cover::Need;
use super::evaluator::Evaluator;
use super::feed::Chunk;
use super::late::{EarlierStart, LateRanges};
use super::machine::LastAlarm;
use super::outages::Outages;
use super::output::{Output, Snapshot};
use super::seed::seed;
use super::tables::{Tables, follow_schema, list_tables};
use super::task::Task;
use super::transition::{Position, Transition};
use crate::alarms::NS_PER_MS;
use crate::service::AlertStatus;

/// While this many transitions wait for a write, the alert reads no more and falls behind the others.
const QUEUED_MAX: usize = 65_536;

/// Only [`Self::open`] and [`Self::refresh`] do I/O.
pub(super) struct Attempt {
    task: Task,
    evaluator: Evaluator,
    pub cursors: Cursors,
    /// The transitions that the [`Output`] has not got yet.
    pub queued: Vec<Transition>,
    layout: Arc<DatabaseInfo>,
    /// Those that the evaluator has. `None` if it must get them again.
    outages: Option<Arc<Outages>>,
    /// The time of rows that were lost unread. It is no silence.
    gap: Option<Range<i64>>,
    /// That of the checkpoint from which it started.
    opened_settled_ns: i64,
    /// Whether the rows from before this attempt have been read.
    has_caught_up: bool,
    /// The table may have been altered or dropped.
    is_altered: bool,
    /// Tables may have been created or dropped unseen.
    is_unlisted: bool,
    /// The columns of its condition that were dropped. `None` if its table was.
    dropped_columns: Option<Vec<String>>,
    /// Why it has skipped rows.
    warning: Option<String>,
}

impl Attempt {
    pub async fn open(task: &Task) -> Result<(Self, Output)> {
        let (rules, engine, definition) = (&task.rules, &*task.rules.engine, &*task.definition);
        let permit = task.shared.loaders.acquire().await.map_err(Error::internal)?;
        let term = task.uptime.enter().await?;
        rules.flush_alarm_changes().await?;
        let layout = engine.cache().layout(definition.topic.database)?;
        let (stored, is_missing) = match rules.load_checkpoint(definition.alert.id).await? {
            Some(stored) => (stored, false),
            None => {
                let offsets = log_ends(engine, definition.vgroups(&layout)).await?;
                (Checkpoint::empty(offsets, engine.clock().now_ns()), true)
            }
        };
        if !is_missing {
            task.shared.offsets.add(definition.topic.id, &stored.offsets);
        }
        let (cursors, settled_ns) = (Cursors::new(&stored.offsets), stored.settled_ns);
        let mut output = Output::open(task, term, stored.offsets.clone(), settled_ns).await?;
        let alarms = rules.last_alarms(definition, settled_ns).await?;
        let mut alarms = Vec::from_iter(alarms.into_iter().map(|(table, alarm)| (table, alarm.state)));
        clamp_positions(engine, &layout, &mut alarms).await?;
        let evaluator = Evaluator::new(&definition.source, stored, alarms, engine.clock().now_ns())?;
        drop(permit);
        let mut attempt = Self {
            task: task.clone(),
            is_unlisted: evaluator.needs_tables(),
            evaluator,
            cursors,
            queued: Vec::new(),
            layout,
            outages: None,
            gap: None,
            opened_settled_ns: settled_ns,
            has_caught_up: false,
            is_altered: true,
            dropped_columns: Some(Vec::new()),
            warning: is_missing
                .then(|| "its stored state was missing, so it started with new rows".to_owned()),
        };
        attempt.follow_splits();
        attempt.refresh(&mut output).await?;
        Ok((attempt, output))
    }

    /// Whether [`Self::refresh`] must run before it reads on.
    pub fn needs_refresh(&self) -> bool {
        self.has_table() && (self.is_altered || self.is_unlisted || self.evaluator.needs_seed())
    }

    /// Looks up what the WAL does not show, and sends the activity events that are missing.
    pub async fn refresh(&mut self, output: &mut Output) -> Result<()> {
        if let Some(activity) = &mut output.activity {
            for name in activity.catch_up(output.settled_ns).await? {
                self.evaluator.assume_alarm(&name);
            }
        }
        let (engine, definition) = (&*self.task.rules.engine, &*self.task.definition);
        let _permit = self.task.shared.loaders.acquire().await.map_err(Error::internal)?;
        if std::mem::take(&mut self.is_altered) {
            self.dropped_columns = follow_schema(engine, definition, &mut self.evaluator).await?;
        }
        if self.dropped_columns.is_none() {
            self.evaluator.set_tables(&Tables::new(), engine.clock().now_ns())?;
        } else {
            seed(engine, definition.topic.database, &mut self.evaluator).await?;
            if std::mem::take(&mut self.is_unlisted) {
                let tables = list_tables(engine, definition, self.needs_tags()).await?;
                self.evaluator.set_tables(&tables, engine.clock().now_ns())?;
            }
        }
        self.queued.extend(self.evaluator.take_transitions());
        Ok(())
    }

    pub const fn has_table(&self) -> bool {
        self.dropped_columns.is_some()
    }

    /// See [`Evaluator::take_late`].
    pub fn take_late(&mut self) -> LateRanges {
        self.evaluator.take_late()
    }

    pub fn backdate(&mut self, start: &EarlierStart) {
        self.evaluator.backdate(start);
    }

    pub const fn is_paused(&self) -> bool {
        self.evaluator.is_paused()
    }

    pub fn can_read(&self) -> bool {
        self.has_table() && !self.needs_refresh() && self.queued.len() < QUEUED_MAX
    }

    pub fn need(&self) -> Need {
        Need::new(&self.task.definition, &self.evaluator.required())
    }

    /// The rows of other retention policies never arrive, so NO DATA must not wait for them.
    pub fn needs_tags(&self) -> bool {
        let definition = &*self.task.definition;
        self.evaluator.needs_tags()
            || (definition.source.reads_default_policy && definition.alert.is_no_data())
    }

    pub fn follow_layout(&mut self, layout: &Arc<DatabaseInfo>) {
        if !Arc::ptr_eq(layout, &self.layout) {
            self.layout = Arc::clone(layout);
            self.follow_splits();
        }
    }

    /// Takes what it has not read of `chunk`, up to a change after which it needs a refresh. Returns whether it could.
    pub fn feed(&mut self, chunk: &Chunk, outages: &Arc<Outages>) -> Result<bool> {
        let cursor = self.cursors.get(chunk.vgroup).copied();
        let Some(cursor) = cursor.filter(|cursor| chunk.continues(cursor.next)) else { return Ok(false) };
        if chunk.has_loss {
            self.note_gap(cursor.read_until_ns, chunk.end.read_until_ns);
        }
        self.follow_outages(outages);
        // Only now does it include every clear that preceded these rows.
        self.evaluator.set_foreign_clears(self.task.rules.foreign_clears.load(Ordering::Relaxed));
        let (mut from, mut end) = (cursor.next.min(chunk.end.next), chunk.end);
        let first_event = chunk.events.partition_point(|record| record.version < from);
        for record in chunk.events.iter().skip(first_event) {
            self.read(chunk, from..record.version)?;
            self.apply(chunk, record)?;
            from = record.version.next();
            if self.needs_refresh() && from < end.next {
                end = Cursor { next: from, read_until_ns: Some(record.received_ns), ..Cursor::default() };
                break;
            }
        }
        self.read(chunk, from..end.next)?;
        self.cursors.advance(chunk.vgroup, end);
        if chunk.has_loss {
            self.note_loss();
        }
        if end.is_sealed {
            self.follow_splits();
        }
        self.has_caught_up |= self.cursors.is_caught_up();
        self.queued.extend(self.evaluator.take_transitions());
        Ok(true)
    }

    pub fn next_timer_ns(&self) -> Option<i64> {
        self.evaluator.next_timer_ns()
    }

    /// Fires the timers that precede every unread record. Returns whether there was one.
    pub fn fire_timers(&mut self, outages: &Arc<Outages>, now_ns: i64) -> bool {
        self.follow_outages(outages);
        self.cursors.forget_after(now_ns);
        // Unread records may be from before the clock was set back.
        if self.cursors.is_caught_up() {
            self.evaluator.rewind(now_ns);
        }
        let Some(timer_ns) = self.next_timer_ns() else { return false };
        let Some(until_ns) = self.cursors.read_until_ns().filter(|ns| *ns >= timer_ns) else { return false };
        self.evaluator.fire_timers(until_ns);
        self.queued.extend(self.evaluator.take_transitions());
        true
    }

    /// Whether the evaluator has come to need a checkpoint since the last call. The caller then owes it one.
    pub fn take_unsaved(&mut self) -> bool {
        let is_unsaved = self.evaluator.is_unsaved();
        if is_unsaved {
            self.evaluator.note_checkpoint();
        }
        is_unsaved
    }

    pub fn snapshot(&self) -> Result<Snapshot> {
        let now_ns = self.task.rules.engine.clock().now_ns();
        let settled_ns = if self.has_caught_up { now_ns } else { self.opened_settled_ns };
        let offsets = self.cursors.offsets();
        Ok(Snapshot { bytes: self.evaluator.checkpoint(&offsets, settled_ns)?, offsets, settled_ns })
    }

    pub fn status(&self, now_ns: i64) -> AlertStatus {
        let failure = match &self.dropped_columns {
            Some(columns) if columns.is_empty() => None,
            Some(columns) => Some(format!(
                "its condition reads what was dropped: {}; run CREATE OR REPLACE ALERT",
                columns.join(", ")
            )),
            None => {
                let failure = "its table was dropped; run CREATE OR REPLACE ALERT or DROP ALERT";
                return AlertStatus { failure: Some(failure.to_owned()), ..AlertStatus::default() };
            }
        };
        let lag_ms = |until_ns: i64| {
            let lag_ns = if self.cursors.is_caught_up() { 0 } else { now_ns.saturating_sub(until_ns) };
            u64::try_from(lag_ns / NS_PER_MS).unwrap_or(0)
        };
        AlertStatus {
            failure,
            warning: self.warning.clone(),
            pending: Some(self.evaluator.pending() as u64),
            lag_ms: self.cursors.read_until_ns().map(lag_ms),
            ignored_rows: self.evaluator.ignored_rows(),
            future_rows: self.evaluator.future_rows(),
        }
    }

    fn read(&mut self, chunk: &Chunk, versions: Range<Version>) -> Result<()> {
        match chunk.rows_of(&self.task.definition) {
            Some(rows) if !versions.is_empty() => self.evaluator.read(rows, versions),
            _ => Ok(()),
        }
    }

    fn apply(&mut self, chunk: &Chunk, record: &ChangeRecord) -> Result<()> {
        let ChangeRecord { version, received_ns, .. } = *record;
        let definition = &*self.task.definition;
        for change in &record.changes {
            match change {
                Change::Created(name) | Change::Table { name, dropped: false }
                    if definition.source.reads_default_policy
                        && chunk.in_other_policies.contains(&**name) =>
                {
                    self.evaluator.drop_table(name, version, received_ns);
                }
                Change::Created(name) | Change::Table { name, dropped: false } => {
                    match (self.evaluator.needs_tags(), chunk.tags.get(&**name)) {
                        (false, _) => self.evaluator.set_table(name, &[], version, received_ns)?,
                        (true, Some(tags)) => self.evaluator.set_table(name, tags, version, received_ns)?,
                        // A later record drops it.
                        (true, None) => {}
                    }
                }
                Change::Deleted { table, time } => {
                    self.evaluator.delete(table.as_deref(), &(time.first..=time.last_inclusive), received_ns);
                }
                Change::Table { name, dropped: true } => {
                    self.evaluator.drop_table(name, version, received_ns);
                    self.is_altered |= !definition.is_on_stable && **name == *definition.alert.table;
                }
                Change::Schema => self.is_altered = true,
                Change::Rows { .. } | Change::Generated(_) | Change::Tags(_) | Change::PowerLoss => {}
            }
        }
        Ok(())
    }

    fn follow_splits(&mut self) {
        let vgroups = self.task.definition.vgroups(&self.layout);
        if self.cursors.follow_layout(&self.layout, &vgroups) {
            self.note_gap(None, None);
            self.note_loss();
        }
    }

    fn follow_outages(&mut self, outages: &Arc<Outages>) {
        if self.outages.as_ref().is_some_and(|known| Arc::ptr_eq(known, outages)) {
            return;
        }
        let (layout, cursors) = (&self.layout, &self.cursors);
        let reads = |offline: VgroupId| {
            cursors.iter().any(|(vgroup, _)| layout.lineage(vgroup).any(|it| it == offline))
        };
        let mut times = outages.of(&reads);
        times.extend(self.gap.clone());
        self.evaluator.set_outages(&times);
        self.outages = Some(Arc::clone(outages));
    }

    /// Rows that were received between these times may be lost. What is unknown is taken to be as long as possible.
    fn note_gap(&mut self, start_ns: Option<i64>, end_ns: Option<i64>) {
        if self.task.definition.alert.is_no_data() {
            let end_ns = end_ns.unwrap_or_else(|| self.task.rules.engine.clock().now_ns());
            (self.gap, self.outages) = (Some(start_ns.unwrap_or(self.opened_settled_ns)..end_ns), None);
        }
    }

    fn note_loss(&mut self) {
        tracing::warn!(alert = self.task.definition.name, "rows left the WAL before the alert read them");
        self.warning = Some(
            Error::text(Code::BacklogLost, "WAL retention deleted rows before the alert read them")
                .to_string(),
        );
        (self.is_altered, self.is_unlisted) = (true, true);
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
