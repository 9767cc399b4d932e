//! Moves the horizons past the rows that expiry is due to delete. The stream must have caught up.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use model::Result;
use model::horizon::WAIT_MAX_NS;
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan, WindowKind};

use super::context::Context;
use super::expired_rows::{self, Expired};
use super::horizons::{Owner, owner_of};
use super::nearest::{Goal, Side};
use super::piece::{Piece, Size, Windows};
use super::raise::Raise;
use super::ranges::{before, hull, range};
use super::worker::Worker;
use super::{loss, unfinished};
use crate::source_keep::cut_off;

/// The expired rows of the tables that share a final range.
#[derive(Clone, Copy, Debug)]
struct Due {
    rows: TimeRange,
    /// Writes before this time are refused.
    edge: i64,
    /// The start of the oldest window that stays live.
    horizon: i64,
    /// The start of a window that is cut in two at the horizon.
    cut_from: Option<i64>,
}

/// Returns the time that expiry may use instead of `now_ns`. `None` if the stream has to write some open windows first.
pub(super) async fn advance(cx: &mut Context<'_>, worker: &mut Worker, now_ns: i64) -> Result<Option<i64>> {
    let plan = cx.plan();
    let mut tables = expired_rows::at(cx, now_ns).await?;
    tables.retain(|of| of.rows.first < cut_off(&cx.expiry.database.options, of.keep_minutes, now_ns));
    let mut owners: HashMap<Owner, Due> = HashMap::new();
    for Expired { table, rows, edge, .. } in &tables {
        let new = Due { rows: *rows, edge: *edge, horizon: i64::MIN, cut_from: None };
        let due = owners.entry(owner_of(plan, table)).or_insert(new);
        (due.rows, due.edge) = (hull([due.rows, *rows]), due.edge.max(*edge));
        due.horizon = plan.first_open(due.edge);
    }
    let Some(latest) = owners.values().map(|due| due.horizon).max() else { return Ok(Some(now_ns)) };
    if worker.schedule.close_before(plan, latest) {
        return Ok(None);
    }
    if plan.window().is_variable() {
        find_boundaries(cx, &mut owners).await?;
        cut(cx, worker, &owners).await?;
    }
    // Stopping after the newest expired row keeps a wrong clock from making the future final.
    let keys = |due: &Due| {
        let rows = range(due.rows.first, due.rows.last_inclusive.saturating_add(plan.window().gap_ticks()));
        plan.starts(rows).intersect(before(due.horizon))
    };
    let raise =
        Raise::prepare(cx, owners.iter().map(|(owner, due)| (owner.clone(), keys(due))).collect()).await?;
    let until_ns = needed_until_ns(cx, worker, &tables, &owners).await?;
    if loss::check_all(cx, &worker.children, HashMap::new()).await? {
        return Err(cx.repeat());
    }
    raise.apply(cx);
    for (owner, due) in owners.iter().filter(|(_, due)| due.cut_from.is_some()) {
        worker.schedule.add_stored(plan, owner.as_ref(), range(due.horizon, due.horizon), now_ns);
        // Its first part has no end, and the second may have no start.
        if plan.window() == WindowKind::Event {
            cx.note_final(owner.as_deref(), due.horizon);
        }
    }
    Ok(Some(until_ns.min(now_ns)))
}

/// The time at which KEEP reached the oldest expired row that a live window needs.
async fn needed_until_ns(
    cx: &Context<'_>,
    worker: &mut Worker,
    tables: &[Expired],
    owners: &HashMap<Owner, Due>,
) -> Result<i64> {
    let plan = cx.plan();
    let mut needed: HashMap<Arc<str>, i64> = HashMap::new();
    for Expired { table, .. } in tables {
        let horizon = owners.get(&owner_of(plan, table)).map_or(i64::MIN, |due| due.horizon);
        needed
            .insert(Arc::clone(table), plan.first_row_from(horizon.max(cx.horizons.live(Some(table)).first)));
    }
    // TWA and ELAPSED read the point before their window.
    let limit = tables.iter().map(|of| overdue_before(plan, of.edge)).min().unwrap_or(i64::MAX);
    let goal = Goal { side: Side::Before, series: plan.interpolated_series().len(), limit, max_time: None };
    let starts =
        Vec::from_iter(needed.iter().map(|(table, first)| (Arc::clone(table), range(*first, *first))));
    for point in worker.neighbours.find(cx, goal, &starts).await? {
        needed.entry(point.table).and_modify(|first| *first = point.ticks.min(*first));
    }
    let until_ns = |of: &Expired| {
        let first =
            needed.get(&of.table).filter(|first| **first <= of.rows.last_inclusive)?.max(&of.rows.first);
        let keep_ns = i64::try_from(of.keep_minutes).unwrap_or(i64::MAX).saturating_mul(60_000_000_000);
        Some(first.saturating_mul(plan.precision().ns_per_tick()).saturating_add(keep_ns))
    };
    Ok(tables.iter().filter_map(until_ns).min().unwrap_or(i64::MAX))
}

/// Deletion does not wait for earlier rows.
fn overdue_before(plan: &StreamPlan, edge: i64) -> i64 {
    edge.saturating_sub(plan.precision().ticks_from_ns(WAIT_MAX_NS))
}

/// Lowers each horizon to the start of the variable window that can still get a row, unless that has to be cut.
async fn find_boundaries(cx: &mut Context<'_>, owners: &mut HashMap<Owner, Due>) -> Result<()> {
    let plan = cx.plan();
    let is_shared = plan.partitioning() == Partitioning::Other;
    if is_shared && matches!(plan.window(), WindowKind::Count { .. }) {
        // A query can count all its partitions only from the same time.
        let live = cx.horizons.live(None).first;
        owners.values_mut().for_each(|due| due.cut_from = (live <= due.rows.last_inclusive).then_some(live));
        return Ok(());
    }
    let mut by_edge: BTreeMap<i64, Vec<Arc<str>>> = BTreeMap::new();
    owners.iter().for_each(|(owner, due)| by_edge.entry(due.edge).or_default().extend(owner.clone()));
    let mut windows = HashMap::new();
    for (edge, tables) in by_edge {
        cx.read_within(cx.horizons.bounds(plan, Some(tables.as_slice()).filter(|tables| !tables.is_empty())));
        windows.extend(
            unfinished::find(cx, &Vec::from_iter(tables.iter().map(ToString::to_string)), edge).await?,
        );
    }
    cx.read_all();
    for (owner, due) in owners {
        let own = windows.get_key_value(owner.as_deref().unwrap_or_default());
        let (live, mut boundaries) = (cx.horizons.live(owner.as_deref()), Vec::new());
        for (name, window) in if is_shared { Vec::from_iter(&windows) } else { Vec::from_iter(own) } {
            let live = cx.horizons.live_in(name, live).first;
            let start = window.boundary.max(live);
            if window.first_row.max(live) < overdue_before(plan, due.edge) && start <= due.rows.last_inclusive
            {
                due.cut_from = Some(due.cut_from.map_or(start, |first| first.min(start)));
            } else {
                due.horizon = due.horizon.min(start);
                boundaries.extend(is_shared.then(|| (name.clone(), start)));
            }
        }
        let end = due.rows.last_inclusive.saturating_add(plan.window().gap_ticks()).saturating_add(1);
        for (child, start) in boundaries.into_iter().filter(|_| due.horizon > due.rows.first) {
            cx.horizons.raise_partition(child, start.min(end));
        }
    }
    Ok(())
}

/// Writes the first parts of the windows that are cut.
async fn cut(cx: &mut Context<'_>, worker: &mut Worker, owners: &HashMap<Owner, Due>) -> Result<()> {
    let mut by_horizon: BTreeMap<i64, Vec<(Owner, TimeRange)>> = BTreeMap::new();
    for (owner, due) in owners.iter().filter(|_| worker.schedule.min_time().is_some()) {
        let rows =
            due.cut_from.map(|first| (owner.clone(), range(first.max(due.rows.first), due.horizon - 1)));
        by_horizon.entry(due.horizon).or_default().extend(rows);
    }
    for (horizon, parts) in by_horizon {
        let pieces = Piece::group(parts, i64::MAX, Windows::All).into_iter();
        let mut queue = VecDeque::from_iter(pieces.map(|piece| Piece { size: Size::Unknown, ..piece }));
        cx.cut_at = Some(horizon);
        while !queue.is_empty() {
            Box::pin(worker.advance(cx, &mut queue)).await?;
        }
    }
    cx.cut_at = None;
    Ok(())
}
