//! The INTERVAL windows that have a table's first point after a final window.
//!
//! Their first step begins in that window. If it has ignored a change, moving the step would change the sum of all results.
//! So such a result stays, until its own rows change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use model::Result;
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan, WindowKind};

use super::context::Context;
use super::final_keys::{CURRENT_NS, FirstPoints, Run, past_keys};
use super::finality::keys_within;
use super::nearest::{Goal, Point, Side};
use super::neighbours::Neighbours;
use super::ranges::{RangeSet, hull, range};

/// A source table, or `None` for all. Partitions that are not tables have only that.
type Owner = Option<Arc<str>>;
/// The first and the last of some keys.
type Keys = (i64, i64);

/// The times of the old rows that were written or deleted, and whose windows are not in the target yet. The schedule cannot
/// tell them from their neighbours.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangedRows(HashMap<Owner, RangeSet>);

impl ChangedRows {
    pub fn note(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, time: TimeRange, now_ns: i64) {
        // The margin is for windows that stop being current before their job runs.
        if plan.window() == WindowKind::Interval
            && time.first < plan.precision().ticks_from_ns(now_ns.saturating_sub(CURRENT_NS / 2))
        {
            self.0.entry(owner(plan, table)).or_default().add(time, 0);
        }
    }

    fn meets(&self, table: Option<&Arc<str>>, time: TimeRange) -> bool {
        let sets = [self.0.get(&None), self.0.get(&table.cloned())];
        sets.into_iter().flatten().flat_map(RangeSet::ranges).any(|known| !known.intersect(time).is_empty())
    }
}

fn owner(plan: &StreamPlan, table: Option<&Arc<str>>) -> Owner {
    table.filter(|_| plan.partitioning() == Partitioning::PerTable).cloned()
}

/// Excludes the followers of the final windows that may have ignored a change. `points` are those of `tables` up to `limit`.
pub(super) async fn exclude(
    cx: &mut Context<'_>,
    runs: &mut [Run<'_>],
    tables: &[Arc<str>],
    points: &FirstPoints,
    limit: i64,
) -> Result<()> {
    // No result lies before the edge of a passing drop, so none has ignored a change.
    if !cx.expiry.has_lasting_loss() {
        return Ok(());
    }
    let plan = cx.plan();
    let goal = Goal { side: Side::After, series: plan.series().len(), limit, max_time: Some(i64::MAX) };
    for ((first, last), owners) in final_windows(cx, points) {
        let Some(time) = plan.cover_starts(range(first, last)).map(|cover| cover.source) else { continue };
        let is_known = cx.finals.ignored_until >= Some(last);
        let mut starts: Vec<(Arc<str>, TimeRange)> = Vec::new();
        for table in owners {
            if is_known || cx.is_blind || cx.changed.meets(table.as_ref(), time) {
                let names = table.map_or_else(|| tables.to_vec(), |table| vec![table]);
                starts.extend(names.into_iter().map(|name| (name, time)));
            }
        }
        let next = Neighbours::new(plan).find(cx, goal, &starts).await?;
        let held = unchanged_results(cx, runs, &next, time.last_inclusive);
        if held.is_empty() {
            continue;
        }
        // A lost record may also have changed the follower itself.
        let is_reported = cx.is_blind && !is_known;
        for run in runs.iter_mut() {
            for &key in held.get(&run.table.cloned()).into_iter().flatten() {
                run.final_keys.push(range(key, key));
                run.followers.insert(key, is_reported);
            }
        }
        cx.finals.ignored_until = cx.finals.ignored_until.max(Some(last));
        if !cx.expiry.summary().hidden.is_empty() {
            cx.note_hidden();
        }
    }
    Ok(())
}

/// The windows at the end of the missing rows, and those that keep the step from one.
fn final_windows(cx: &Context<'_>, points: &FirstPoints) -> BTreeMap<Keys, BTreeSet<Owner>> {
    let (plan, loss) = (cx.plan(), cx.expiry.summary());
    let mut times: Vec<(Owner, TimeRange)> = Vec::new();
    if plan.partitioning() != Partitioning::PerTable {
        times.push((None, hull([loss.hidden, loss.deleted])));
    }
    for point in points.values().flatten() {
        let ticks = [Some(point.lost_until), point.may_have_step.then_some(point.ticks)];
        let table = owner(plan, Some(&point.table));
        times.extend(ticks.into_iter().flatten().map(|ticks| (table.clone(), range(ticks, ticks))));
    }
    let mut windows: BTreeMap<Keys, BTreeSet<Owner>> = BTreeMap::new();
    for (table, time) in times {
        let keys = plan.starts(time);
        if !keys.is_empty() {
            windows.entry((keys.first, keys.last_inclusive)).or_default().insert(table);
        }
    }
    windows
}

/// The keys of the live, past results that have one of the `next` points, and that no change after `final_until` affects.
fn unchanged_results(
    cx: &Context<'_>,
    runs: &[Run<'_>],
    next: &[Point],
    final_until: i64,
) -> HashMap<Owner, BTreeSet<i64>> {
    let (plan, past) = (cx.plan(), past_keys(cx));
    let mut windows: HashMap<Owner, BTreeSet<Keys>> = HashMap::new();
    for point in next {
        let keys = plan.starts(range(point.ticks, point.ticks)).intersect(past);
        windows.entry(owner(plan, Some(&point.table))).or_default().insert((keys.first, keys.last_inclusive));
    }
    let mut held: HashMap<Owner, BTreeSet<i64>> = HashMap::new();
    for run in runs {
        for &(first, last) in windows.get(&run.table.cloned()).into_iter().flatten() {
            for &key in keys_within(&run.stored, range(first, last)) {
                let cover = plan.cover_starts(range(key, key)).filter(|_| !plan.interpolates());
                let end = cover.map_or(i64::MAX, |cover| cover.source.last_inclusive);
                let own = range(key.min(final_until.saturating_add(1)), end);
                if !run.is_final(key) && !cx.changed.meets(run.table, own) {
                    held.entry(run.table.cloned()).or_default().insert(key);
                }
            }
        }
    }
    held
}
