//! Windows that have a table's first point after its missing rows, where the table has no result of its own to keep.
//!
//! The step to that point cannot be computed again. So it stays in a child of unknown origin, and its lack is reported.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use model::Result;
use model::invariant::Invariant as _;
use query::source::TimeRange;
use query::stream::{Partitioning, WindowKind};

use super::children::NAMES_MAX;
use super::context::{Context, names_of};
use super::diff::ticks_of;
use super::expiry;
use super::final_keys::{Run, all_tables, first_points, first_results, past_keys};
use super::finality::keys_within;
use super::ranges::{hull, range};
use super::schedule::gap_ticks;

/// A result within this many windows before a current one shows that its partition has not been silent.
const RECENT_WINDOWS: i64 = 4;

/// The ascending keys within `live` that the `untraced` children keep, because they may have any table's first step.
pub(super) async fn kept_keys(
    cx: &mut Context<'_>,
    untraced: &[String],
    live: TimeRange,
) -> Result<Vec<i64>> {
    let (plan, past) = (cx.plan(), past_keys(cx));
    let stored = keys_by_child(cx, untraced, live.intersect(past)).await?;
    let Some(last) = stored.values().flatten().copied().max() else { return Ok(Vec::new()) };
    let is_interval = plan.window() == WindowKind::Interval;
    let cover = plan.cover_starts(range(last, last)).filter(|_| is_interval);
    let limit = cover.map_or(past.last_inclusive, |cover| cover.source.last_inclusive);
    let tables = all_tables(cx).await?;
    let points = first_points(cx, &tables, limit).await?.into_values().flatten();
    let points = BTreeSet::from_iter(points.filter(|point| point.may_have_step).map(|point| point.ticks));
    let mut kept: BTreeSet<i64> = BTreeSet::new();
    for point in points {
        let starts = plan.starts(range(point, point));
        for keys in stored.values() {
            if is_interval {
                kept.extend(keys_within(keys, starts));
            } else {
                kept.extend(keys_within(keys, range(i64::MIN, point)).last());
            }
        }
    }
    Ok(Vec::from_iter(kept))
}

/// Excludes the new results whose keys an `untraced` child has kept. They may be the same windows.
pub(super) async fn exclude_kept(
    cx: &mut Context<'_>,
    untraced: &[String],
    runs: &mut [Run<'_>],
) -> Result<()> {
    let time = hull(runs.iter().flat_map(|run| &run.unstored).map(|key| range(*key, *key)));
    let time = time.intersect(past_keys(cx));
    let kept = BTreeSet::from_iter(keys_by_child(cx, untraced, time).await?.into_values().flatten());
    for run in runs {
        let keys = run.unstored.iter().filter(|key| kept.contains(*key));
        run.final_keys.extend(keys.map(|key| range(*key, *key)));
    }
    if !kept.is_empty() && !cx.expiry.summary().hidden.is_empty() {
        cx.note_hidden();
    }
    Ok(())
}

/// Reports the new results that lack their first step.
pub(super) async fn report_missing(cx: &mut Context<'_>, runs: &mut [Run<'_>]) -> Result<()> {
    // Final windows get no new result.
    for Run { unstored, final_keys, .. } in runs.iter_mut() {
        unstored.retain(|key| !final_keys.iter().any(|keys| keys.contains(*key)));
    }
    if runs.iter().all(|run| run.unstored.is_empty()) {
        return Ok(());
    }
    let (plan, loss) = (cx.plan(), expiry::summary(cx).await?);
    // Otherwise each new table would look like one that has lost rows.
    let Some(lost_until) = loss.recorded_end().filter(|_| cx.expiry.knows_tables()) else { return Ok(()) };
    let suspects = suspects(cx, runs, lost_until).await?;
    let (mut tables, mut limit) = (Vec::<Arc<str>>::new(), i64::MIN);
    for run in suspects.iter().filter_map(|index| runs.get(*index)) {
        tables.extend(run.table.cloned());
        let cover = run.unstored.last().and_then(|key| plan.cover_starts(range(*key, *key)));
        limit = limit.max(cover.map_or(i64::MIN, |cover| cover.source.last_inclusive));
        limit = limit.max(run.scope.windows.last().map_or(i64::MIN, |window| window.last_inclusive));
    }
    if suspects.is_empty() {
        return Ok(());
    }
    let is_per_table = plan.partitioning() == Partitioning::PerTable;
    if !is_per_table {
        tables = all_tables(cx).await?;
    }
    let points = first_points(cx, &tables, limit).await?;
    let shared = Vec::from_iter(points.values().flatten().filter(|_| !is_per_table).cloned());
    for index in suspects {
        let run = runs.get_mut(index).invariant("an index of a run is valid")?;
        let mut found: Option<(i64, &Arc<str>)> = None;
        for point in run.table.and_then(|table| points.get(table)).unwrap_or(&shared) {
            let window = run.scope.windows.iter().find(|window| window.contains(point.ticks));
            let start = window.map_or(point.ticks, |window| window.first);
            let key = keys_within(&run.unstored, plan.starts(range(start, start))).last();
            found = found.max(key.map(|key| (*key, &point.table)));
        }
        // `gap_steps` has reported it when the row was written.
        let named = (cx.finals.time, cx.finals.table.as_deref());
        let found = found.filter(|(key, table)| is_per_table || named != (Some(*key), Some(&***table)));
        run.ignored_key = run.ignored_key.or(found.map(|(key, _)| key));
        run.step_tables.extend(found.map(|(key, table)| (key, Arc::clone(table))));
        if found.is_some() && !loss.hidden.is_empty() {
            cx.note_hidden();
        }
    }
    Ok(())
}

/// The indices of the runs with new results, except those that only continue recent ones. That spares a stream which
/// keeps up the search of its source.
async fn suspects(cx: &Context<'_>, runs: &[Run<'_>], lost_until: i64) -> Result<Vec<usize>> {
    let past = past_keys(cx);
    let (mut suspects, mut current, mut partitions) = (Vec::new(), Vec::new(), Vec::new());
    for (index, run) in runs.iter().enumerate() {
        let Some(&key) = run.unstored.first() else { continue };
        if past.contains(key) {
            suspects.push(index);
        } else {
            current.push((index, key));
            partitions.push((run.children.clone(), key));
        }
    }
    let Some(first) = current.iter().map(|(_, key)| *key).min() else { return Ok(suspects) };
    let since = first.saturating_sub(gap_ticks(cx.plan()).saturating_mul(RECENT_WINDOWS));
    let indices = Vec::from_iter(0..partitions.len());
    let results = first_results(cx, &partitions, &indices, since.max(lost_until.saturating_add(1))).await?;
    for ((index, key), result) in current.into_iter().zip(results) {
        if result.is_none_or(|result| result > key) {
            suspects.push(index);
        }
    }
    Ok(suspects)
}

/// The ascending keys of the results that `children` have during `time`.
async fn keys_by_child(
    cx: &Context<'_>,
    children: &[String],
    time: TimeRange,
) -> Result<HashMap<String, Vec<i64>>> {
    let mut keys: HashMap<String, Vec<i64>> = HashMap::new();
    if time.is_empty() {
        return Ok(keys);
    }
    for names in children.chunks(NAMES_MAX) {
        let mut result = cx.query(cx.plan().target_query(Some(names), time)).await?;
        while let Some(batch) = result.query.next().await.transpose()? {
            let (names, ticks) = (names_of(batch.columns().last())?, ticks_of(batch.columns().first())?);
            for (name, &key) in names.iter().zip(ticks.iter()) {
                keys.entry(name.unwrap_or_default().to_owned()).or_default().push(key);
            }
        }
    }
    keys.values_mut().for_each(|keys| keys.sort_unstable());
    Ok(keys)
}
