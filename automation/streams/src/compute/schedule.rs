//! Decides which changes count, and when their windows are recomputed.
//!
//! For INTERVAL its sets hold window starts, and otherwise source times. SESSION, STATE, EVENT and COUNT windows are unknown
//! until a query finds them. So a row is due once its table has passed it, and the run leaves out the windows that are still
//! open. Each of those has a later row that still waits.

use std::sync::Arc;

use model::stream::{Ignored, StreamProgress, Trigger};
use query::ast::CreateStream;
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan, WindowKind};
use vnode::changes::{Change, ChangeRecord};

use super::closing::Closing;
use super::dirty::DirtySet;
use super::future::{self, FutureTracker};
use super::history::History;
use super::lateness::Lateness;
use super::piece::{Piece, Windows};
use super::ranges::{hull, range};

/// Changes that are this close are recomputed together, unless the window sets the distance.
const NEARBY_SECONDS: i64 = 10;
/// A clock that is set back by less makes rows late for so short a time that nothing is done about it.
const SET_BACK_MIN_NS: i64 = 60_000_000_000;

#[derive(Debug)]
pub(super) struct Schedule {
    trigger: Trigger,
    /// `None` if no row is too late.
    lateness: Option<Lateness>,
    delay_ticks: i64,
    gap_ticks: i64,
    /// The newest timestamp of any table, without future rows.
    max_time: Option<i64>,
    /// The last reading of the clock.
    now_ns: i64,
    /// No window before this time is in the target. It keeps a DELETE from adding history that was not asked for.
    min_time: Option<i64>,
    pub history: History,
    pub ignored: Ignored,
    pub future: FutureTracker,
    /// The source times of changes whose neighbours have not been looked up. Due now.
    pub unlinked: DirtySet,
    /// Due now.
    ready: DirtySet,
    pub closing: Closing,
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
            lateness: (create.ignore_expired && !plan.has_counters() && plan.window() != WindowKind::Rows)
                .then(Lateness::default),
            delay_ticks,
            gap_ticks: gap_ticks(plan),
            max_time: progress.max_time,
            now_ns,
            min_time: progress.min_time,
            history: History::new(plan, progress),
            ignored: progress.ignored,
            future: FutureTracker::new(progress, plan.precision().ticks_from_ns(now_ns)),
            unlinked: DirtySet::default(),
            ready: DirtySet::default(),
            closing: Closing::new(plan, create.watermark_ns, gap_ticks(plan)),
            delayed: DirtySet::default(),
            delayed_until_ns: None,
        };
        if let Some(closed_until) = progress.closed_until {
            let first = if closed_until == i64::MIN { closed_until } else { closed_until.saturating_add(1) };
            schedule.add_unnoted(plan, range(first, schedule.last_waiting(plan)), now_ns);
        }
        progress.stragglers.iter().for_each(|straggler| schedule.closing.restore(plan, straggler, now_ns));
        schedule
    }

    /// `has_stragglers` says whether the checkpoint can hold them.
    pub fn save(&self, progress: &mut StreamProgress, has_stragglers: bool) {
        let split = has_stragglers.then(|| self.closing.split_stragglers()).flatten();
        let (stragglers, earliest) = split.unwrap_or_else(|| (Vec::new(), self.closing.earliest()));
        progress.stragglers = stragglers;
        let waiting = earliest.into_iter().chain(self.delayed.earliest());
        progress.closed_until = waiting.min().map(|earliest| earliest.saturating_sub(1));
        progress.max_time = self.max_time;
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
        let was_set_back =
            std::mem::replace(&mut self.now_ns, now_ns) > now_ns.saturating_add(SET_BACK_MIN_NS);
        if was_set_back {
            self.lateness.iter_mut().for_each(|lateness| *lateness = Lateness::default());
            self.closing.set_clock_back(now_ns);
        }
        let is_ahead = (was_set_back && self.ignored.expired_rows > 0)
            || future::is_stuck(plan.precision(), self.max_time, now_ns);
        // If the first row was the wrong one, only the stream's creation tells what is history.
        if is_ahead && self.min_time > Some(plan.precision().ticks_from_ns(now_ns)) {
            self.extend_to(plan.first_open(plan.precision().ticks_from_ns(created_ns)));
        }
        is_ahead
    }

    /// Opens the windows after `time` again. The caller recomputes the results.
    pub fn lower_watermark(&mut self, time: i64) {
        self.max_time = self.max_time.min(Some(time));
        self.lateness.iter_mut().for_each(|lateness| *lateness = Lateness::default());
        self.closing.forget_tables();
        self.history = History::default();
    }

    /// Notes where future rows are stored: those that the clock or the watermark has `reached`, and those still `ahead`.
    pub fn note_review(&mut self, plan: &StreamPlan, reached: TimeRange, ahead: [TimeRange; 2], now_ns: i64) {
        // With AT_ONCE, their windows were written before the checkpoint.
        if std::mem::take(&mut self.future.has_unscheduled) && self.trigger != Trigger::AtOnce {
            let processed = range(self.min_time.unwrap_or(i64::MIN), i64::MAX);
            for time in ahead.into_iter().chain([reached]).filter(|time| !time.is_empty()) {
                self.add_unnoted(plan, plan.starts(time).intersect(processed), now_ns);
            }
        }
        if !reached.is_empty() {
            self.max_time = self.max_time.max(Some(reached.last_inclusive));
            if self.trigger != Trigger::AtOnce {
                self.closing.look_up_all(reached);
            }
        }
        let ahead = hull(ahead);
        self.future.saved.waiting_from = (!ahead.is_empty()).then_some(ahead.first);
    }

    pub fn trigger(&self) -> Trigger {
        self.trigger
    }

    pub fn max_time(&self) -> Option<i64> {
        self.max_time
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

    /// Notes the written rows of a record. `kept_from` gives the first result of a
    /// table that the target's KEEP allows.
    pub fn note_rows(
        &mut self,
        plan: &StreamPlan,
        record: &ChangeRecord,
        kept_from: &dyn Fn(&str) -> i64,
        now_ns: i64,
    ) {
        // The clock may have been ahead when the record was received.
        let received_ns = record.received_ns.min(now_ns);
        let (received, time_limit) =
            (plan.precision().ticks_from_ns(received_ns), Self::time_limit(plan, received_ns));
        self.closing.advance_clock(plan, received_ns);
        self.lateness.iter_mut().for_each(Lateness::begin_record);
        let mut generated_left = 0;
        // The tables of one write often have the same timestamps.
        let mut previous: Option<(TimeRange, TimeRange)> = None;
        for change in &record.changes {
            if let Change::Generated(count) = change {
                generated_left = *count;
            }
            let Change::Rows { table, time, spacing } = change else { continue };
            let last = self.future.note_rows(table, *time, spacing, time_limit);
            self.max_time = self.max_time.max(last);
            let known = previous.filter(|(known, _)| known == time);
            let (_, keys) = *previous.insert(known.unwrap_or_else(|| (*time, plan.starts(*time))));
            let newest =
                self.lateness.as_mut().map(|of| of.note(table, last.unwrap_or(i64::MIN).min(received)));
            // Rows that got their time from the server are never late.
            let newest = newest.filter(|newest| *newest > i64::MIN && generated_left == 0);
            generated_left = generated_left.saturating_sub(1);
            let first =
                newest.map_or(i64::MIN, |newest| first_live(plan, newest.saturating_sub(self.delay_ticks)));
            let first_row = plan.first_row_from(first);
            let late = spacing.rows_before(*time, first_row);
            self.ignored.expired_rows += late;
            let kept_from = kept_from(table);
            if keys.first < kept_from {
                let past_keep = spacing.rows_before(*time, plan.first_row_from(kept_from));
                self.ignored.past_keep_rows += past_keep.saturating_sub(late);
            }
            let live = keys.intersect(range(first, i64::MAX));
            let is_appended =
                self.trigger != Trigger::AtOnce && self.closing.note_rows(plan, table, *time, last, live);
            if !live.is_empty() {
                self.extend_to(live.first);
                self.history.note(table, live.first);
                self.add_open(plan, Some(table), live, received_ns);
                // Only a future row can follow, and its window still waits.
                if !(is_appended && self.trigger == Trigger::WindowClose) || plan.interpolates() {
                    self.note_unlinked(plan, Some(table), time.intersect(range(first_row, i64::MAX)));
                }
            }
        }
    }

    pub fn note_dropped(&mut self, table: &Arc<str>) {
        self.future.note_removed(Some(table), TimeRange::ALL);
        self.closing.remove(table);
        self.lateness.iter_mut().for_each(|lateness| lateness.forget(table));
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
            self.ready.add(partition_of(plan, table), keys, self.gap_ticks);
        }
        if self.max_time.is_none() {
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
        if plan.reads_previous_row() && !matches!(plan.window(), WindowKind::Count { .. }) {
            self.unlinked.add(table, time, self.gap_ticks);
        }
    }

    /// Schedules the windows of the rows in `time`, which are next to a change, even if they are closed.
    pub fn add_neighbour(&mut self, plan: &StreamPlan, table: &Arc<str>, time: TimeRange, now_ns: i64) {
        let processed = range(self.min_time.unwrap_or(i64::MIN), i64::MAX);
        self.add(plan, Some(table), plan.starts(time).intersect(processed), now_ns);
    }

    /// Notes the newest stored row of all tables. A pass over `keys` leaves the open windows to this schedule.
    pub fn begin_pass(&mut self, plan: &StreamPlan, max_time: i64, keys: TimeRange) {
        self.max_time = self.max_time.max(Some(max_time));
        if self.trigger != Trigger::AtOnce {
            self.closing.look_up_all(range(plan.first_row_from(keys.first), max_time));
        }
    }

    /// See [`Closing::note_stored`].
    pub fn note_stored_row(
        &mut self,
        plan: &StreamPlan,
        table: &Arc<str>,
        time: i64,
        keys: TimeRange,
        now_ns: i64,
    ) {
        self.max_time = self.max_time.max(Some(time));
        self.closing.note_stored(plan, table, time, keys, now_ns);
    }

    /// Makes the windows before `time` due that still wait for a table. Returns whether there are any.
    pub fn close_before(&mut self, plan: &StreamPlan, time: i64) -> bool {
        let waiting = self.closing.take_before(plan, time);
        for (table, keys) in &waiting {
            self.ready.add(partition_of(plan, table.as_ref()), *keys, self.gap_ticks);
        }
        !waiting.is_empty()
    }

    /// Schedules windows whose rows were noted before the checkpoint, or never.
    fn add_unnoted(&mut self, plan: &StreamPlan, keys: TimeRange, now_ns: i64) {
        if let Some(rows) = plan.cover_starts(keys).map(|cover| cover.source) {
            self.closing.look_up_all(range(
                rows.first.saturating_sub(plan.window().gap_ticks()),
                rows.last_inclusive,
            ));
        }
        self.add(plan, None, keys, now_ns);
        // MAX_DELAY began before the checkpoint.
        self.delayed_until_ns = self.delayed_until_ns.map(|_| now_ns);
    }

    /// Schedules windows that have no new row.
    fn add(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, keys: TimeRange, now_ns: i64) {
        if self.trigger != Trigger::AtOnce {
            self.closing.add_passed(partition_of(plan, table), keys);
        }
        self.add_open(plan, table, keys, now_ns);
    }

    /// Schedules what the trigger writes before the windows close.
    fn add_open(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, keys: TimeRange, now_ns: i64) {
        let table = partition_of(plan, table);
        match self.trigger {
            Trigger::AtOnce => self.ready.add(table, keys, self.gap_ticks),
            Trigger::MaxDelay { ns } if !keys.is_empty() => {
                self.delayed.add(table, keys, self.gap_ticks);
                self.delayed_until_ns.get_or_insert(now_ns.saturating_add(ns));
            }
            Trigger::WindowClose | Trigger::MaxDelay { .. } => {}
        }
    }

    /// No change that has been noted reaches beyond this time, except those of future rows.
    fn last_waiting(&self, plan: &StreamPlan) -> i64 {
        self.max_time.unwrap_or(i64::MIN).saturating_add(plan.window().gap_ticks())
    }

    /// Whether there is work, whatever the time.
    pub fn has_due(&self) -> bool {
        self.unlinked.earliest().is_some() || self.ready.earliest().is_some() || self.closing.has_due()
    }

    /// When the clock may make work due.
    pub fn due_ns(&self) -> Option<i64> {
        self.delayed_until_ns.into_iter().chain(self.closing.due_ns()).min()
    }

    /// Removes the changes that are due at `now_ns`.
    pub fn take_due(&mut self, plan: &StreamPlan, now_ns: i64) -> Vec<Piece> {
        let mut all = self.ready.take_until(i64::MAX);
        if self.delayed_until_ns.take_if(|until_ns| *until_ns <= now_ns).is_some() {
            all.extend(self.delayed.take_until(i64::MAX));
        }
        let closed = self.closing.take_passed(plan);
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

/// `None` unless partitions are tables.
fn partition_of<'a>(plan: &StreamPlan, table: Option<&'a Arc<str>>) -> Option<&'a Arc<str>> {
    table.filter(|_| plan.partitioning() == Partitioning::PerTable)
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
        WindowKind::Session { gap_ticks } => watermark.saturating_sub(gap_ticks),
        _ => plan.first_open(watermark),
    }
}
