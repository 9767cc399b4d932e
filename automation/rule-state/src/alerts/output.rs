//! What one alert writes: its alarms, its activity events and its checkpoints.

use std::collections::BTreeMap;
use std::time::Duration;

use change_tasks::Cursors;
use model::{Clock as _, Result, Version, VgroupId};
use tokio::time::Instant;

use super::activity_events::ActivitySender;
use super::late::{EarlierStart, LateRanges};
use super::publisher::Publisher;
use super::task::Task;
use super::transition::Transition;

/// A checkpoint follows the previous one after a second for each 10 kB of that one, within these bounds.
const CHECKPOINT_PERIOD_MIN: Duration = Duration::from_secs(30);
const CHECKPOINT_PERIOD_MAX: Duration = Duration::from_mins(5);
const CHECKPOINT_BYTES_PER_S: usize = 10_000;
/// The checkpoints of all alerts are spread over this time for each alert.
const SPREAD_MS: u64 = 100;
/// The same for those that must follow soon, and the pause before the next of these.
const URGENT_SPREAD_MS: u64 = 1;
const URGENT_PERIOD: Duration = Duration::from_secs(1);

pub(super) struct Output {
    task: Task,
    /// The term in which this node leads the alarms.
    term: u64,
    publisher: Publisher,
    /// Set if the alert sends activity events.
    pub activity: Option<ActivitySender>,
    /// That of the last checkpoint.
    pub settled_ns: i64,
    /// The offsets of the last checkpoint.
    saved: BTreeMap<VgroupId, Version>,
    /// Whether the last checkpoint lacks something that reading the WAL again would not restore.
    is_urgent: bool,
    /// The earliest time of the next checkpoint, and of an urgent one.
    next_save: Instant,
    next_urgent_save: Instant,
    /// The time of the next checkpoint, once one is needed.
    due: Option<Instant>,
}

/// An encoded checkpoint, and what it has.
pub(super) struct Snapshot {
    pub offsets: BTreeMap<VgroupId, Version>,
    pub settled_ns: i64,
    pub bytes: Vec<u8>,
}

impl Output {
    pub async fn open(
        task: &Task,
        term: u64,
        saved: BTreeMap<VgroupId, Version>,
        settled_ns: i64,
    ) -> Result<Self> {
        let Task { rules, definition, .. } = task;
        let (publisher, now) = (Publisher::open(rules, definition).await?, Instant::now());
        Ok(Self {
            task: task.clone(),
            term,
            publisher,
            activity: definition.alert.sends_activity.then(|| ActivitySender::new(rules, definition)),
            settled_ns,
            saved,
            is_urgent: false,
            next_save: now + CHECKPOINT_PERIOD_MIN,
            next_urgent_save: now,
            due: None,
        })
    }

    /// When [`Self::write`] next has work without new transitions.
    pub fn next_timer_ns(&self) -> Option<i64> {
        self.publisher.next_timer_ns()
    }

    /// See [`Publisher::set_paused`].
    pub const fn set_paused(&mut self, is_paused: bool) {
        self.publisher.set_paused(is_paused);
    }

    /// See [`Publisher::push_late`].
    pub fn push_late(&mut self, ranges: LateRanges) {
        self.publisher.push_late(ranges);
    }

    /// See [`Publisher::take_earlier_starts`].
    pub fn take_earlier_starts(&mut self) -> Vec<EarlierStart> {
        self.publisher.take_earlier_starts()
    }

    pub fn is_settled(&self) -> bool {
        self.publisher.is_settled()
    }

    /// Makes the next checkpoint follow soon, also if no rows are read.
    pub const fn hasten_checkpoint(&mut self) {
        if !self.is_urgent {
            (self.is_urgent, self.due) = (true, None);
        }
    }

    /// When to store a checkpoint, if one is needed. There must be none while activity events are missing.
    pub fn checkpoint_due(&mut self, cursors: &Cursors, now: Instant) -> Option<Instant> {
        if self.are_events_behind() {
            return None;
        }
        let has_sent = self.activity.as_ref().is_some_and(ActivitySender::needs_checkpoint);
        if self.due.is_none() && (self.is_urgent || has_sent || !cursors.is_at(&self.saved)) {
            let alerts = self.task.rules.alert_statuses.lock().len().max(1) as u64;
            let slot = self.task.definition.alert.id.cast_unsigned() % alerts;
            let (earliest, spread_ms) = match self.is_urgent {
                true => (self.next_urgent_save, URGENT_SPREAD_MS),
                false => (self.next_save, SPREAD_MS),
            };
            self.due = Some(earliest.max(now) + Duration::from_millis(slot * spread_ms));
        }
        self.due
    }

    /// Stores the live `transitions` and a part of history, or with `is_last` all of it. If nothing is left, it then stores
    /// `snapshot`, which must include these transitions and no later one.
    pub async fn write(
        &mut self,
        transitions: Vec<Transition>,
        snapshot: Option<Snapshot>,
        is_last: bool,
    ) -> Result<()> {
        self.publisher.push(transitions);
        if snapshot.is_some() {
            self.publisher.hasten_rechecks();
        }
        while self.next_timer_ns().is_some_and(|ns| ns <= self.task.rules.engine.clock().now_ns()) {
            self.task.confirm(self.term).await?;
            self.publisher.step(self.activity.as_mut()).await?;
            if self.is_settled() || !is_last {
                break;
            }
        }
        match snapshot.filter(|_| self.is_settled() && !self.are_events_behind()) {
            Some(snapshot) => self.save(snapshot).await,
            None => Ok(()),
        }
    }

    fn are_events_behind(&self) -> bool {
        self.activity.as_ref().is_some_and(ActivitySender::is_behind)
    }

    async fn save(&mut self, Snapshot { offsets, settled_ns, bytes }: Snapshot) -> Result<()> {
        let Task { rules, definition, shared, .. } = &self.task;
        self.task.confirm(self.term).await?;
        let period = Duration::from_secs((bytes.len() / CHECKPOINT_BYTES_PER_S) as u64);
        self.next_save = Instant::now() + period.clamp(CHECKPOINT_PERIOD_MIN, CHECKPOINT_PERIOD_MAX);
        (self.next_urgent_save, self.due) = (Instant::now() + URGENT_PERIOD.max(period), None);
        match rules.save_checkpoint(definition.alert.id, &bytes).await {
            Ok(()) => {
                shared.offsets.add(definition.topic.id, &offsets);
                (self.saved, self.settled_ns, self.is_urgent) = (offsets, settled_ns, false);
                if let Some(activity) = &mut self.activity {
                    activity.note_checkpoint();
                }
            }
            // The alert works without one, but reads more after a restart.
            Err(error) => {
                tracing::warn!(alert = definition.name, %error, "cannot store the state of an alert");
                self.next_urgent_save = self.next_save;
            }
        }
        Ok(())
    }
}
