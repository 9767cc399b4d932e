//! Decides which changes count, and when their windows are recomputed.
//!
//! A change waits in one or two sets, depending on the trigger. For INTERVAL the sets hold window starts, and otherwise
//! source times. SESSION, STATE, EVENT and COUNT windows are unknown until a query finds them, so a change is due once
//! the watermark has passed it, and the run leaves out the windows that are still open. Each of those has a later row
//! that still waits, except a session, for which the run calls [`Schedule::wake_at`].

use std::collections::HashMap;
use std::sync::Arc;

use model::VgroupId;
use model::stream::{Ignored, StreamProgress, Trigger};
use query::ast::CreateStream;
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan, WindowKind};
use vnode::changes::{Change, ChangeRecord};

use super::dirty::DirtySet;
use super::future::{self, FutureTracker};
use super::history::History;
use super::piece::{Piece, Windows};
use super::ranges::{hull, range};
use super::watermark::Watermark;

/// Changes that are this close are recomputed together, unless the window sets the distance.
const NEARBY_SECONDS: i64 = 10;
/// Beyond this number of tables, [`Schedule::newest_rows`] starts again.
const TRACKED_TABLES_MAX: usize = 1_000_000;

#[derive(Debug)]
pub(super) struct Schedule {
    trigger: Trigger,
    ignores_late_rows: bool,
    gap_ticks: i64,
    watermark: Watermark,
    /// No window before this time is in the target. It keeps a DELETE from adding history that was not asked for.
    min_time: Option<i64>,
    pub history: History,
    pub ignored: Ignored,
    pub future: FutureTracker,
    /// For STATE, EVENT and COUNT, each table's newest timestamp, up to its receive time. Later rows belong to an open
    /// window.
    newest_rows: HashMap<Arc<str>, i64>,
    /// The source times of changes whose neighbours have not been looked up. Due now.
    pub unlinked: DirtySet,
    /// Due now.
    ready: DirtySet,
    /// Due when the watermark passes.
    closing: DirtySet,
    /// Due at `delayed_until_ns`.
    delayed: DirtySet,
    delayed_until_ns: Option<i64>,
}

impl Schedule {
    /// The windows that waited for their trigger at the checkpoint wait again, in all tables.
    pub fn new(plan: &StreamPlan, create: &CreateStream, progress: &StreamProgress, now_ns: i64) -> Self {
        let delay_ticks = plan.precision().ticks_from_ns(create.watermark_ns);
        let mut schedule = Self {
            trigger: if plan.window() == WindowKind::Rows { Trigger::AtOnce } else { create.trigger },
            // The next step of a counter begins at a late reading, so the step that ends there must count too.
            ignores_late_rows: create.ignore_expired && !plan.has_counters(),
            gap_ticks: gap_ticks(plan),
            watermark: Watermark::new(plan.precision(), delay_ticks, progress.max_time),
            min_time: progress.min_time,
            history: History::new(plan, progress),
            ignored: progress.ignored,
            future: FutureTracker::new(progress, plan.precision().ticks_from_ns(now_ns)),
            newest_rows: HashMap::new(),
            unlinked: DirtySet::default(),
            ready: DirtySet::default(),
            closing: DirtySet::default(),
            delayed: DirtySet::default(),
            delayed_until_ns: None,
        };
        if let Some(closed_until) = progress.closed_until {
            let first = if closed_until == i64::MIN { closed_until } else { closed_until.saturating_add(1) };
            let waiting = range(first, schedule.last_waiting(plan));
            schedule.add(plan, None, waiting, now_ns);
            schedule.delayed_until_ns = schedule.delayed_until_ns.map(|_| now_ns);
        }
        schedule
    }

    pub fn save(&self, progress: &mut StreamProgress) {
        let waiting = self.closing.earliest().into_iter().chain(self.delayed.earliest());
        progress.closed_until = waiting.min().map(|earliest| earliest.saturating_sub(1));
        progress.max_time = self.watermark.max_time();
        progress.min_time = self.min_time;
        progress.ignored = self.ignored;
        progress.future.clone_from(&self.future.saved);
    }

    /// Later rows are future rows. A query without a window needs no watermark, so it has none.
    pub fn time_limit(plan: &StreamPlan, clock_ns: i64) -> i64 {
        if plan.window() == WindowKind::Rows {
            i64::MAX
        } else {
            future::time_limit(plan.precision(), clock_ns)
        }
    }

    /// Call it before records are noted. Returns whether rows may have been late by a watermark that is too far ahead.
    pub fn follow_clock(&mut self, plan: &StreamPlan, created_ns: i64, now_ns: i64) -> bool {
        if plan.window() == WindowKind::Rows {
            return false;
        }
        let was_set_back = self.watermark.follow_clock(now_ns);
        if was_set_back {
            self.newest_rows.clear();
        }
        let is_ahead = (was_set_back && self.ignored.expired_rows > 0)
            || future::is_stuck(plan.precision(), self.watermark.max_time(), now_ns);
        // If the first row was the wrong one, only the stream's creation tells what is history.
        if is_ahead && self.min_time > Some(plan.precision().ticks_from_ns(now_ns)) {
            self.extend_to(plan.first_open(plan.precision().ticks_from_ns(created_ns)));
        }
        is_ahead
    }

    /// Opens the windows after `time` again. The caller recomputes the results.
    pub fn lower_watermark(&mut self, time: i64) {
        self.watermark.lower_to(time);
        self.history = History::default();
    }

    /// Notes where future rows are stored: those that the clock or the watermark has `reached`, and those still `ahead`.
    pub fn note_review(&mut self, plan: &StreamPlan, reached: TimeRange, ahead: [TimeRange; 2], now_ns: i64) {
        // With AT_ONCE, their windows were written before the checkpoint.
        if std::mem::take(&mut self.future.has_unscheduled) && self.trigger != Trigger::AtOnce {
            let processed = range(self.min_time.unwrap_or(i64::MIN), i64::MAX);
            for time in ahead.into_iter().chain([reached]).filter(|time| !time.is_empty()) {
                self.add(plan, None, plan.starts(time).intersect(processed), now_ns);
                // MAX_DELAY began before the checkpoint.
                self.delayed_until_ns = self.delayed_until_ns.map(|_| now_ns);
            }
        }
        if !reached.is_empty() {
            self.watermark.close_until(reached.last_inclusive);
        }
        let ahead = hull(ahead);
        self.future.saved.waiting_from = (!ahead.is_empty()).then_some(ahead.first);
    }

    pub fn trigger(&self) -> Trigger {
        self.trigger
    }

    pub fn watermark(&self) -> &Watermark {
        &self.watermark
    }

    pub fn min_time(&self) -> Option<i64> {
        self.min_time
    }

    /// Notes that the target may have windows from `time` on.
    pub fn extend_to(&mut self, time: i64) {
        self.min_time = Some(self.min_time.map_or(time, |known| known.min(time)));
    }

    /// Notes that all stored rows count, also those from before the stream's creation.
    pub fn include_history(&mut self) {
        self.extend_to(i64::MIN);
        self.history = History::default();
    }

    /// Notes the written rows of a record, and then advances the watermark. `kept_from` gives the first result of a
    /// table that the target's KEEP allows.
    pub fn note_rows(
        &mut self,
        plan: &StreamPlan,
        record: &ChangeRecord,
        vgroup: VgroupId,
        kept_from: &dyn Fn(&str) -> i64,
        now_ns: i64,
    ) {
        // The clock may have been ahead when the record was received.
        let received_ns = record.received_ns.min(now_ns);
        let (received, time_limit) =
            (plan.precision().ticks_from_ns(received_ns), Self::time_limit(plan, received_ns));
        let watermark = self.watermark.before_record(vgroup, received_ns);
        let first_live =
            watermark.filter(|_| self.ignores_late_rows).map_or(i64::MIN, |at| first_live(plan, at));
        let (mut newest, mut generated_left) = (None, 0);
        // The tables of one write often have the same timestamps.
        let mut previous: Option<(TimeRange, TimeRange)> = None;
        for change in &record.changes {
            if let Change::Generated(count) = change {
                generated_left = *count;
            }
            let Change::Rows { table, time, spacing } = change else { continue };
            // Rows that got their time from the server are never late.
            let first_live = if generated_left > 0 {
                generated_left -= 1;
                i64::MIN
            } else {
                first_live
            };
            let last = self.future.note_rows(table, *time, spacing, time_limit);
            newest = newest.max(last);
            let known = previous.filter(|(known, _)| known == time);
            let (_, keys) = *previous.insert(known.unwrap_or_else(|| (*time, plan.starts(*time))));
            let first =
                first_live.min(self.first_appended(plan, table, last.unwrap_or(i64::MIN).min(received)));
            let first_row = plan.first_row_from(first);
            let late = spacing.rows_before(*time, first_row);
            self.ignored.expired_rows += late;
            let kept_from = kept_from(table);
            if keys.first < kept_from {
                let past_keep = spacing.rows_before(*time, plan.first_row_from(kept_from));
                self.ignored.past_keep_rows += past_keep.saturating_sub(late);
            }
            let live = keys.intersect(range(first, i64::MAX));
            if !live.is_empty() {
                self.extend_to(live.first);
                self.history.note(table, live.first);
                self.add(plan, Some(table), live, received_ns);
                self.note_unlinked(plan, Some(table), time.intersect(range(first_row, i64::MAX)));
            }
        }
        if let Some(time) = newest {
            self.watermark.after_record(vgroup, received_ns, time);
        }
    }

    /// The time from which rows of `table` cannot be late, whatever the watermark. Notes its row at `time`.
    fn first_appended(&mut self, plan: &StreamPlan, table: &Arc<str>, time: i64) -> i64 {
        let closes_by_row =
            matches!(plan.window(), WindowKind::State | WindowKind::Event | WindowKind::Count { .. });
        if !closes_by_row || !self.ignores_late_rows {
            return i64::MAX;
        }
        if let Some(newest) = self.newest_rows.get_mut(table) {
            return std::mem::replace(newest, time.max(*newest)).saturating_add(1);
        }
        if self.newest_rows.len() >= TRACKED_TABLES_MAX {
            self.newest_rows.clear();
        }
        self.newest_rows.insert(Arc::clone(table), time);
        i64::MIN
    }

    /// Notes that stored rows were deleted, or now belong to another partition. Such a change is never late.
    pub fn invalidate(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, time: TimeRange, now_ns: i64) {
        if self.min_time.is_some() {
            self.note_unlinked(plan, table, time);
            self.add_stored(plan, table, time, now_ns);
        }
    }

    /// Schedules the windows of the stored rows in `time`, even if they are closed.
    pub fn add_stored(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, time: TimeRange, now_ns: i64) {
        let Some(min_time) = self.min_time else { return };
        // Only WINDOW_CLOSE has no results of future rows.
        if let Some(future) = self.future.times(plan.precision().ticks_from_ns(now_ns))
            && self.trigger != Trigger::WindowClose
        {
            let keys = plan.starts(time.intersect(future)).intersect(range(min_time, i64::MAX));
            self.ready.add(
                table.filter(|_| plan.partitioning() == Partitioning::PerTable),
                keys,
                self.gap_ticks,
            );
        }
        if self.watermark.max_time().is_none() {
            return;
        }
        let mut keys = plan.starts(time);
        keys.first = keys.first.max(min_time);
        if matches!(plan.window(), WindowKind::Count { .. }) {
            // All later windows move, also if the rows are older than the first result.
            keys.last_inclusive = keys.last_inclusive.max(keys.first);
        }
        self.add(plan, table, keys.intersect(range(i64::MIN, self.last_waiting(plan))), now_ns);
    }

    /// Notes a change of the rows in `time`, if it can affect the windows of other rows.
    fn note_unlinked(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, time: TimeRange) {
        // All later COUNT windows are recomputed anyway.
        if !plan.reads_previous_row() || matches!(plan.window(), WindowKind::Count { .. }) {
            return;
        }
        // The next reading is then in an open window, which already waits for the watermark.
        let is_next_open = self.trigger == Trigger::WindowClose && time.last_inclusive > self.last_due(plan);
        if plan.interpolates() || !is_next_open {
            self.unlinked.add(table, time, self.gap_ticks);
        }
    }

    /// Schedules the windows of the rows in `time`, which are next to a change, even if they are closed.
    pub fn add_neighbour(&mut self, plan: &StreamPlan, table: &Arc<str>, time: TimeRange, now_ns: i64) {
        let processed = range(self.min_time.unwrap_or(i64::MIN), i64::MAX);
        self.add(plan, Some(table), plan.starts(time).intersect(processed), now_ns);
    }

    /// Notes the newest stored row. The backfill leaves open windows to this schedule.
    pub fn note_stored(&mut self, plan: &StreamPlan, max_time: i64) {
        self.watermark.raise(max_time);
        if self.trigger == Trigger::WindowClose {
            // After a power failure, all stored rows can be older than the stream.
            let first = self.last_due(plan).saturating_add(1).max(self.min_time.unwrap_or(i64::MIN));
            self.closing.add(None, range(first, self.last_waiting(plan)), 0);
        }
    }

    /// Makes the windows due that still wait for the watermark before `time`. Returns whether there are any.
    pub fn close_before(&mut self, time: i64) -> bool {
        let waiting = self.closing.take_until(time.saturating_sub(1));
        waiting.iter().for_each(|(table, keys)| self.ready.add(table.as_ref(), *keys, self.gap_ticks));
        !waiting.is_empty()
    }

    /// Looks at `time` again when the watermark has passed it.
    pub fn wake_at(&mut self, table: Option<&Arc<str>>, time: i64) {
        self.closing.add(table, range(time, time), 0);
    }

    fn add(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, keys: TimeRange, now_ns: i64) {
        if keys.is_empty() {
            return;
        }
        let table = table.filter(|_| plan.partitioning() == Partitioning::PerTable);
        let gap_ticks = self.gap_ticks;
        match self.trigger {
            Trigger::AtOnce => self.ready.add(table, keys, gap_ticks),
            Trigger::WindowClose => self.closing.add(table, keys, gap_ticks),
            Trigger::MaxDelay { ns } => {
                self.closing.add(table, keys, gap_ticks);
                self.delayed.add(table, keys, gap_ticks);
                self.delayed_until_ns.get_or_insert(now_ns.saturating_add(ns));
            }
        }
    }

    /// The last time of `closing` that is due. For INTERVAL, windows that start later are open.
    pub fn last_due(&self, plan: &StreamPlan) -> i64 {
        self.watermark.get().map_or(i64::MIN, |watermark| match plan.window() {
            WindowKind::Interval | WindowKind::Session { .. } => plan.first_open(watermark).saturating_sub(1),
            _ => watermark,
        })
    }

    /// No change that has been noted reaches beyond this time, except those of future rows.
    fn last_waiting(&self, plan: &StreamPlan) -> i64 {
        self.watermark.max_time().unwrap_or(i64::MIN).saturating_add(plan.window().gap_ticks())
    }

    /// Whether [`Self::take_due`] has work, whatever the time.
    pub fn has_due(&self, plan: &StreamPlan) -> bool {
        self.unlinked.earliest().is_some()
            || self.ready.earliest().is_some()
            || self.closing.earliest().is_some_and(|at| at <= self.last_due(plan))
    }

    pub fn delayed_until_ns(&self) -> Option<i64> {
        self.delayed_until_ns
    }

    /// Removes the changes that are due at `now_ns`.
    pub fn take_due(&mut self, plan: &StreamPlan, now_ns: i64) -> Vec<Piece> {
        let mut all = self.ready.take_until(i64::MAX);
        if self.delayed_until_ns.take_if(|until_ns| *until_ns <= now_ns).is_some() {
            all.extend(self.delayed.take_until(i64::MAX));
        }
        let closed = self.closing.take_until(self.last_due(plan));
        let slack_ticks = slack_ticks(plan);
        let mut pieces = Piece::group(closed, slack_ticks, Windows::Closed);
        pieces.extend(Piece::group(all, slack_ticks, Windows::All));
        if matches!(plan.window(), WindowKind::Count { .. }) {
            // A change moves every later window.
            for piece in &mut pieces {
                piece.range.last_inclusive = i64::MAX;
                piece.tables.iter_mut().flatten().for_each(|(_, range)| range.last_inclusive = i64::MAX);
            }
        }
        pieces
    }
}

/// Changes of a table that are at most this far apart count as one range.
pub(super) fn gap_ticks(plan: &StreamPlan) -> i64 {
    match plan.window() {
        WindowKind::Interval => plan.step_ticks(),
        WindowKind::Session { gap_ticks } => gap_ticks,
        _ => NEARBY_SECONDS * plan.precision().ticks_per_second(),
    }
}

/// Changes of different tables that are at most this far apart share their queries.
pub(super) fn slack_ticks(plan: &StreamPlan) -> i64 {
    gap_ticks(plan).max(NEARBY_SECONDS * plan.precision().ticks_per_second())
}

/// Earlier rows, or INTERVAL windows, are late.
fn first_live(plan: &StreamPlan, watermark: i64) -> i64 {
    match plan.window() {
        WindowKind::Rows => i64::MIN,
        WindowKind::Session { gap_ticks } => watermark.saturating_sub(gap_ticks),
        _ => plan.first_open(watermark),
    }
}
