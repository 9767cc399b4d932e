//! Finds the SESSION, STATE and EVENT windows that a change can have affected.
//!
//! A gap, a change of state or an END row outside the changed range is a boundary both before and after the change. The
//! probe widens its range until each partition has such a boundary on both sides.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use model::Result;
use proto::write::TableName;
use query::source::TimeRange;
use query::stream::{Partitioning, Segment, StreamPlan, WindowKind};

use super::children::{Children, child_of};
use super::context::{Budget, Context};
use super::job::{Job, Source};
use super::open::Open;
use super::part::Part;
use super::piece::Piece;
use super::ranges::{RangeSet, hull, range};
use super::scope::Scope;
use super::search::Search;

/// What the probe found in one partition.
#[derive(Default)]
struct Probed {
    /// Set unless partitions are tables, or the child cannot be stored.
    child: Option<Arc<TableName>>,
    segments: Vec<Segment>,
    /// The first time in which a table of the partition waits.
    held_from: Option<i64>,
}

/// Returns a job for each round of probing that settled some partitions.
pub(super) async fn jobs(
    cx: &mut Context<'_>,
    children: &Children,
    piece: &Piece,
    mut pending: Vec<Part>,
    search: &mut Search,
    open: &Open<'_>,
) -> Result<Vec<Job>> {
    let plan = cx.plan();
    let (mut jobs, mut needed_ticks, mut rounds) = (Vec::new(), Vec::new(), [0, 0]);
    while !pending.is_empty() {
        let dirty = hull(pending.iter().map(|part| part.dirty.hull()));
        let probed = widen(plan, dirty, rounds.map(|round| search.distance(round)), open.max_time);
        let found = probe(cx, children, piece, &pending, probed, open).await?;
        let mut round =
            Round { plan, probed, watermark: open.watermark_max, is_short: [false; 2], needed_ticks };
        let mut job = Job::new(Source::Range(probed));
        pending.retain(|part| round.assign(part, &found, &mut job).is_none());
        jobs.extend((!job.is_empty()).then_some(job));
        for (count, is_short) in rounds.iter_mut().zip(round.is_short) {
            *count += usize::from(is_short);
        }
        needed_ticks = round.needed_ticks;
    }
    search.learn(needed_ticks);
    Ok(jobs)
}

/// `dirty` with the given distances before and after it.
fn widen(
    plan: &StreamPlan,
    dirty: TimeRange,
    distances: [Option<i64>; 2],
    max_time: Option<i64>,
) -> TimeRange {
    let margin = plan.window().gap_ticks().saturating_mul(2);
    let [before, after] = distances.map(|distance| distance.map(|ticks| ticks.saturating_add(margin)));
    let last = after.map(|ticks| dirty.last_inclusive.saturating_add(ticks));
    range(
        before.map_or(i64::MIN, |ticks| dirty.first.saturating_sub(ticks)),
        last.filter(|last| Some(*last) < max_time).unwrap_or(i64::MAX),
    )
}

/// The segments of each partition: by source table if partitions are tables, and else by child.
async fn probe(
    cx: &mut Context<'_>,
    children: &Children,
    piece: &Piece,
    parts: &[Part],
    time: TimeRange,
    open: &Open<'_>,
) -> Result<HashMap<String, Probed>> {
    let (plan, mut budget) = (cx.plan(), Budget::of(piece));
    let tables = parts.iter().filter_map(Part::table_name);
    let mut found: HashMap<_, _> = tables.map(|table| (table.to_owned(), Probed::default())).collect();
    let tables = children.restrict(parts.iter().filter_map(Part::table_name));
    let mut result = cx.read(plan.probe(tables.as_deref(), time)).await?;
    while let Some(batch) = result.query.next().await.transpose()? {
        for rows in plan.partitions(&batch)? {
            let partition = match plan.source_table(&batch, rows.start)? {
                Some(table) => found.get_mut(&table),
                None => Some(match found.entry(plan.child_name(&batch, rows.start)?) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => {
                        let child = child_of(cx, &batch, rows.start)?;
                        // Its results are not computed, so each probe counts as one.
                        cx.skipped_results += usize::from(child.is_none());
                        new.insert(Probed { child, ..Probed::default() })
                    }
                }),
            };
            let Some(partition) = partition else { continue };
            partition.held_from = open.held(plan, &batch, rows.start)?.map(|held| held.hull().first);
            for row in rows {
                let segment = plan.segment(&batch, row)?;
                budget.charge(segment.time.first, 0)?;
                partition.segments.push(segment);
            }
        }
    }
    for partition in found.values_mut() {
        partition.segments.sort_by_key(|segment| segment.time.first);
    }
    Ok(found)
}

/// Evaluates one probe.
struct Round<'a> {
    plan: &'a StreamPlan,
    probed: TimeRange,
    /// No table has passed it.
    watermark: i64,
    /// Whether some partition lacks a boundary before its changes, and after them.
    is_short: [bool; 2],
    /// For each settled partition, how far before its changes the boundary was.
    needed_ticks: Vec<i64>,
}

impl Round<'_> {
    /// Adds the part to `job`, or returns `None` if a boundary is missing.
    fn assign(&mut self, part: &Part, found: &HashMap<String, Probed>, job: &mut Job) -> Option<()> {
        if let Some(table) = part.table_name() {
            job.add(part, self.scope(part, found.get(table))?);
        } else if self.plan.partitioning() == Partitioning::Single {
            let only = found.values().next();
            let scope = self.scope(part, only)?;
            if let Some(child) = only.and_then(|partition| partition.child.clone()) {
                job.add_child(child, scope.clone());
            }
            job.add(part, scope);
        } else {
            // A partition that the probe did not find may have lost its rows, and still have results.
            let unseen = self.scope(part, None);
            let seen = found.values().filter_map(|partition| Some((partition.child.as_ref()?, partition)));
            let seen = Vec::from_iter(
                seen.map(|(child, partition)| Some((child, self.scope(part, Some(partition))?))),
            );
            let seen = seen.into_iter().collect::<Option<Vec<_>>>()?;
            job.add(part, unseen?);
            for (child, scope) in seen {
                job.add_child(Arc::clone(child), scope);
            }
        }
        Some(())
    }

    fn scope(&mut self, part: &Part, partition: Option<&Probed>) -> Option<Scope> {
        let segments = partition.map(|partition| partition.segments.as_slice()).unwrap_or_default();
        let dirty = part.dirty.hull();
        let reach = self.plan.reach(dirty, self.probed, segments);
        let [before, after] = &mut self.is_short;
        *before |= reach.first.is_none();
        *after |= reach.last_inclusive.is_none();
        let keys = range(reach.first?, reach.last_inclusive?);
        if let Some(evidence) = self.boundary_evidence(keys.first, segments) {
            self.needed_ticks.push(dirty.first.saturating_sub(evidence));
        }
        Some(part.scope(RangeSet::of(keys), self.open_from(segments, partition.and_then(|of| of.held_from))))
    }

    /// The earliest row that a probe must read to find the boundary at `first_key`.
    fn boundary_evidence(&self, first_key: i64, segments: &[Segment]) -> Option<i64> {
        let (earlier, later) =
            segments.split_at(segments.partition_point(|at| at.time.last_inclusive < first_key));
        let previous = earlier.last().filter(|_| !matches!(self.plan.window(), WindowKind::Session { .. }));
        previous.map(|at| at.time.last_inclusive).or(later.first().map(|at| at.time.first))
    }

    /// See [`Scope::open_from`].
    fn open_from(&self, segments: &[Segment], held_from: Option<i64>) -> i64 {
        match self.plan.window() {
            WindowKind::Session { gap_ticks } => self.watermark.saturating_sub(gap_ticks),
            WindowKind::State => {
                let is_passed =
                    |start: &i64| *start <= self.watermark && held_from.is_none_or(|held| *start < held);
                segments.iter().map(|segment| segment.time.first).rfind(is_passed).unwrap_or(i64::MIN)
            }
            _ => self.watermark.saturating_add(1),
        }
    }
}
