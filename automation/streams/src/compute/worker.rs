//! Works through a queue of pieces: divides those that are too large, and turns the others into jobs.

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Code, Result};
use query::stream::{Partitioning, StreamPlan, WindowKind};

use super::children::Children;
use super::closing::last_passed;
use super::context::{Budget, Context, NAMES_MAX};
use super::extent::{source_extent, target_extent};
use super::job::{Job, Report};
use super::neighbours::Neighbours;
use super::open::Open;
use super::part::Part;
use super::piece::{Piece, Size};
use super::ranges::{hull, range};
use super::schedule::Schedule;
use super::scope::OpenWindows;
use super::search::Search;
use super::spans::Span;
use super::{boundaries, count, spans};

/// A piece of unknown size is divided if it has more source rows.
const SOURCE_ROWS_MAX: usize = 2_000_000;
/// The same for target rows, and for the source rows of a projection.
const RESULT_ROWS_MAX: usize = 100_000;
const PARTS_AFTER_OVERFLOW: usize = 4;
const PARTS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Worker {
    pub schedule: Schedule,
    pub children: Children,
    pub search: Search,
    pub neighbours: Neighbours,
}

impl Worker {
    /// Runs or divides the first piece. After an error the queue still has all unfinished work.
    pub async fn advance(&mut self, cx: &mut Context<'_>, queue: &mut VecDeque<Piece>) -> Result<Report> {
        let mut report = Report::default();
        let Some(piece) = queue.front_mut() else { return Ok(report) };
        self.find_children(cx, piece).await?;
        let parts = self.divide(cx, piece).await?;
        if !parts.is_empty() {
            queue.pop_front();
            parts.into_iter().rev().for_each(|part| queue.push_front(part));
            return Ok(report);
        }
        let outcome = self.run(cx, piece, &mut report).await;
        cx.read_all();
        self.note_report(cx.plan(), &report);
        match outcome {
            Ok(last_key) => remove_finished(queue, last_key),
            Err(error) if error.code() == Code::OutOfMemory && piece.size != Size::Indivisible => {
                piece.size = Size::Large;
            }
            Err(error) => return Err(error),
        }
        Ok(report)
    }

    /// If partitions are tables, makes the piece list its tables, and looks up their children.
    async fn find_children(&mut self, cx: &mut Context<'_>, piece: &mut Piece) -> Result<()> {
        match &piece.tables {
            Some(tables) => self.children.load(cx, tables).await?,
            None if cx.plan().partitioning() == Partitioning::PerTable => {
                self.children.load_all(cx).await?;
                let tables = self.children.tables().map(|table| (Arc::clone(table), piece.range));
                *piece = Piece::of_tables(tables.collect(), piece.windows, piece.size);
            }
            None => {}
        }
        Ok(())
    }

    /// Returns the parts of the piece, or nothing if it should run as it is.
    async fn divide(&self, cx: &Context<'_>, piece: &mut Piece) -> Result<Vec<Piece>> {
        let table_count = piece.tables.as_ref().map_or(0, Vec::len);
        if table_count > NAMES_MAX && !self.children.is_most(table_count) {
            return Ok(piece.split(table_count.div_ceil(NAMES_MAX), piece.range));
        }
        let (parts_min, undivided) = match piece.size {
            Size::Small | Size::Indivisible => return Ok(Vec::new()),
            Size::Unknown => (0, Size::Small),
            Size::Large => (PARTS_AFTER_OVERFLOW, Size::Indivisible),
        };
        let (plan, parts) = (cx.plan(), Part::list(piece, &self.children));
        let Some(cover) = plan.cover_starts(piece.range).filter(|_| !parts.is_empty()) else {
            piece.size = undivided;
            return Ok(Vec::new());
        };
        let tables = self.children.restrict(parts.iter().filter_map(Part::table_name));
        let children = self.children.restrict(
            parts.iter().filter_map(Part::table_name).flat_map(|table| self.children.family(table)),
        );
        let source = source_extent(cx, tables.as_deref(), cover.source).await?;
        let target = target_extent(cx, children.as_deref(), cover.keys).await?;
        let source_rows_max =
            if plan.window() == WindowKind::Rows { RESULT_ROWS_MAX } else { SOURCE_ROWS_MAX };
        // Twice as many as necessary, so that uneven parts need not be divided again.
        let count = (2 * (source.rows / source_rows_max).max(target.rows / RESULT_ROWS_MAX)).max(parts_min);
        let occupied = hull([plan.starts(source.time), target.time]).intersect(cover.keys);
        let parts = if count > 0 { piece.split(count.min(PARTS_MAX), occupied) } else { Vec::new() };
        piece.size = undivided;
        Ok(parts)
    }

    /// Returns the key up to which the run has recomputed all its partitions.
    async fn run(&mut self, cx: &mut Context<'_>, piece: &Piece, report: &mut Report) -> Result<i64> {
        let mut open = Open::new(cx.plan(), &self.schedule, piece.windows);
        let treatment = open.treatment;
        // The results of such a table are not computed, so each of its changes counts as one.
        let changes = piece.tables.iter().flatten();
        cx.skipped_results += changes.filter(|(table, _)| self.children.is_unstorable(table)).count();
        // One KEEP can hide both the rows and their results.
        let is_past_keep = cx.is_change() && piece.range.first < cx.expiry.kept_from();
        if piece.range.first < cx.storable(None).first && (is_past_keep || cx.expiry.hides_rows()) {
            cx.await_keep();
        }
        cx.note_hidden_results(piece.range.first);
        let mut last_key = None::<i64>;
        for Span { parts, bounds } in
            Box::pin(spans::of(cx, &self.children, Part::list(piece, &self.children))).await?
        {
            // No later row can join the last window before a final range or a cut.
            let is_bounded = cx.plan().window().is_variable() && bounds.time.last_inclusive < i64::MAX;
            open.treatment = if is_bounded { OpenWindows::Write } else { treatment };
            let end = piece.range.last_inclusive;
            let last_row = if end >= bounds.time.last_inclusive { i64::MAX } else { end };
            cx.read_within(bounds);
            let jobs = if cx.plan().window().is_variable() {
                variable_jobs(cx, &self.children, &mut self.search, piece, parts, &open, last_row).await?
            } else {
                fixed_jobs(cx, &mut self.neighbours, parts, &open).await?
            };
            for job in jobs {
                last_key = Some(job.last_common_key().min(last_key.unwrap_or(i64::MAX)));
                job.run(cx, &self.children, &self.schedule.history, &open, Budget::of(piece), report).await?;
            }
        }
        Ok(last_key.unwrap_or(i64::MIN))
    }

    fn note_report(&mut self, plan: &StreamPlan, report: &Report) {
        if let Some(key) = report.first_key {
            self.schedule.extend_to(key);
        }
        for (table, key) in &report.early_keys {
            self.schedule.history.note(table, *key);
        }
        if matches!(plan.window(), WindowKind::Session { .. }) {
            for (table, end) in &report.open_windows {
                self.schedule.closing.wake_at(plan, table.as_ref(), *end);
            }
        }
    }
}

async fn fixed_jobs(
    cx: &Context<'_>,
    neighbours: &mut Neighbours,
    mut parts: Vec<Part>,
    open: &Open<'_>,
) -> Result<Vec<Job>> {
    if open.treatment != OpenWindows::Write {
        let keys = range(i64::MIN, last_passed(cx.plan(), open.watermark_max));
        parts.iter_mut().for_each(|part| part.dirty.clip(keys));
    }
    Job::fixed(cx, neighbours, parts, open.max_time).await
}

/// COUNT windows are read up to `last_row`.
async fn variable_jobs(
    cx: &mut Context<'_>,
    children: &Children,
    search: &mut Search,
    piece: &Piece,
    parts: Vec<Part>,
    open: &Open<'_>,
    last_row: i64,
) -> Result<Vec<Job>> {
    let WindowKind::Count { size, slide } = cx.plan().window() else {
        return boundaries::jobs(cx, children, piece, parts, search, open).await;
    };
    let overlap = usize::try_from(size.div_ceil(slide.max(1))).unwrap_or(usize::MAX);
    let starts = count::starts(cx, children, piece, parts, search, overlap).await?;
    Ok(count::jobs(starts, last_row, search, open.watermark_max))
}

/// Removes the first piece, and the following parts that a long window has already covered up to `last_key`. The last
/// part of a sequence stays, because its changes can have moved the next window.
fn remove_finished(queue: &mut VecDeque<Piece>, last_key: i64) {
    while let Some(finished) = queue.pop_front()
        && let (Some(next), Some(after)) = (queue.front(), queue.get(1))
        && next.range.last_inclusive <= last_key
        && finished.is_continued_by(next)
        && next.is_continued_by(after)
    {}
}
