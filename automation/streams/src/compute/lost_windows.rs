//! Finds where the windows of lost rows end.
//!
//! A stored result can have more than its window shows: the step from a lost reading, or the later rows of a variable window.
//! Computing those again would lose the step, or count the rows twice.

use std::collections::HashMap;
use std::sync::Arc;

use model::Result;
use query::source::TimeRange;
use query::stream::{Partitioning, WindowKind};

use super::children::Children;
use super::context::Context;
use super::extent::{Probe, each_key, each_segment};
use super::future::time_limit;
use super::horizons::Owner;
use super::nearest::{Goal, Side};
use super::neighbours::Neighbours;
use super::ranges::{NONE, after, hull, range};

/// A window that has lost the reading before it stays live for this long after it could close. Otherwise a meter that
/// returns from a long silence would stop the current window of its partition.
const CURRENT_NS: i64 = 3_600_000_000_000;

/// What the tables of one final range have lost.
#[derive(Debug)]
pub(super) struct Lost {
    pub rows: TimeRange,
    /// The tables that lack rows from their horizon on, each with the last time of those.
    pub tables: Vec<(Arc<str>, i64)>,
    /// Whether a vgroup has recorded some of it.
    pub is_recorded: bool,
    /// Whether the stream had not allowed that.
    pub is_unexpected: bool,
    /// Whether a live result has some of the rows. [`find`] sets it, if results depend on rows outside a fixed window.
    pub has_results: bool,
}

impl Lost {
    pub const NONE: Self =
        Self { rows: NONE, tables: Vec::new(), is_recorded: false, is_unexpected: false, has_results: false };
}

/// One partition with lost rows. Its name is the source table, the target child, or empty if there is only one.
#[derive(Clone, Debug)]
struct Partition {
    owner: Owner,
    /// The keys up to the last one that has lost rows. Those in `finals` do not count.
    keys: TimeRange,
    finals: TimeRange,
    /// The last row that a result of those keys, or of their next step, can have for certain.
    until: i64,
    /// The first stored key among `keys`.
    first_key: Option<i64>,
    /// The first stored key after `until`, unless it is that of a future row.
    next_key: Option<i64>,
    /// Whether `until` is a point that has no result, because it was written while there was no stream.
    lacks_step: bool,
}

/// The keys that become final. It raises the horizons of partitions that are not tables by itself.
pub(super) async fn find(
    cx: &mut Context<'_>,
    children: &Children,
    lost: &mut HashMap<Owner, Lost>,
) -> Result<HashMap<Owner, TimeRange>> {
    let plan = cx.plan();
    let mut keys: HashMap<_, _> =
        lost.iter().map(|(owner, lost)| (owner.clone(), plan.starts(lost.rows))).collect();
    if !plan.reads_previous_row() && !plan.window().is_variable() {
        return Ok(keys);
    }
    let mut partitions = with_results(cx, children, lost).await?;
    if plan.window().is_variable() {
        extend_to_boundaries(cx, &mut partitions).await?;
    }
    for (name, Partition { owner, mut until, first_key, lacks_step, .. }) in partitions {
        if lacks_step {
            cx.note_final(owner.as_deref(), plan.starts(range(until, until)).last_inclusive);
            // Its window can stay live, unless the steps of other tables lie before it.
            if let Some(lost) = lost.get(&owner).filter(|_| owner.is_some()) {
                until = lost.rows.last_inclusive;
            }
        }
        lost.entry(owner.clone()).and_modify(|lost| lost.has_results = true);
        if plan.window().is_variable() && plan.partitioning() == Partitioning::Other {
            cx.horizons.raise_partition(name, std::mem::replace(&mut until, i64::MIN).saturating_add(1));
        }
        // The earlier results are final too, because the lost rows can be theirs, or depend on theirs.
        let results =
            first_key.map(|first| range(first, plan.starts(range(until, until)).last_inclusive.max(first)));
        keys.entry(owner).and_modify(|keys| *keys = hull(results.into_iter().chain([*keys])));
    }
    Ok(keys)
}

/// The partitions that have a live result with lost rows.
async fn with_results(
    cx: &Context<'_>,
    children: &Children,
    lost: &HashMap<Owner, Lost>,
) -> Result<HashMap<String, Partition>> {
    let (plan, points) = (cx.plan(), first_points(cx, lost).await?);
    let is_variable = plan.window().is_variable();
    // Release 0.4.0 has left parts of final windows without a result up to this time.
    let ignored_until = cx.finals.ignored_until.filter(|_| is_variable && cx.is_new);
    let (mut partitions, mut shared, mut tables) = (HashMap::new(), None, HashMap::new());
    for (owner, lost) in lost {
        let point = lost.tables.iter().filter_map(|(table, _)| points.get(table)).max().copied();
        let (finals, lost_keys) = (cx.horizons.range(owner.as_deref()), plan.starts(lost.rows));
        let first = if lost_keys.first < finals.first { i64::MIN } else { after(finals).first };
        let keys = range(first, lost_keys.last_inclusive);
        let until = point.max(ignored_until).unwrap_or(i64::MIN).max(lost.rows.last_inclusive);
        let lacks_step = !is_variable && point.is_some() && cx.settled_until == i64::MAX;
        let partition = Partition {
            owner: owner.clone(),
            keys,
            finals,
            until,
            first_key: None,
            next_key: None,
            lacks_step,
        };
        match owner {
            _ if keys.is_empty() => {}
            Some(table) => {
                tables.extend(children.family(table).into_iter().map(|child| (child, &**table)));
                partitions.insert(table.to_string(), partition);
            }
            None => shared = Some(partition),
        }
    }
    let wanted =
        |of: &Partition| hull([of.keys, if of.lacks_step { range(of.until, of.until) } else { NONE }]);
    let keys = hull(partitions.values().chain(&shared).map(wanted));
    let names = shared.is_none().then(|| children.restrict(tables.keys().copied())).flatten();
    let is_by_child = is_variable && plan.partitioning() == Partitioning::Other;
    let limit = time_limit(plan.precision(), cx.statement.now_ns);
    let mut note = |child: &str, key: i64| {
        let name = tables.get(child).copied().unwrap_or(if is_by_child { child } else { "" });
        if let Some(shared) = shared.as_ref().filter(|_| !partitions.contains_key(name)) {
            partitions.insert(name.to_owned(), shared.clone());
        }
        if let Some(partition) = partitions.get_mut(name) {
            if partition.keys.contains(key) && !partition.finals.contains(key) {
                partition.first_key = Some(partition.first_key.map_or(key, |first| first.min(key)));
            }
            if partition.lacks_step {
                partition.lacks_step = !plan.starts(range(partition.until, partition.until)).contains(key);
            }
            if key > partition.until && key <= limit {
                partition.next_key = Some(partition.next_key.map_or(key, |next| next.min(key)));
            }
        }
    };
    if !keys.is_empty() {
        each_key(
            cx,
            names.as_deref(),
            if is_variable { range(keys.first, i64::MAX) } else { keys },
            &mut note,
        )
        .await?;
    }
    partitions.retain(|_, partition| partition.first_key.is_some());
    Ok(partitions)
}

/// For each table, the latest first point of a series after its lost rows, if a past result can have the step to it.
async fn first_points(cx: &Context<'_>, lost: &HashMap<Owner, Lost>) -> Result<HashMap<Arc<str>, i64>> {
    let plan = cx.plan();
    let closed_ns = cx.statement.now_ns.saturating_sub(cx.watermark_ns).saturating_sub(CURRENT_NS);
    let current = plan.first_row_from(plan.first_open(plan.precision().ticks_from_ns(closed_ns)));
    let limit = cx.settled_until.min(current.saturating_sub(1));
    let goal = Goal { side: Side::After, series: plan.series().len(), limit, max_time: Some(i64::MAX) };
    let ends = lost
        .values()
        .flat_map(|lost| &lost.tables)
        .map(|(table, end)| (Arc::clone(table), range(*end, *end)));
    let mut points: HashMap<Arc<str>, i64> = HashMap::new();
    for point in Neighbours::new(plan).find(cx, goal, &Vec::from_iter(ends)).await? {
        let latest = points.entry(point.table).or_insert(point.ticks);
        *latest = point.ticks.max(*latest);
    }
    Ok(points)
}

/// Moves `until` to the last row that the result with the lost rows can have.
async fn extend_to_boundaries(
    cx: &mut Context<'_>,
    partitions: &mut HashMap<String, Partition>,
) -> Result<()> {
    // A result is a certain boundary. Without a later one, the next window may be the rest of the last one.
    let last = Vec::from_iter(partitions.iter().filter(|(_, partition)| partition.next_key.is_none()));
    let tables = Vec::from_iter(last.iter().map(|(name, _)| (*name).clone()));
    let kind = cx.plan().window();
    let is_count = matches!(kind, WindowKind::Count { .. });
    // Each has the next window's rows, and whether a later window has closed it.
    let mut rests: HashMap<String, (TimeRange, bool)> = HashMap::new();
    if let Some(first) = last.iter().map(|(_, partition)| partition.until).min() {
        each_segment(cx, Probe::Segments, &tables, range(first, i64::MAX), &mut |name, segment| {
            let Some(until) = partitions.get(name).map(|partition| partition.until) else { return };
            // A window that ends with the last lost row leaves no rest, but a count from another start tells nothing.
            if segment.time.last_inclusive < until || (is_count && segment.time.last_inclusive == until) {
                return;
            }
            match rests.get_mut(name) {
                Some((rest, has_later)) => {
                    // The rest of a count is shorter than these two.
                    if !std::mem::replace(has_later, true) && is_count {
                        *rest = hull([*rest, segment.time]);
                    }
                }
                None => drop(rests.insert(name.to_owned(), (segment.time, false))),
            }
        })
        .await?;
    }
    let (precision, now_ns) = (cx.plan().precision(), cx.statement.now_ns);
    for (name, partition) in partitions {
        if let Some(next) = partition.next_key {
            partition.until = next - 1;
        } else if let Some(&(rest, has_later)) = rests.get(name) {
            let (is_joined, is_closed) = match kind {
                WindowKind::Session { gap_ticks } => (
                    rest.first.saturating_sub(gap_ticks) <= partition.until,
                    rest.last_inclusive.saturating_add(gap_ticks) < cx.settled_until,
                ),
                _ => (true, (has_later && !is_count) || kind == WindowKind::Event),
            };
            if is_joined && (is_closed || cx.writes_open_windows) {
                // A new stream cannot tell which rows came after the last result.
                if cx.settled_until == i64::MAX && rest.last_inclusive > partition.until {
                    cx.note_final(partition.owner.as_deref(), rest.first);
                }
                // Otherwise no row before a future row would get a result.
                let settled_until = match cx.settled_until {
                    i64::MAX if rest.last_inclusive > time_limit(precision, now_ns) => {
                        precision.ticks_from_ns(now_ns)
                    }
                    known => known,
                };
                partition.until = partition.until.max(rest.last_inclusive.min(settled_until));
            }
        }
    }
    Ok(())
}
