//! Turns the changes of a stream's source into rows of its target.
//!
//! A stream keeps no aggregate state. It reruns its query over the windows that changed, compares the result with the
//! target, and writes or deletes the difference. Repeating work is therefore harmless. So is reading rows whose change has
//! not been noted yet, because that change causes another run.
//!
//! 1. `schedule` applies the trigger and the `watermark` to the `dirty` ranges, and groups those that are due as `piece`s.
//!    `backfill` makes pieces of the stored history. `future` rows move no watermark, which `review` corrects from storage.
//!    `neighbours` adds the windows of the `nearest` rows, if results depend on rows outside their window.
//!    `reopened` finds the results of windows that a power failure has opened again.
//! 2. `worker` divides large pieces, and widens each `part` of a piece to whole windows with `boundaries` or `count`.
//! 3. `job` runs the query, keeps the rows in its `scope`, and passes their `diff` with the target to `write`. It leaves
//!    out windows of the `history`, and the `final_keys`. `first_steps` adds those that depend on an expired reading,
//!    and `followers` those that depend on an ignored change. `gap_steps` reports the steps that a gap or a DELETE has lost,
//!    and `current_steps` those that a current window loses.
//! 4. `finality` decides which windows are final, from what `expiry` and `unrecorded` learn about missing rows.
//!    `fragments` adds the parts that a change has cut off those, and `overlaps` reports the results that may be such parts.
//!    `lost_starts` reports the EVENT and COUNT windows whose start is among the missing rows.
//!
//! `ranges`, `dirty`, `piece`, `watermark`, `future`, `history`, `schedule`, `search`, `nearest`, `scope`, `gather`,
//! `diff`, `finality`, `fragments` and `clock_guard` do no I/O.

mod backfill;
mod boundaries;
mod children;
mod clock_guard;
mod context;
mod count;
mod current_steps;
mod definition;
mod diff;
mod dirty;
mod expiry;
mod extent;
mod final_keys;
mod finality;
mod first_steps;
mod followers;
mod fragments;
mod future;
mod gap_steps;
mod gather;
mod history;
mod job;
mod lost_starts;
mod nearest;
mod neighbours;
mod overlaps;
mod part;
mod piece;
mod ranges;
mod reopened;
mod review;
mod schedule;
mod scope;
mod search;
mod unrecorded;
mod watermark;
mod worker;
mod write;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use backfill::Pass;
use children::Children;
use clock_guard::{ClockGuard, Verdict};
use context::{Causes, Context};
use current_steps::CurrentStepCheck;
use definition::{Definition, find_target};
use engine::{Engine, Session};
use expiry::{Drops, Expiry};
use followers::ChangedRows;
use futures::future::BoxFuture;
use gap_steps::GapStepCheck;
use job::Report;
use mnode::StableChange;
use model::stream::{FinalWindows, Ignored, Stream, StreamProgress, Trigger};
use model::{DataType, DatabaseOptions, Error, Feature, Result, VgroupId, Zone};
use neighbours::Neighbours;
use piece::Piece;
use query::ast::CreateStream;
use query::parser::parse_create_stream;
use query::source::TimeRange;
use query::stream::{Partitioning, WindowKind};
use routing::MetadataChange;
use schedule::Schedule;
use search::Search;
use vnode::Fence;
use vnode::changes::{Change, ChangeRecord};
use worker::Worker;

use crate::source_keep::SourceKeep;

/// The backfill gets a step after this many others, so that it ends under a constant load.
const STEPS_BETWEEN_BACKFILL: u32 = 8;
/// The pause before a step is repeated, in which a new KEEP can reach the vgroups.
const REPEAT_PAUSE: Duration = Duration::from_millis(20);

/// The work that one running stream owes its target.
#[derive(Debug)]
pub(crate) struct Computation {
    engine: Arc<Engine>,
    stream: Stream,
    create: Arc<CreateStream>,
    zone: Zone,
    fence: Fence,
    definition: Arc<Definition>,
    /// Whether a schema may have changed since `definition` was loaded.
    needs_reload: bool,
    /// Makes a step due even without results to update, so that the stream reports the loss.
    is_source_dropped: bool,
    worker: Worker,
    /// Work that is due.
    queue: VecDeque<Piece>,
    /// Whether a target child may have lost its source table.
    has_orphans: bool,
    /// Whether the target may have results of `reopened` windows. No checkpoint passes the power failure until they are gone.
    has_reopened: bool,
    /// Whether a result was not stored since the target's schema last changed.
    has_skipped: bool,
    /// See [`StreamProgress::small_drop`].
    small_drop: Option<i64>,
    /// Whether a future row or a wrong clock may have moved the watermark.
    is_watermark_ahead: bool,
    is_review_due: bool,
    clock_guard: ClockGuard,
    expiry: Expiry,
    /// Whether the first search for `unrecorded` expiry waits for the stream to catch up.
    awaits_search: bool,
    is_search_due: bool,
    finals: FinalWindows,
    /// See [`Context::awaits_source_keep`].
    awaits_source_keep: bool,
    /// See [`Context::last_final`].
    last_final: Option<i64>,
    causes: Causes,
    changed: Arc<ChangedRows>,
    /// See [`Context::due`].
    due: Arc<[Piece]>,
    gap_steps: GapStepCheck,
    current_steps: CurrentStepCheck,
    /// See [`Context::settled_until`].
    settled_until: i64,
    /// See [`Context::replayed_until`].
    replayed_until: i64,
    /// Whether the pass may find earlier windows that never got a result.
    has_gaps: bool,
    backfill: Option<Pass>,
    /// What the stream had ignored before the pass, which applies those rows.
    ignored_before_pass: Ignored,
    steps_since_backfill: u32,
}

/// What [`Computation::step`] has done.
#[derive(Debug)]
pub(crate) struct Step {
    /// The number of rows written to the target.
    pub rows: u64,
    /// Why a result was not stored. The stream goes on without it.
    pub skipped: Option<Error>,
}

impl Computation {
    /// Continues from the stream's checkpoint.
    pub(crate) fn open<'a>(
        engine: &'a Arc<Engine>,
        stream: &'a Stream,
        fence: Fence,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let (create, zone) = (Arc::new(parse_create_stream(&stream.sql)?), stream.time_zone()?);
            let session = engine.stream_session(&stream.owner, fence)?;
            let cx = engine.context(stream.database.clone(), zone);
            let definition = Arc::new(Definition::load(engine, &session, &cx, stream, &create).await?);
            let plan = &definition.plan;
            let mut schedule = Schedule::new(plan, &create, &stream.progress, cx.now_ns);
            if let Some(backfill) = &stream.progress.backfill {
                schedule.extend_to(backfill.since.unwrap_or(i64::MIN));
            }
            let search = Search::new(schedule::gap_ticks(plan));
            let mut neighbours = Neighbours::new(plan);
            neighbours.history_until =
                (!create.fill_history).then(|| plan.precision().ticks_from_ns(stream.created_ns));
            let has_delayed =
                matches!(create.trigger, Trigger::MaxDelay { .. }) && stream.progress.closed_until.is_some();
            let source = Arc::clone(&engine.cache().catalog().database(&stream.source_database)?.info);
            let (mut expiry, pass) =
                (Expiry::new(Arc::new(stream.clone()), source), &stream.progress.backfill);
            // The checkpoint does not say what has caused a recomputation.
            let is_recomputing = pass.as_ref().is_some_and(|pass| pass.since.is_some());
            if is_recomputing {
                expiry.drops = Drops::Passing;
            }
            let has_resumed_pass =
                is_recomputing && plan.partitioning() == Partitioning::Other && plan.reads_tags();
            let has_begun = pass.as_ref().is_some_and(|pass| pass.next_time.is_some());
            Ok(Self {
                engine: Arc::clone(engine),
                stream: stream.clone(),
                create,
                zone,
                fence,
                definition,
                needs_reload: false,
                is_source_dropped: false,
                worker: Worker { schedule, children: Children::default(), search, neighbours },
                queue: VecDeque::new(),
                has_orphans: false,
                has_reopened: false,
                has_skipped: false,
                small_drop: stream.progress.small_drop,
                is_watermark_ahead: false,
                is_review_due: false,
                clock_guard: ClockGuard::default(),
                expiry,
                awaits_search: stream.progress.min_time.is_some(),
                is_search_due: false,
                finals: stream.progress.finals.clone(),
                awaits_source_keep: stream.progress.finals.keep_digest.is_some(),
                last_final: None,
                causes: Causes { has_resumed_pass, has_replay: true, ..Causes::default() },
                changed: Arc::default(),
                due: Arc::default(),
                gap_steps: GapStepCheck::default(),
                current_steps: CurrentStepCheck::default(),
                settled_until: stream.progress.max_time.filter(|_| pass.is_none()).unwrap_or(i64::MIN),
                replayed_until: stream.progress.max_time.filter(|_| has_delayed).unwrap_or(i64::MIN),
                has_gaps: pass.is_some(),
                backfill: stream.progress.backfill.clone().map(Pass::at),
                ignored_before_pass: if has_begun { Ignored::default() } else { stream.progress.ignored },
                steps_since_backfill: 0,
            })
        })
    }

    /// The target has no result of this stream that is older.
    pub(crate) fn min_time(&self) -> Option<i64> {
        self.worker.schedule.min_time()
    }

    /// Rows of a table that are at most this far apart may be noted as one range.
    pub(crate) fn gap_ticks(&self) -> i64 {
        schedule::gap_ticks(&self.definition.plan)
    }

    /// Notes the clock after a read of the source, before the records of that read.
    pub(crate) fn note_clock(&mut self, now_ns: i64) {
        self.is_watermark_ahead |=
            self.worker.schedule.follow_clock(&self.definition.plan, self.stream.created_ns, now_ns);
    }

    /// Notes the KEEP of the source and the target. If that may show rows or results that were hidden, their windows catch up.
    pub(crate) fn note_keep(&mut self, now_ns: i64) -> Result<()> {
        let catalog = self.engine.cache().catalog();
        let source = &catalog.database(&self.stream.source_database)?.info;
        self.expiry.follow(source, self.engine.clock().status().jumps, now_ns);
        let digest = Some(self.expiry.keep.digest);
        if self.definition.plan.reads_previous_row() && self.finals.steady_digest != digest {
            (self.finals.steady_digest, self.finals.steady_since_ns) = (digest, Some(now_ns));
        }
        let target = &catalog.database(&self.stream.target_database)?.info;
        let current = self.expiry.keep.digest_with(SourceKeep::of_target(&self.stream, &target.options));
        let has_new_keep = self.finals.keep_digest.is_some_and(|digest| digest != current);
        if has_new_keep || self.finals.hidden_at_ns > Some(now_ns.saturating_add(expiry::MARGIN_NS)) {
            (self.finals.keep_digest, self.finals.hidden_at_ns) = (None, None);
            self.awaits_source_keep = false;
            self.recompute_results();
        }
        Ok(())
    }

    /// Notes that the source has been read to its end.
    pub(crate) fn note_caught_up(&mut self, now_ns: i64) {
        self.is_review_due = self.review_due_ns().is_some_and(|due_ns| due_ns <= now_ns);
        self.current_steps.follow_clock(now_ns);
        // A later row could hide what is missing. A pending DELETE would look like it.
        if self.awaits_search && !self.causes.has_delete {
            (self.awaits_search, self.is_search_due) = (false, true);
        }
    }

    fn review_due_ns(&self) -> Option<i64> {
        self.worker.schedule.future.review_due_ns(self.definition.plan.precision())
    }

    /// Notes a record of the source. Records come in the order of their receive times. `target` has the current options
    /// of the target's database.
    pub(crate) fn note(
        &mut self,
        record: &ChangeRecord,
        vgroup: VgroupId,
        target: &DatabaseOptions,
        now_ns: i64,
    ) {
        let (uid, children) = (self.stream.target_uid, &self.worker.children);
        let edge = |minutes: u64| *target.accepted_ticks_within(minutes, record.received_ns).start();
        let usual = edge(target.effective_keep_minutes(target.table_keeps.of_stable(uid)));
        let has_own_keeps = target.table_keeps.stables.get(&uid).is_some_and(|of| !of.children.is_empty());
        let kept_from = |table: &str| {
            let child = if has_own_keeps { children.get(table) } else { None };
            child.map_or(usual, |child| edge(target.table_keep_minutes(Some(uid), &child.name)))
        };
        self.worker.schedule.note_rows(&self.definition.plan, record, vgroup, &kept_from, now_ns);
        let mut has_read_tag = self.definition.plan.reads_tags();
        for change in &record.changes {
            match change {
                Change::Rows { table, time, .. } => {
                    self.note_changed(Some(table), *time, now_ns);
                    self.gap_steps.note(&self.definition.plan, table, *time, now_ns);
                    self.current_steps.note(&self.definition.plan, table, time.last_inclusive);
                }
                Change::Deleted { table, time } => {
                    self.causes.has_delete = true;
                    self.gap_steps.note_deleted(&self.definition.plan, table.as_ref(), *time);
                    self.note_changed(table.as_ref(), *time, now_ns);
                    self.worker.schedule.future.note_removed(table.as_deref(), *time);
                    self.worker.schedule.invalidate(
                        &self.definition.plan,
                        table.as_ref(),
                        *time,
                        record.received_ns,
                    );
                }
                // An outdated definition may have other names.
                Change::Tags(tags) => {
                    has_read_tag &=
                        self.needs_reload || tags.iter().any(|tag| self.definition.plan.reads_tag(tag));
                }
                Change::Table { name, dropped } if *dropped || has_read_tag => {
                    self.note_table(name, *dropped, record.received_ns);
                }
                Change::Schema => self.needs_reload = true,
                // Results are written before the checkpoint, so they may have rows that no record tells of.
                // No record was missed, so the history stays out.
                Change::PowerLoss if self.stream.created_ns < record.received_ns => {
                    tracing::warn!(
                        stream = self.stream.name,
                        "the source has lost power, recomputing the results"
                    );
                    metrics::counter!("tidemark_stream_recomputes_total").increment(1);
                    self.note_lost_rows();
                    self.recompute_results();
                }
                Change::Table { .. } | Change::Created(_) | Change::Generated(_) | Change::PowerLoss => {}
            }
        }
    }

    fn note_changed(&mut self, table: Option<&Arc<str>>, time: TimeRange, now_ns: i64) {
        if self.definition.plan.reads_previous_row() {
            Arc::make_mut(&mut self.changed).note(&self.definition.plan, table, time, now_ns);
        }
    }

    /// Counts rows that RESUME STREAM IGNORE UNTREATED has skipped.
    pub(crate) const fn note_untreated(&mut self, rows: u64) {
        self.worker.schedule.ignored.untreated_rows += rows;
    }

    /// The table's rows are gone, or may belong to another partition.
    fn note_table(&mut self, name: &Arc<str>, is_dropped: bool, received_ns: i64) {
        let plan = &self.definition.plan;
        self.causes.has_table_change = true;
        if is_dropped {
            self.expiry.drops = Drops::New;
            self.worker.schedule.future.note_removed(Some(&**name), TimeRange::ALL);
        }
        // If the source itself is gone, the reload fails and the results stay.
        self.is_source_dropped |= is_dropped && **name == self.stream.source_table;
        self.needs_reload |= self.is_source_dropped;
        if plan.partitioning() == Partitioning::PerTable {
            self.worker.children.forget(name);
            self.has_orphans = true;
            self.worker.schedule.invalidate(plan, Some(name), TimeRange::ALL, received_ns);
        } else {
            self.recompute_results();
        }
    }

    /// The source may no longer have the rows that have closed some windows.
    fn note_lost_rows(&mut self) {
        self.has_reopened |= self.worker.schedule.min_time().is_some()
            && self.worker.schedule.trigger() == Trigger::WindowClose
            && self.definition.plan.window() == WindowKind::Interval;
    }

    /// Schedules a pass over the times that the target may have results for.
    fn recompute_results(&mut self) {
        if let Some(since) = self.worker.schedule.min_time() {
            self.has_gaps = true;
            self.start_pass(Some(since));
        }
    }

    /// Starts to recompute the target from all stored rows, because records were lost.
    pub(crate) fn recompute(&mut self) {
        self.needs_reload = true;
        self.gap_steps.note_lost_records(&self.definition.plan);
        // The mark of a power failure is among the skipped records, if the checkpoint had passed a lost one.
        self.note_lost_rows();
        self.worker.schedule.include_history();
        self.start_pass(None);
    }

    fn start_pass(&mut self, since: Option<i64>) {
        self.ignored_before_pass = self.worker.schedule.ignored;
        self.backfill = Some(Pass::after(self.backfill.take(), since));
    }

    /// Notes what a finished pass has made up for.
    fn end_pass(&self, cx: &mut Context<'_>) {
        let (ignored, finals) = (self.ignored_before_pass, &mut cx.finals);
        finals.applied_late_rows = finals.applied_late_rows.max(ignored.expired_rows);
        finals.applied_untreated_rows = finals.applied_untreated_rows.max(ignored.untreated_rows);
        if !cx.awaits_source_keep && cx.expiry.summary().end().is_none() {
            (finals.table, finals.time) = (None, None);
        }
    }

    /// When [`Self::step`] has work without further changes. It is 0 if there is work now.
    pub(crate) fn next_due_ns(&self) -> Option<i64> {
        if self.backfill.is_some() || !self.is_settled() {
            Some(0)
        } else {
            [self.worker.schedule.delayed_until_ns(), self.review_due_ns(), self.current_steps.due_ns()]
                .into_iter()
                .flatten()
                .min()
        }
    }

    /// Whether every noted change is in the target, or is found again by [`Self::open`] after [`Self::save`].
    pub(crate) fn is_settled(&self) -> bool {
        self.queue.is_empty()
            && !self.has_orphans
            && !self.has_reopened
            && !self.is_watermark_ahead
            && !self.is_review_due
            && !self.is_search_due
            && !self.gap_steps.is_due()
            && !self.current_steps.is_due()
            && self.expiry.drops != Drops::New
            && !self.is_source_dropped
            && !self.worker.schedule.has_due(&self.definition.plan)
    }

    /// Fills in everything but the offsets, the untreated records and the last error.
    pub(crate) fn save(&self, progress: &mut StreamProgress) {
        self.worker.schedule.save(progress);
        progress.finals.clone_from(&self.finals);
        self.expiry.save(&mut progress.finals);
        progress.small_drop =
            self.small_drop.filter(|_| self.engine.metadata().level().has(Feature::SmallDrops));
        progress.backfill = self.backfill.as_ref().map(|pass| pass.position().clone());
    }

    /// Does a bounded amount of work. After an error, the next call repeats it.
    pub(crate) fn step(&mut self, now_ns: i64) -> BoxFuture<'_, Result<Step>> {
        Box::pin(async move {
            let step = self.try_step(now_ns).await;
            // The cause may be a schema change that has not been noted yet.
            self.needs_reload |= step.is_err();
            step
        })
    }

    async fn try_step(&mut self, now_ns: i64) -> Result<Step> {
        let engine = Arc::clone(&self.engine);
        let session = engine.stream_session(&self.stream.owner, self.fence)?;
        let statement = engine.context(self.stream.database.clone(), self.zone);
        let (target_database, target) = find_target(&engine, &self.stream)?;
        let is_target_altered = target.schema.version != self.definition.target_schema.version;
        // The skipped results may fit now.
        if is_target_altered && std::mem::take(&mut self.has_skipped) {
            self.recompute_results();
        }
        if self.needs_reload || is_target_altered {
            let definition =
                Definition::load(&engine, &session, &statement, &self.stream, &self.create).await?;
            self.definition = Arc::new(definition);
            self.worker.children.forget_all();
            self.needs_reload = false;
            self.is_source_dropped = false;
        }
        self.note_keep(statement.now_ns)?;
        let target_keep = SourceKeep::of_target(&self.stream, &target_database.options);
        let keep_ms =
            self.expiry.keep.shortest_minutes.min(target_keep.shortest_minutes).saturating_mul(60_000);
        if self.clock_guard.before_step(&engine.clock().status(), keep_ms)? == Verdict::Recompute {
            self.recompute_results();
        }
        let definition = Arc::clone(&self.definition);
        let mut cx = Context {
            engine: &engine,
            session,
            definition: &definition,
            watermark_ns: self.create.watermark_ns,
            created_ns: self.stream.created_ns,
            expiry: self.expiry.clone(),
            finals: std::mem::take(&mut self.finals),
            awaits_source_keep: self.awaits_source_keep,
            last_final: self.last_final,
            causes: self.causes,
            changed: Arc::clone(&self.changed),
            due: Arc::clone(&self.due),
            settled_until: self.settled_until,
            history_until: self.worker.neighbours.history_until.unwrap_or(i64::MIN),
            replayed_until: self.replayed_until,
            is_pass: false,
            is_blind: false,
            must_repeat: false,
            statement,
            target_database,
            target_uid: target.uid,
            target_keep,
            history_before: self.worker.schedule.min_time().unwrap_or(i64::MIN),
            small_drop: self.small_drop,
            skipped: None,
            skipped_results: 0,
            wider_tag: None,
        };
        let report = self.work(&mut cx, now_ns).await;
        (self.expiry, self.finals) = (cx.expiry.clone(), std::mem::take(&mut cx.finals));
        (self.last_final, self.awaits_source_keep) = (cx.last_final, cx.awaits_source_keep);
        if cx.must_repeat {
            tokio::time::sleep(REPEAT_PAUSE).await;
            return Ok(Step { rows: 0, skipped: None });
        }
        if let Some((tag, data_type)) = cx.wider_tag.take() {
            self.widen_tag(&cx.session, tag, data_type).await?;
            return Ok(Step { rows: 0, skipped: None });
        }
        let report = report?;
        if self.is_settled() {
            self.causes.has_delete = false;
            (self.changed, self.last_final) = (Arc::default(), None);
            if self.backfill.is_none() {
                self.settled_until = self.worker.schedule.watermark().max_time().unwrap_or(i64::MIN);
                (self.causes, self.has_gaps) = (Causes::default(), false);
                self.expiry.settle_drops();
            }
        }
        self.small_drop = cx.small_drop;
        self.has_skipped |= cx.skipped.is_some();
        self.worker.schedule.ignored.skipped_results += cx.skipped_results as u64;
        Ok(Step { rows: report.written_rows, skipped: cx.skipped })
    }

    /// The user did not choose the length of a key tag, so it grows with the keys.
    async fn widen_tag(&self, session: &Session, tag: String, data_type: DataType) -> Result<()> {
        let (database, name) = (self.stream.target_database.clone(), self.stream.target_table.clone());
        let change = StableChange::ModifyTag { name: tag, data_type };
        self.engine.change_metadata(session, MetadataChange::AlterStable { database, name, change }).await
    }

    async fn work(&mut self, cx: &mut Context<'_>, now_ns: i64) -> Result<Report> {
        if self.is_watermark_ahead {
            if Box::pin(review::lower_watermark(cx, &mut self.worker.schedule)).await? {
                tracing::warn!(
                    stream = self.stream.name,
                    "the watermark was ahead of the clock, recomputing the results"
                );
                self.recompute_results();
            }
            self.is_watermark_ahead = false;
            return Ok(Report::default());
        }
        if self.is_review_due {
            Box::pin(review::future_rows(cx, &mut self.worker.schedule)).await?;
            self.is_review_due = false;
            return Ok(Report::default());
        }
        Box::pin(expiry::prepare(cx)).await?;
        let is_recomputation = self.causes.has_table_change || self.backfill.is_some();
        Box::pin(unrecorded::search(cx, is_recomputation || self.is_search_due)).await?;
        self.is_search_due = false;
        Box::pin(expiry::check_drops(cx)).await?;
        if self.has_orphans {
            self.worker.children.empty_orphans(cx).await?;
            self.has_orphans = false;
            return Ok(Report::default());
        }
        if self.has_reopened {
            self.queue.extend(Box::pin(reopened::find(cx, &self.worker.schedule)).await?);
            self.has_reopened = false;
            return Ok(Report::default());
        }
        if self.queue.is_empty() {
            if self.current_steps.is_due()
                && !self.gap_steps.is_due()
                && !self.worker.schedule.has_due(cx.plan())
            {
                Box::pin(self.current_steps.check(cx, now_ns)).await?;
            }
            if self.gap_steps.is_due() {
                Box::pin(self.gap_steps.check(cx)).await?;
            }
            if self.worker.schedule.unlinked.earliest().is_some() {
                Box::pin(self.worker.neighbours.link(cx, &mut self.worker.schedule, now_ns)).await?;
            }
            self.queue.extend(self.worker.schedule.take_due(cx.plan(), now_ns));
            if boundaries::has_boundaries(cx.plan()) {
                self.due = self.queue.iter().cloned().collect();
                cx.due = Arc::clone(&self.due);
            }
        }
        let is_backfill_due = self.queue.is_empty() || self.steps_since_backfill >= STEPS_BETWEEN_BACKFILL;
        let Some(pass) = self.backfill.as_mut().filter(|_| is_backfill_due) else {
            self.steps_since_backfill = self.steps_since_backfill.saturating_add(1);
            return Box::pin(self.worker.advance(cx, &mut self.queue)).await;
        };
        (self.steps_since_backfill, cx.is_pass) = (0, true);
        cx.is_blind = pass.position().since.is_none();
        if self.has_gaps {
            cx.settled_until = i64::MIN;
        }
        let report = Box::pin(pass.step(cx, &mut self.worker)).await?;
        if self.backfill.take_if(|pass| pass.is_finished()).is_some() {
            self.end_pass(cx);
        }
        Ok(report)
    }
}
