//! Finds where to start counting, for COUNT windows.
//!
//! A window depends on the number of all earlier rows, so the source has no boundary to find. Any result before the change
//! is a true window start, however. Without one, the count starts at the horizon, or at the first source row.

use std::collections::HashMap;

use model::Result;
use query::source::TimeRange;
use query::stream::Partitioning;

use super::children::Children;
use super::context::{Budget, Context, names_of};
use super::diff::ticks_of;
use super::job::{Job, Source};
use super::part::Part;
use super::piece::Piece;
use super::ranges::{RangeSet, hull, range};
use super::search::Search;

/// The number of tables in a query that gives each its own start.
const STARTS_PER_QUERY: usize = 64;

/// The source time from which each part is counted. `overlap` is the number of windows that can share a row.
pub(super) async fn starts(
    cx: &Context<'_>,
    children: &Children,
    piece: &Piece,
    mut pending: Vec<Part>,
    search: &mut Search,
    overlap: usize,
) -> Result<Vec<(i64, Part)>> {
    let (mut starts, mut needed_ticks) = (Vec::new(), Vec::new());
    let is_known = |part: &mut Part| {
        part.dirty.hull().first == i64::MIN || cx.plan().partitioning() == Partitioning::Other
    };
    starts.extend(pending.extract_if(.., is_known).map(|part| (i64::MIN, part)));
    let mut round = 0;
    while !pending.is_empty() {
        let distance = search.distance(round);
        let changed =
            hull(pending.iter().map(|part| part.dirty.hull().first).map(|first| range(first, first)));
        let first = distance.map_or(i64::MIN, |ticks| changed.first.saturating_sub(ticks));
        let keys =
            stored_keys(cx, children, piece, &pending, range(first, changed.last_inclusive - 1)).await?;
        for part in std::mem::take(&mut pending) {
            let changed = part.dirty.hull().first;
            let keys = keys.get(part.child_name().unwrap_or_default()).map(Vec::as_slice).unwrap_or_default();
            let earlier = keys.partition_point(|key| *key < changed);
            match earlier.checked_sub(overlap).and_then(|index| keys.get(index)) {
                Some(&start) => {
                    needed_ticks.push(changed.saturating_sub(start));
                    starts.push((start, part));
                }
                None if first == i64::MIN => starts.push((i64::MIN, part)),
                None => pending.push(part),
            }
        }
        round += 1;
    }
    search.learn(needed_ticks);
    starts.iter_mut().for_each(|(start, part)| *start = part.live.first.max(*start));
    Ok(starts)
}

/// The ascending keys of each part's child during `time`. The only child of a single partition has the empty name.
async fn stored_keys(
    cx: &Context<'_>,
    children: &Children,
    piece: &Piece,
    parts: &[Part],
    time: TimeRange,
) -> Result<HashMap<String, Vec<i64>>> {
    let (plan, mut budget) = (cx.plan(), Budget::of(piece));
    let mut keys: HashMap<_, _> =
        parts.iter().map(|part| (part.child_name().unwrap_or_default().to_owned(), Vec::new())).collect();
    let names = children.restrict(parts.iter().filter_map(Part::child_name));
    let mut result = cx.query(plan.target_query(names.as_deref(), time)).await?;
    while let Some(batch) = result.query.next().await.transpose()? {
        let (names, ticks) = (names_of(batch.columns().last())?, ticks_of(batch.columns().first())?);
        for (name, &key) in names.iter().zip(ticks.iter()) {
            let name = name.filter(|name| plan.owns_child(name));
            let name = name.map(|name| if plan.partitioning() == Partitioning::Single { "" } else { name });
            if let Some(keys) = name.and_then(|name| keys.get_mut(name)) {
                budget.charge(key, 0)?;
                keys.push(key);
            }
        }
    }
    for keys in keys.values_mut() {
        keys.sort_unstable();
        keys.dedup();
    }
    Ok(keys)
}

/// Groups the parts into few queries that read up to `last_inclusive`.
pub(super) fn jobs(
    mut starts: Vec<(i64, Part)>,
    last_inclusive: i64,
    search: &Search,
    watermark: i64,
) -> Vec<Job> {
    let open_from = watermark.saturating_add(1);
    let job = |source, parts: &[&(i64, Part)]| {
        let mut job = Job::new(source);
        for (start, part) in parts {
            job.add(part, part.scope(RangeSet::of(range(*start, last_inclusive)), open_from));
        }
        job
    };
    starts.sort_by_key(|(start, _)| *start);
    let (mut jobs, mut scattered) = (Vec::new(), Vec::new());
    for equal in starts.chunk_by(|left, right| left.0 == right.0) {
        match equal {
            [(start, _), ..] if equal.len() == starts.len() || equal.len() >= STARTS_PER_QUERY => {
                jobs.push(job(Source::Range(range(*start, last_inclusive)), &Vec::from_iter(equal)));
            }
            _ => scattered.extend(equal),
        }
    }
    // A query scans all its tables from the earliest start, so tables that reach much further back get their own.
    let newest = starts.last().map_or(i64::MIN, |(start, _)| *start);
    let round = |(start, _): &(i64, Part)| search.round_of(newest.saturating_sub(*start));
    let similar = scattered.chunk_by(|left: &&(i64, Part), right| round(left) == round(right));
    for parts in similar.flat_map(|parts| parts.chunks(STARTS_PER_QUERY)) {
        let starts = parts.iter().filter_map(|(start, part)| Some((part.table_name()?.to_owned(), *start)));
        jobs.push(job(Source::From { starts: starts.collect(), last_inclusive }, parts));
    }
    jobs
}
