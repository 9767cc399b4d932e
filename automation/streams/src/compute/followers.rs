//! The INTERVAL windows that stay final so that the steps of all results still add up.
//!
//! A result has the step from the reading before its window. If a final window has ignored a change of that reading,
//! recomputing the step would change the sum. So the result with the next reading is final too, and if that ignores a change
//! of its own, the next one. A window that gets late readings within a stored step from an expired one begins such a chain too.
//!
//! The checkpoint has only the latest window of all chains. Each is found again, because its results differ from their rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use model::Result;
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan, WindowKind};

use super::children::Children;
use super::context::{Budget, Context};
use super::final_keys::{CURRENT_NS, FirstPoints, Run, first_results, may_have_step, past_keys};
use super::job::{Job, Owner, Standing};
use super::nearest::{Goal, Side};
use super::neighbours::Neighbours;
use super::part::Part;
use super::piece::{Piece, Size, Windows};
use super::ranges::{RangeSet, hull, range};

/// Each round compares twice as many windows of a chain, up to this number.
const ROUND_WINDOWS_MAX: usize = 256;
/// The same for the windows of all tables together.
const ROUND_RESULTS_MAX: usize = 100_000;

/// The first and the last of some keys.
type Keys = (i64, i64);
/// Final windows whose next readings are yet to be found.
type Ends = BTreeMap<Keys, BTreeSet<Owner>>;
/// Windows that are yet to be compared, each with the key before it in its chain. That of a first point has none.
type Links = BTreeMap<Keys, BTreeMap<Owner, Option<i64>>>;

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

/// The windows of one owner that differ from their rows, from a final one on.
#[derive(Debug, Default)]
struct Chain {
    /// The final keys. One that differs only by its first step has whether that is reported.
    held: BTreeMap<i64, Option<bool>>,
    /// These are final only if a later result completes the sum. Otherwise they have the newest readings.
    pending: BTreeMap<i64, Standing>,
    /// The keys whose next readings have been looked for.
    followed: BTreeSet<i64>,
    /// The keys of the windows with first points, which are final anyway until those are deleted.
    firsts: BTreeSet<i64>,
    /// For a table, the last time at which it may lack a row.
    lost_until: Option<i64>,
}

impl Chain {
    /// Notes the window at `key`, which follows that at `previous`. Returns whether the chain goes on.
    fn note(
        &mut self,
        cx: &mut Context<'_>,
        owner: &Owner,
        previous: Option<i64>,
        (key, standing): (i64, Standing),
    ) -> bool {
        // A first point adds no step, so the shared result of other tables does not show that it is late.
        if previous.is_none() && owner.is_none() && standing == Standing::Equal {
            return true;
        }
        let is_changed = has_changed(cx, owner, (key, key));
        let goes_on =
            standing != Standing::Equal && (previous.is_none() || may_ignore(cx, owner, key, standing));
        self.firsts.extend(previous.is_none().then_some(key));
        match standing {
            Standing::Equal => self.end_before_equal(cx),
            Standing::Missing => self.pending.extend(goes_on.then_some((key, standing))),
            Standing::Different if self.ends_gap_without_step(cx, key) => return false,
            Standing::Different => {
                let was_held =
                    previous.is_some_and(|of| is_known(cx, of) && !has_changed(cx, owner, (of, of)));
                if is_changed && !was_held {
                    self.pending.insert(key, standing);
                } else if let Some(previous) = previous {
                    // A lost record may also have changed the window itself.
                    let is_reported = cx.is_blind && !is_known(cx, previous);
                    let later = self.pending.split_off(&key);
                    let earlier = std::mem::replace(&mut self.pending, later);
                    self.held.extend(earlier.into_keys().map(|key| (key, None)));
                    self.held.insert(key, (!is_changed).then_some(is_reported));
                    cx.finals.ignored_until = cx.finals.ignored_until.max(Some(previous));
                } else {
                    self.held.entry(key).or_default();
                }
            }
        }
        goes_on
    }

    /// The next result needs no correction, so the stored ones before it have the whole sum.
    fn end_before_equal(&mut self, cx: &mut Context<'_>) {
        let stored = self.pending.iter().filter(|(_, standing)| **standing == Standing::Different);
        let stored = Vec::from_iter(stored.map(|(key, _)| *key));
        self.held.extend(stored.iter().map(|key| (*key, None)));
        let has_delete = cx.causes.has_delete && !stored.is_empty();
        let first_point = self.firsts.last().copied().filter(|_| has_delete);
        let last = stored.into_iter().rfind(|key| !self.firsts.contains(key));
        cx.finals.ignored_until = cx.finals.ignored_until.max(last).max(first_point);
    }

    /// Whether late readings precede the first result of a table, and that cannot have a step which they would divide.
    fn ends_gap_without_step(&self, cx: &Context<'_>, key: i64) -> bool {
        self.held.is_empty()
            && !self.pending.is_empty()
            && self.pending.values().all(|standing| *standing == Standing::Missing)
            && self.lost_until.is_some_and(|lost_until| !may_have_step(cx, lost_until, key))
    }
}

/// Whether a window at `key` may have ignored a change before the pending ones.
fn is_known(cx: &Context<'_>, key: i64) -> bool {
    cx.finals.ignored_until >= Some(key)
}

/// Whether a pending change is among the rows of the windows at `keys`.
fn has_changed(cx: &Context<'_>, owner: &Owner, (first, last): Keys) -> bool {
    let cover = cx.plan().cover_starts(range(first, last));
    cover.is_some_and(|cover| cx.changed.meets(owner.as_ref(), cover.source))
}

/// Whether a window that differs from its rows may do so by more than its first step.
fn may_ignore(cx: &Context<'_>, owner: &Owner, key: i64, standing: Standing) -> bool {
    is_known(cx, key) || has_changed(cx, owner, (key, key)) || (cx.is_blind && standing == Standing::Missing)
}

/// The search for the chains of a job.
struct Walk<'a> {
    children: &'a Children,
    tables: &'a [Arc<str>],
    points: &'a FirstPoints,
    /// The job's last source time.
    limit: i64,
    chains: HashMap<Owner, Chain>,
}

/// Excludes the chains after the final windows that may have ignored a change. `points` are those of `tables` up to `limit`.
pub(super) async fn exclude(
    cx: &mut Context<'_>,
    children: &Children,
    runs: &mut [Run<'_>],
    tables: &[Arc<str>],
    points: &FirstPoints,
    limit: i64,
) -> Result<()> {
    // No result lies before the edge of a passing drop, so none has ignored a change.
    if !cx.expiry.has_lasting_loss() {
        return Ok(());
    }
    let mut walk = Walk { children, tables, points, limit, chains: HashMap::new() };
    let (ends, mut links) = walk.starts(cx);
    walk.follow(cx, ends, &mut links).await?;
    drop_without_results(cx, runs, &mut links).await?;
    let (mut windows, windows_max) = (0, (ROUND_RESULTS_MAX / tables.len().max(1)).min(ROUND_WINDOWS_MAX));
    while !links.is_empty() {
        let ends = walk.compare(cx, std::mem::take(&mut links), windows).await?;
        walk.follow(cx, ends, &mut links).await?;
        windows = (2 * windows + 1).min(windows_max);
    }
    for run in runs {
        let Some(chain) = walk.chains.get(&run.table.cloned()) else { continue };
        for (&key, is_reported) in chain.held.iter().filter(|(key, _)| run.scope.keys.contains(**key)) {
            run.final_keys.push(range(key, key));
            run.followers.extend(is_reported.map(|is_reported| (key, is_reported)));
        }
        if !chain.held.is_empty() && !cx.expiry.summary().hidden.is_empty() {
            cx.note_hidden();
        }
    }
    Ok(())
}

impl Walk<'_> {
    /// The windows at the end of the missing rows, and those that may keep the step from one, if they may have ignored a change.
    fn starts(&mut self, cx: &Context<'_>) -> (Ends, Links) {
        let (plan, loss) = (cx.plan(), cx.expiry.summary());
        let uncertain_keys = |owner: &Owner, keys: TimeRange| {
            let ends = (keys.first, keys.last_inclusive);
            let is_uncertain = cx.is_blind || is_known(cx, ends.1) || has_changed(cx, owner, ends);
            (!keys.is_empty() && is_uncertain).then_some(ends)
        };
        let (mut ends, mut links) = (Ends::new(), Links::new());
        if plan.partitioning() != Partitioning::PerTable
            && let Some(keys) = uncertain_keys(&None, plan.starts(hull([loss.hidden, loss.deleted])))
        {
            ends.entry(keys).or_default().insert(None);
        }
        for point in self.points.values().flatten() {
            let owner = owner(plan, Some(&point.table));
            let [lost, mut own] =
                [point.lost_until, point.ticks].map(|ticks| plan.starts(range(ticks, ticks)));
            if let Some(keys) = uncertain_keys(&owner, lost) {
                ends.entry(keys).or_default().insert(owner.clone());
            }
            if owner.is_some() {
                self.chains.entry(owner.clone()).or_default().lost_until = Some(point.lost_until);
                // An earlier result has the step if the former first point was deleted.
                own.first = lost.last_inclusive.saturating_add(1);
            }
            if let Some(keys) = uncertain_keys(&owner, own).filter(|_| point.may_have_step) {
                links.entry(keys).or_default().insert(owner, None);
            }
        }
        (ends, links)
    }

    /// Adds the past windows with the next readings after `ends` to `links`.
    async fn follow(&mut self, cx: &Context<'_>, ends: Ends, links: &mut Links) -> Result<()> {
        let (plan, past) = (cx.plan(), past_keys(cx));
        for ((first, last), owners) in ends {
            let Some(time) = plan.cover_starts(range(first, last)).map(|cover| cover.source) else {
                continue;
            };
            let (mut starts, mut limit) = (Vec::<(Arc<str>, TimeRange)>::new(), self.limit);
            for owner in owners {
                let chain = self.chains.entry(owner.clone()).or_default();
                if !chain.followed.insert(last) {
                    continue;
                }
                // Only the end of the chain tells whether the job's windows are final.
                if !chain.pending.is_empty() || chain.held.contains_key(&last) {
                    limit = i64::MAX;
                }
                let names = owner.map_or_else(|| self.tables.to_vec(), |table| vec![table]);
                starts.extend(names.into_iter().map(|name| (name, time)));
            }
            let goal =
                Goal { side: Side::After, series: plan.series().len(), limit, max_time: Some(i64::MAX) };
            for point in Neighbours::new(plan).find(cx, goal, &starts).await? {
                let mut firsts = self.points.get(&point.table).into_iter().flatten();
                let lacks_step = firsts.any(|first| first.ticks == point.ticks && !first.may_have_step);
                let keys = plan.starts(range(point.ticks, point.ticks)).intersect(past);
                if !keys.is_empty() && !lacks_step {
                    let owners = links.entry((keys.first, keys.last_inclusive)).or_default();
                    owners.entry(owner(plan, Some(&point.table))).or_insert(Some(last));
                }
            }
        }
        Ok(())
    }

    /// Adds `links` to their chains, and up to `windows` more after each. Returns where the chains go on.
    async fn compare(&mut self, cx: &mut Context<'_>, links: Links, windows: usize) -> Result<Ends> {
        let ahead_ticks = cx.plan().step_ticks().saturating_mul(i64::try_from(windows).unwrap_or(i64::MAX));
        let mut ends = Ends::new();
        for ((first, last), owners) in links {
            let keys = range(first.max(cx.history_before), last.saturating_add(ahead_ticks));
            let tables = Vec::from_iter(owners.keys().flatten().cloned());
            let mut standings = standings(cx, self.children, tables, keys.intersect(past_keys(cx))).await?;
            for (owner, previous) in owners {
                let (chain, mut end) = (self.chains.entry(owner.clone()).or_default(), None);
                for (key, standing) in standings.remove(&owner).unwrap_or_default() {
                    // Any other window belongs to the chain only if it has a table's next reading.
                    let is_linked =
                        end.is_some() && standing != Standing::Equal && may_ignore(cx, &owner, key, standing);
                    if key > last && !is_linked {
                        break;
                    }
                    let previous = if key > last { end } else { previous };
                    if chain.note(cx, &owner, previous, (key, standing)) {
                        end = Some(key);
                    } else if key >= last {
                        break;
                    }
                }
                if let Some(key) = end {
                    ends.entry((key, key)).or_default().insert(owner);
                }
            }
        }
        Ok(ends)
    }
}

/// Removes the links that no past result follows. That spares a stream which fills its target a second read of its source.
async fn drop_without_results(cx: &Context<'_>, runs: &[Run<'_>], links: &mut Links) -> Result<()> {
    let families: HashMap<&Arc<str>, &Vec<&str>> =
        runs.iter().filter_map(|run| Some((run.table?, &run.children))).collect();
    let past = past_keys(cx);
    for (&(first, _), owners) in links.iter_mut() {
        let mut partitions: Vec<(Vec<&str>, i64)> = Vec::new();
        for owner in owners.keys() {
            let family = owner.as_ref().and_then(|table| families.get(table));
            partitions.push((family.map(|family| Vec::clone(family)).unwrap_or_default(), first));
        }
        let indices = Vec::from_iter(0..partitions.len());
        let mut results = first_results(cx, &partitions, &indices, first).await?.into_iter();
        owners.retain(|_, _| results.next().flatten().is_some_and(|key| past.contains(key)));
    }
    links.retain(|_, owners| !owners.is_empty());
    Ok(())
}

/// Compares the results at `keys` with their rows. Without `tables`, it does so for all partitions together.
async fn standings(
    cx: &mut Context<'_>,
    children: &Children,
    tables: Vec<Arc<str>>,
    keys: TimeRange,
) -> Result<HashMap<Owner, BTreeMap<i64, Standing>>> {
    let tables = Vec::from_iter(tables.into_iter().map(|table| (table, keys)));
    let tables = (!tables.is_empty()).then_some(tables);
    let piece = Piece { tables, range: keys, windows: Windows::All, size: Size::Indivisible };
    let (parts, mut neighbours) = (Part::list(&piece, children), Neighbours::new(cx.plan()));
    let mut standings = HashMap::new();
    for job in Job::fixed(cx, &mut neighbours, parts, Some(i64::MAX)).await? {
        standings.extend(Box::pin(job.standings(cx, children, Budget::of(&piece))).await?);
    }
    Ok(standings)
}
