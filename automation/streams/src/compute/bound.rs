//! Finds the bound of each final range that has lost rows: the window of the newest one.
//!
//! The result after it can have the step from a lost reading, and a variable window can have later rows. Computing those
//! again would lose the step, or count the rows twice. So where a result has lost rows, the bound moves past them.

use std::collections::HashMap;

use model::Result;
use query::source::TimeRange;
use query::stream::{Partitioning, WindowKind};

use super::children::Children;
use super::context::Context;
use super::extent::{Probe, each_key, each_segment};
use super::future::time_limit;
use super::horizons::Owner;
use super::ranges::{after, hull, range};

/// A window that has lost the reading before it stays live for this long after it could close. Otherwise a meter that
/// returns from a long silence would stop the current window of its partition.
const CURRENT_NS: i64 = 3_600_000_000_000;

/// The keys that become final in one range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    pub keys: TimeRange,
    /// Whether a live result has lost rows. It is known only if results depend on rows outside a fixed window.
    pub has_results: bool,
}

/// A partition that has a live result with lost rows. It is named as [`each_segment`] names it.
#[derive(Debug)]
struct Partition {
    owner: Owner,
    /// From its first live result to the bound.
    keys: TimeRange,
    /// The next two results, apart from those of future rows.
    later: Vec<i64>,
}

/// Widens `bounds`. It raises the horizons of partitions that are not tables by itself.
pub(super) async fn widen(
    cx: &mut Context<'_>,
    children: &Children,
    bounds: &mut HashMap<Owner, Bound>,
) -> Result<()> {
    let (plan, is_variable) = (cx.plan(), cx.plan().window().is_variable());
    if !plan.reads_previous_row() && !is_variable {
        return Ok(());
    }
    let closed_ns = cx.statement.now_ns.saturating_sub(cx.watermark_ns).saturating_sub(CURRENT_NS);
    let current = plan.first_open(plan.precision().ticks_from_ns(closed_ns));
    let mut partitions = with_results(cx, children, bounds).await?;
    for partition in partitions.values_mut() {
        let next = partition.later.first().and_then(|next| plan.cover_starts(range(*next, *next)));
        let with_step = next.map(|cover| plan.starts(cover.source).last_inclusive);
        if let Some(last) = with_step.filter(|last| plan.reads_previous_row() && *last < current) {
            partition.keys.last_inclusive = last;
            partition.later.remove(0);
        }
    }
    if is_variable {
        end_at_boundaries(cx, &mut partitions).await?;
    }
    for (name, Partition { owner, mut keys, .. }) in partitions {
        if is_variable && plan.partitioning() == Partitioning::Other {
            cx.horizons.raise_partition(name, after(keys).first);
            keys.last_inclusive = keys.first;
        }
        bounds.entry(owner).and_modify(|of| *of = Bound { keys: hull([of.keys, keys]), has_results: true });
    }
    Ok(())
}

async fn with_results(
    cx: &Context<'_>,
    children: &Children,
    bounds: &HashMap<Owner, Bound>,
) -> Result<HashMap<String, Partition>> {
    let plan = cx.plan();
    let tables: HashMap<&str, &Owner> = bounds
        .keys()
        .flat_map(|owner| owner.iter().flat_map(|table| children.family(table)).map(move |of| (of, owner)))
        .collect();
    let listed = (!bounds.contains_key(&None)).then(|| children.restrict(tables.keys().copied())).flatten();
    let owner_of = |child: &str| tables.get(child).and_then(|owner| (*owner).clone());
    let name_of = |child: &str, owner: &Owner| match owner {
        Some(table) => table.to_string(),
        None if plan.partitioning() == Partitioning::Single => String::new(),
        None => child.to_owned(),
    };
    // The earlier live results count too, because the lost rows can be theirs, or depend on theirs.
    let lost_keys = |owner: &Owner| {
        let (finals, keys) = (cx.horizons.range(owner.as_deref()), bounds.get(owner)?.keys);
        let first = if keys.first < finals.first { i64::MIN } else { after(finals).first };
        Some((range(first, keys.last_inclusive), finals))
    };
    let mut partitions: HashMap<String, Partition> = HashMap::new();
    let keys = hull(bounds.keys().filter_map(lost_keys).map(|(keys, _)| keys));
    each_key(cx, listed.as_deref(), keys, &mut |child, key| {
        let owner = owner_of(child);
        if let Some((lost, _)) = lost_keys(&owner).filter(|of| of.0.contains(key) && !of.1.contains(key)) {
            let keys = range(key, lost.last_inclusive);
            let found = partitions.entry(name_of(child, &owner));
            let found = found.or_insert(Partition { owner, keys, later: Vec::new() });
            found.keys = hull([found.keys, keys]);
        }
    })
    .await?;
    let first = partitions.values().map(|partition| after(partition.keys).first).min().unwrap_or(i64::MAX);
    let later = range(first, time_limit(plan.precision(), cx.statement.now_ns));
    each_key(cx, listed.as_deref(), later, &mut |child, key| {
        if let Some(of) = partitions.get_mut(&name_of(child, &owner_of(child)))
            && key > of.keys.last_inclusive
            && let Err(place) = of.later.binary_search(&key)
        {
            of.later.insert(place, key);
            of.later.truncate(2);
        }
    })
    .await?;
    Ok(partitions)
}

/// A result is a certain boundary. Without a later one, the next window may be the rest of the last result.
async fn end_at_boundaries(cx: &mut Context<'_>, partitions: &mut HashMap<String, Partition>) -> Result<()> {
    let (rest_windows, reach) = match cx.plan().window() {
        WindowKind::Session { gap_ticks } => (1, gap_ticks),
        // A count from another start can divide the rest.
        WindowKind::Count { .. } => (2, i64::MAX),
        _ => (1, i64::MAX),
    };
    let (mut pending, mut first) = (HashMap::new(), i64::MAX);
    for (name, partition) in partitions.iter_mut() {
        if let Some(next) = partition.later.first() {
            partition.keys.last_inclusive = next - 1;
        } else {
            pending.insert(name.clone(), (partition.keys.last_inclusive, rest_windows));
            first = first.min(partition.keys.last_inclusive);
        }
    }
    if pending.is_empty() {
        return Ok(());
    }
    // A later row is in no result yet.
    let limit = cx.settled_until.min(cx.plan().precision().ticks_from_ns(cx.statement.now_ns));
    let tables = Vec::from_iter(pending.keys().cloned());
    each_segment(cx, Probe::Segments, &tables, range(first, i64::MAX), &mut |name, segment| {
        if let Some((bound, windows @ 1..)) = pending.get_mut(name)
            && segment.time.last_inclusive >= *bound
            && let Some(Partition { keys, .. }) = partitions.get_mut(name)
            && segment.time.first <= limit.min(bound.saturating_add(reach))
        {
            *windows -= 1;
            keys.last_inclusive = keys.last_inclusive.max(segment.time.last_inclusive.min(limit));
        }
    })
    .await?;
    // A new stream cannot tell which rows came after the last result.
    for (name, Partition { owner, keys, .. }) in partitions.iter() {
        if cx.settled_until == i64::MAX && pending.get(name).is_some_and(|of| of.0 < keys.last_inclusive) {
            cx.note_final(owner.as_deref(), keys.last_inclusive);
        }
    }
    Ok(())
}
