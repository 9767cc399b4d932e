//! Turns the changes of a stream's source into rows of its target.
//!
//! A stream keeps no aggregate state. It reruns its query over the windows that changed, compares the result with the
//! target, and writes or deletes the difference. Repeating work is therefore harmless. So is reading rows whose change has
//! not been noted yet, because that change causes another run.
//!
//! `changes`, `keep` and `step` have the methods of [`Computation`].
//!
//! 1. `schedule` applies the trigger and `lateness` to the `dirty` ranges, and groups those that are due as `piece`s.
//!    `closing` holds a window `open` until its tables have passed it, and `lookup` reads their newest rows.
//!    `backfill` makes pieces of the stored history. `future` rows move no watermark, which `review` corrects from storage.
//!    `neighbours` adds the windows of the `nearest` rows, if results depend on rows outside their window.
//! 2. `worker` divides large pieces, leaves out their final `spans`, and widens each `part` of a piece to whole windows with
//!    `boundaries` or `count`.
//! 3. `job` runs the query, keeps the rows in its `scope`, and passes their `diff` with the target to `write`. It leaves
//!    out windows of the `history`. `orphans` removes the results of dropped tables, and `retagged` the children
//!    that a changed tag has emptied.
//! 4. `horizons` says which results are final. `finality` decides when `advance` moves them past the `expired_rows`, up to
//!    the `unfinished` windows. `raise` finds the readings for the new ones.
//! 5. `loss` covers the rows that were lost all the same, up to one `bound` for each final range. `retention` asks the vgroups
//!    for those rows, and `expiry` remembers the answers.
//!
//! `ranges`, `dirty`, `piece`, `closing`, `lateness`, `future`, `history`, `schedule`, `search`, `nearest`, `scope`, `gather`,
//! `diff`, `horizons`, `expiry` and `clock_guard` do no I/O.

mod advance;
mod backfill;
mod bound;
mod boundaries;
mod changes;
mod children;
mod clock_guard;
mod closing;
mod context;
mod count;
mod definition;
mod diff;
mod dirty;
mod expired_rows;
mod expiry;
mod extent;
mod finality;
mod future;
mod gather;
mod history;
mod horizons;
mod job;
mod keep;
mod lateness;
mod lookup;
mod loss;
mod nearest;
mod neighbours;
mod open;
mod orphans;
mod part;
mod piece;
mod raise;
mod ranges;
mod retagged;
mod retention;
mod review;
mod schedule;
mod scope;
mod search;
mod spans;
mod step;
mod unfinished;
mod worker;
mod write;

use std::collections::VecDeque;
use std::sync::Arc;

use backfill::Pass;
use children::Children;
use clock_guard::ClockGuard;
use definition::Definition;
use engine::Engine;
use expiry::Expiry;
use finality::Finality;
use futures::future::BoxFuture;
use horizons::Horizons;
use model::stream::{FinalWindows, Ignored, Stream, StreamProgress};
use model::{Error, Result, TableUid, Zone};
use neighbours::Neighbours;
use piece::Piece;
use query::ast::CreateStream;
use query::parser::parse_create_stream;
use schedule::Schedule;
use search::Search;
use vnode::Fence;
use worker::Worker;

use crate::horizon_store;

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
    /// Whether a result was not stored since the target's schema last changed.
    has_skipped: bool,
    /// See [`StreamProgress::mixture`].
    mixture: Option<i64>,
    /// Whether a future row or a wrong clock may have moved the watermark.
    is_watermark_ahead: bool,
    is_review_due: bool,
    clock_guard: ClockGuard,
    expiry: Expiry,
    finals: FinalWindows,
    horizons: Horizons,
    finality: Finality,
    /// The latest stored horizon.
    final_until: Option<i64>,
    /// Horizons that could not be stored wait until this time.
    save_due_ns: i64,
    /// See [`horizon_store::uid`].
    store: Option<TableUid>,
    /// See [`context::Context::has_table_change`].
    has_table_change: bool,
    /// See [`context::Context::settled_until`].
    settled_until: i64,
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
            let source = Arc::clone(engine.cache().catalog().database(&stream.source_database)?);
            let (expiry, pass) = (Expiry::new(Arc::new(stream.clone()), &source), &stream.progress.backfill);
            let finality = Finality::new(&expiry, cx.now_ns);
            let has_begun = pass.as_ref().is_some_and(|pass| pass.next_time.is_some());
            let stored = Box::pin(horizon_store::load(engine, stream.target_uid)).await?;
            let children = Children::remembering(&stored.tables);
            let horizons = Horizons::from_stored(plan, stored);
            Ok(Self {
                engine: Arc::clone(engine),
                stream: stream.clone(),
                create,
                zone,
                fence,
                definition,
                needs_reload: false,
                is_source_dropped: false,
                worker: Worker { schedule, children, search, neighbours },
                queue: VecDeque::new(),
                has_orphans: false,
                has_skipped: false,
                mixture: stream.progress.mixture,
                is_watermark_ahead: false,
                is_review_due: false,
                clock_guard: ClockGuard::default(),
                expiry,
                finals: stream.progress.finals.clone(),
                horizons,
                finality,
                final_until: stream.progress.final_until,
                save_due_ns: 0,
                store: horizon_store::uid(&engine.metadata()),
                has_table_change: false,
                settled_until: stream.progress.max_time.unwrap_or(i64::MAX),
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

    /// Notes that the source has been read to its end.
    pub(crate) fn note_caught_up(&mut self, now_ns: i64) {
        self.is_review_due = self.review_due_ns().is_some_and(|due_ns| due_ns <= now_ns);
        self.finality.note_caught_up();
        self.worker.schedule.closing.advance_clock(&self.definition.plan, now_ns);
    }

    fn review_due_ns(&self) -> Option<i64> {
        self.worker.schedule.future.review_due_ns(self.definition.plan.precision())
    }

    /// Schedules a pass over the times that the target may have results for.
    fn recompute_results(&mut self) {
        if let Some(since) = self.worker.schedule.min_time() {
            self.start_pass(Some(since));
        }
    }

    /// Starts to recompute the target from all stored rows, because records were lost.
    pub(crate) fn recompute(&mut self) {
        self.needs_reload = true;
        self.finality.is_check_due = true;
        self.worker.schedule.include_history();
        self.start_pass(None);
    }

    fn start_pass(&mut self, since: Option<i64>) {
        self.ignored_before_pass = self.worker.schedule.ignored;
        self.backfill = Some(Pass::after(self.backfill.take(), since));
    }

    /// When [`Self::step`] has work without further changes. It is 0 if there is work now.
    pub(crate) fn next_due_ns(&self) -> Option<i64> {
        if self.backfill.is_some() || !self.is_settled() {
            Some(0)
        } else {
            [self.worker.schedule.due_ns(), self.review_due_ns(), self.finality.due_ns()]
                .into_iter()
                .flatten()
                .min()
        }
    }

    /// Whether every noted change is in the target, or is found again by [`Self::open`] after [`Self::save`].
    pub(crate) fn is_settled(&self) -> bool {
        self.queue.is_empty()
            && !self.has_orphans
            && !self.is_watermark_ahead
            && !self.is_review_due
            && !self.finality.is_check_due
            && !(self.finality.is_ready() && self.backfill.is_none())
            && !self.is_source_dropped
            && !self.worker.schedule.has_due()
    }

    /// Fills in everything but the offsets, the untreated records and the last error.
    pub(crate) fn save(&self, progress: &mut StreamProgress) {
        let has_newer_fields = self.engine.metadata().level().has(model::Feature::NewerFields);
        self.worker.schedule.save(progress, has_newer_fields);
        progress.finals.clone_from(&self.finals);
        progress.mixture = self.mixture.filter(|_| has_newer_fields);
        progress.goes_on = progress.last_error.is_some();
        (progress.hold, progress.final_until) = (self.finality.hold(), self.final_until);
        progress.backfill = self.backfill.as_ref().map(|pass| pass.position().clone());
    }
}
