//! Finds the final windows of a job that has read its source and its target. [`super::finality`] has the rules.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use model::invariant::Invariant as _;
use model::{Clock as _, Result};
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan, WindowKind};

use super::boundaries::has_boundaries;
use super::children::{Children, NAMES_MAX};
use super::context::Context;
use super::expiry;
use super::extent::{extent, first_keys};
use super::finality::{Around, Loss, Remainder, end_of_moved_sessions, keys_within};
use super::first_steps;
use super::followers;
use super::fragments::{ChangeContext, Evidence, Fragments};
use super::lost_starts;
use super::nearest::{Goal, Point, Side};
use super::neighbours::{Neighbours, by_table};
use super::ranges::{before, hull, range};
use super::scope::{OpenWindows, Scope};

/// A window that has lost the reading before it stays live for this long after it could close. Otherwise a meter that
/// returns from a long silence would stop the current window of its partition.
pub(super) const CURRENT_NS: i64 = 3_600_000_000_000;

/// One partition of a job.
pub(super) struct Run<'a> {
    pub table: Option<&'a Arc<str>>,
    /// The target children that can have its results.
    pub children: Vec<&'a str>,
    pub scope: &'a Scope,
    /// The ascending keys of their results in the scope.
    pub stored: Vec<i64>,
    /// The ascending keys of the computed windows that have no result, if results depend on the row before them.
    pub unstored: Vec<i64>,
    /// The last time at which it may lack a row.
    pub lost_until: Option<i64>,
    pub final_keys: Vec<TimeRange>,
    /// A final window that ignores a change, or gets no result or one without its first step. Or one that may overlap it.
    pub ignored_key: Option<i64>,
    /// The final keys that [`followers`] has added, and whether a difference in each is reported.
    pub followers: BTreeMap<i64, bool>,
    /// The keys that have the first point of a table after its missing rows, each with that table.
    pub step_tables: Vec<(i64, Arc<str>)>,
}

/// The first point of a series after the missing rows of its table.
#[derive(Clone, Debug)]
pub(super) struct FirstPoint {
    pub table: Arc<str>,
    pub ticks: i64,
    /// The last time at which the table may lack a row.
    pub lost_until: i64,
    /// Whether a result can have the step to it. It cannot if the rows before it had expired by its time.
    pub may_have_step: bool,
}

/// By table.
pub(super) type FirstPoints = HashMap<Arc<str>, Vec<FirstPoint>>;

impl<'a> Run<'a> {
    pub const fn new(table: Option<&'a Arc<str>>, scope: &'a Scope) -> Self {
        Self {
            table,
            children: Vec::new(),
            scope,
            stored: Vec::new(),
            unstored: Vec::new(),
            lost_until: None,
            final_keys: Vec::new(),
            ignored_key: None,
            followers: BTreeMap::new(),
            step_tables: Vec::new(),
        }
    }

    pub fn is_final(&self, key: i64) -> bool {
        self.final_keys.iter().any(|keys| keys.contains(key))
    }
}

/// Whether a job can have final windows. Its scopes depend on the rows from `first_row` on, and have stored or
/// computed results at `keys`.
pub(super) fn may_exist(cx: &mut Context<'_>, first_row: i64, keys: [&[i64]; 2]) -> bool {
    let (plan, now_ns) = (cx.plan(), cx.engine.clock().now_ns());
    if plan.reads_previous_row() {
        let past = past_keys(cx);
        if keys.into_iter().flatten().any(|key| past.contains(*key)) {
            return true;
        }
    }
    // The gap of a DELETE can hide how early a session began.
    let may_cut = cx.causes.has_delete && matches!(plan.window(), WindowKind::Session { .. });
    !cx.expiry.is_recent(with_boundary(plan, first_row), now_ns)
        || may_cut
        || Some(first_row) <= cut_until(cx)
}

/// See [`ChangeContext::cut_until`].
pub(super) fn cut_until(cx: &Context<'_>) -> Option<i64> {
    cx.finals.ignored_until.filter(|_| has_boundaries(cx.plan()))
}

/// Fills in the final keys of `runs`.
pub(super) async fn find(
    cx: &mut Context<'_>,
    children: &Children,
    open: OpenWindows,
    runs: &mut [Run<'_>],
) -> Result<()> {
    let plan = cx.plan();
    let summary = expiry::summary(cx).await?;
    let mut tables: Vec<&str> = Vec::new();
    let is_near_loss =
        |first_row| summary.reaches(with_boundary(plan, first_row)) || Some(first_row) <= cut_until(cx);
    for run in runs.iter().filter(|run| is_near_loss(run.scope.first_row())) {
        tables.extend(run.table.map(|table| &**table));
    }
    let own = expiry::of_partitions(cx, children, &tables).await?;
    let mut remainders: Vec<(usize, Remainder)> = Vec::new();
    let mut fragments: Vec<(usize, Fragments)> = Vec::new();
    let all_stored = runs.iter().filter(|_| cx.causes.has_table_change).flat_map(|run| &run.stored);
    let all_stored: HashSet<i64> = all_stored.copied().collect();
    for (index, run) in runs.iter_mut().enumerate() {
        let loss = run.table.and_then(|table| own.get(&**table)).copied().unwrap_or(summary);
        apply_loss(cx, run, loss)?;
        lost_starts::report_event(cx, run, loss);
        remainders
            .extend(Remainder::find(plan.window(), loss, run.scope, &run.stored).map(|found| (index, found)));
        fragments
            .extend(find_fragments(cx, children, open, run, loss, &all_stored).map(|found| (index, found)));
    }
    Box::pin(lost_starts::report_counts(cx, open, runs)).await?;
    if !fragments.is_empty() {
        exclude_fragments(cx, open, runs, &fragments).await?;
    }
    if !remainders.is_empty() {
        exclude_remainders(cx, open, runs, &remainders).await?;
    }
    if plan.reads_previous_row() && summary.recorded_end().is_some() {
        exclude_first_points(cx, children, runs).await?;
        if !children.untraced().is_empty() {
            first_steps::exclude_kept(cx, children.untraced(), runs).await?;
        }
    }
    expiry::confirm(cx)
}

/// The time of the first row that could join a window which begins at `first_row`.
fn with_boundary(plan: &StreamPlan, first_row: i64) -> i64 {
    first_row.saturating_sub(session_gap(plan)).saturating_sub(1)
}

pub(super) fn session_gap(plan: &StreamPlan) -> i64 {
    if let WindowKind::Session { gap_ticks } = plan.window() { gap_ticks } else { 0 }
}

/// Excludes the windows that overlap missing rows.
fn apply_loss(cx: &mut Context<'_>, run: &mut Run<'_>, loss: Loss) -> Result<()> {
    let (plan, scope) = (cx.plan(), run.scope);
    // More rows have expired since the start of the count was chosen.
    if loss.reaches(scope.count_from) && scope.lost_until != loss.end() {
        return Err(cx.repeat());
    }
    let starts = |time: TimeRange| plan.starts(time);
    let cut = Vec::from_iter(
        scope.windows.iter().copied().filter(|window| loss.overlaps(*window, session_gap(plan))),
    );
    if cx.is_change() || cx.may_move_results() {
        let is_uncounted = scope.lost_until.is_some_and(|end| end < scope.dirty.first)
            && scope.dirty.first < scope.count_from;
        run.ignored_key =
            loss.ignored_key(&starts, scope.dirty, &run.stored).or(is_uncounted.then_some(scope.dirty.first));
        // Other changes can cover windows that never had a row.
        if run.ignored_key.is_some() && !cx.causes.has_delete && !cx.may_move_results() {
            run.ignored_key = loss.last_key_of(&starts, scope.changes.ranges()).or(run.ignored_key);
        }
    }
    let is_affected =
        scope.dirty.first <= loss.hidden.last_inclusive || scope.lost_until.is_some() || !cut.is_empty();
    let is_past_keep = !keys_within(&run.stored, loss.past_keep(&starts)).is_empty();
    if is_past_keep || (is_affected && !loss.hidden.is_empty()) {
        cx.note_hidden();
    }
    run.lost_until = loss.end();
    run.final_keys = loss.final_keys(&starts);
    run.final_keys.extend(cut);
    Ok(())
}

fn change_context<'a>(
    cx: &Context<'_>,
    open: OpenWindows,
    has_changed: &'a dyn Fn(i64) -> bool,
) -> ChangeContext<'a> {
    ChangeContext {
        kind: cx.plan().window(),
        open,
        is_recomputation: cx.is_pass,
        has_delete: cx.causes.has_delete,
        settled_until: cx.settled_until,
        history_until: cx.history_until,
        replayed_until: cx.replayed_until,
        cut_until: cut_until(cx),
        has_changed,
    }
}

/// See [`ChangeContext::has_changed`].
pub(super) fn has_changed(cx: &Context<'_>, run: &Run<'_>, time: i64) -> bool {
    run.scope.changes.contains(time) || cx.due.iter().any(|piece| piece.contains(run.table, time))
}

/// After a change of a table, `all_stored` has the keys of the results of all runs.
fn find_fragments(
    cx: &Context<'_>,
    children: &Children,
    open: OpenWindows,
    run: &Run<'_>,
    loss: Loss,
    all_stored: &HashSet<i64>,
) -> Option<Fragments> {
    // Such a count begins at a result.
    if matches!(cx.plan().window(), WindowKind::Count { .. })
        && cx.plan().partitioning() != Partitioning::Other
    {
        return None;
    }
    let is_table_change = cx.causes.has_table_change && loss.reaches(run.scope.dirty.first);
    let has_changed = |time| has_changed(cx, run, time);
    let mut context = change_context(cx, open, &has_changed);
    context.is_recomputation |= is_table_change;
    let mut found = Fragments::find(loss.end()?, run.scope, &run.stored, context)?;
    // The results of old rows may be moving here from a child that the run does not know.
    if is_table_change && (run.table.is_none() || !children.untraced().is_empty()) {
        found.windows.retain(|(window, evidence)| {
            *evidence == Evidence::EarlierCut && !all_stored.contains(&window.first)
        });
    }
    (!found.windows.is_empty()).then_some(found)
}

/// Each of `fragments` comes with the index of its run.
async fn exclude_fragments(
    cx: &mut Context<'_>,
    open: OpenWindows,
    runs: &mut [Run<'_>],
    fragments: &[(usize, Fragments)],
) -> Result<()> {
    let mut partitions = Vec::new();
    for (index, found) in fragments {
        partitions.push((
            runs.get(*index).invariant("an index of a run is valid")?.children.clone(),
            found.lost_until,
        ));
    }
    let arounds = results_around(cx, &partitions).await?;
    for ((index, found), around) in fragments.iter().zip(arounds) {
        let Some((window, evidence)) = found.last_cut(around) else { continue };
        let run = runs.get_mut(*index).invariant("an index of a run is valid")?;
        let first = found.lost_until.saturating_add(1);
        let uncovered = before(around.next.unwrap_or(i64::MAX)).intersect(range(first, i64::MAX));
        if evidence == Evidence::EarlierCut && is_returning(cx, open, run, uncovered).await? {
            continue;
        }
        if has_boundaries(cx.plan()) {
            // A result that a late row has joined to it stays too.
            run.final_keys.push(range(first, window.last_inclusive));
            cx.finals.ignored_until = cx.finals.ignored_until.max(Some(window.first));
        } else {
            run.final_keys.push(range(first, window.first));
        }
        if !cx.expiry.summary().hidden.is_empty() {
            cx.note_hidden();
        }
    }
    Ok(())
}

/// Whether the run's rows during `time` begin and end with new ones, so that no final window has left any there.
async fn is_returning(cx: &Context<'_>, open: OpenWindows, run: &Run<'_>, time: TimeRange) -> Result<bool> {
    if cx.is_pass || cx.causes.has_table_change {
        return Ok(false);
    }
    let tables = run.table.map(|table| vec![table.to_string()]);
    let rows = extent(cx, cx.plan().extent_query(tables.as_deref(), time)).await?.time;
    let has_changed = |time| has_changed(cx, run, time);
    Ok(has_changed(rows.first) && change_context(cx, open, &has_changed).is_new(rows.last_inclusive))
}

/// Each remainder comes with the index of its run.
async fn exclude_remainders(
    cx: &mut Context<'_>,
    open: OpenWindows,
    runs: &mut [Run<'_>],
    remainders: &[(usize, Remainder)],
) -> Result<()> {
    let mut partitions = Vec::new();
    for (index, found) in remainders {
        partitions.push((
            runs.get(*index).invariant("an index of a run is valid")?.children.clone(),
            found.lost_until,
        ));
    }
    let arounds = results_around(cx, &partitions).await?;
    let mut cut = hull([]);
    for (&(index, found), around) in remainders.iter().zip(arounds) {
        let Some(keys) = found.final_keys(around, open) else { continue };
        let run = runs.get_mut(index).invariant("an index of a run is valid")?;
        run.final_keys.push(keys);
        cut = hull([cut, range(keys.first, found.window.last_inclusive)]);
        if change_context(cx, open, &|time| has_changed(cx, run, time)).has_outgrown(found, run.scope) {
            cx.skip_outgrown_window();
        }
    }
    if cut.is_empty() {
        return Ok(());
    }
    if !cx.expiry.summary().hidden.is_empty() {
        cx.note_hidden();
    }
    let plan = cx.plan();
    if let WindowKind::Session { gap_ticks } = plan.window()
        && plan.partitioning() == Partitioning::Other
        && cx.causes.has_table_change
        && runs.iter().any(|run| run.stored.first().is_some_and(|key| *key < cut.first))
    {
        let mut unstored: Vec<TimeRange> = Vec::new();
        for run in runs.iter() {
            unstored.extend(
                run.scope.windows.iter().filter(|window| run.stored.binary_search(&window.first).is_err()),
            );
        }
        let keys = range(cut.first, end_of_moved_sessions(cut.last_inclusive, gap_ticks, unstored));
        runs.iter_mut().for_each(|run| run.final_keys.push(keys));
    }
    Ok(())
}

/// The results of some partitions around a time. Each has its children, or none if it is the only one.
pub(super) async fn results_around(cx: &Context<'_>, partitions: &[(Vec<&str>, i64)]) -> Result<Vec<Around>> {
    let mut arounds = vec![Around::default(); partitions.len()];
    let first = first_results(cx, partitions, &Vec::from_iter(0..partitions.len()), i64::MIN).await?;
    let mut by_time: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
    for (index, ((_, time), first)) in partitions.iter().zip(first).enumerate() {
        if first.is_some_and(|key| key <= *time) {
            by_time.entry(*time).or_default().push(index);
        }
    }
    for (time, indices) in by_time {
        let later = first_results(cx, partitions, &indices, time.saturating_add(1)).await?;
        for (index, next) in indices.into_iter().zip(later) {
            if let Some(around) = arounds.get_mut(index) {
                *around = Around { has_earlier: true, next };
            }
        }
    }
    Ok(arounds)
}

/// The first key from `time` on of the partitions at `indices`.
pub(super) async fn first_results(
    cx: &Context<'_>,
    partitions: &[(Vec<&str>, i64)],
    indices: &[usize],
    time: i64,
) -> Result<Vec<Option<i64>>> {
    let (mut families, mut names) = (Vec::new(), Vec::<String>::new());
    for (children, _) in indices.iter().filter_map(|index| partitions.get(*index)) {
        names.extend(children.iter().map(|child| (*child).to_owned()));
        families.push(children);
    }
    let is_listed = (1..=NAMES_MAX).contains(&names.len());
    let mut keys = first_keys(cx, is_listed.then_some(names.as_slice()), range(time, i64::MAX)).await?;
    keys.retain(|child, _| cx.plan().owns_child(child));
    let mut found = Vec::new();
    for children in families {
        let own = children.iter().filter_map(|child| keys.get(*child)).min();
        found.push(if children.is_empty() { keys.values().min() } else { own }.copied());
    }
    Ok(found)
}

/// The keys of the INTERVAL windows that are not current any more. For other windows, their ends.
pub(super) fn past_keys(cx: &Context<'_>) -> TimeRange {
    let closed_ns = cx.statement.now_ns.saturating_sub(cx.watermark_ns).saturating_sub(CURRENT_NS);
    before(cx.plan().first_open(cx.plan().precision().ticks_from_ns(closed_ns)))
}

/// Excludes the results that have a table's first point after its missing rows. They need the point before it.
async fn exclude_first_points(cx: &mut Context<'_>, children: &Children, runs: &mut [Run<'_>]) -> Result<()> {
    let (plan, past) = (cx.plan(), past_keys(cx));
    let mut last_row: Option<i64> = None;
    let mut tables: Vec<Arc<str>> = Vec::new();
    for run in runs.iter() {
        let [stored, new] = [&run.stored, &run.unstored].map(|keys| keys_within(keys, past).last());
        let Some(&key) = stored.max(new) else { continue };
        last_row = last_row.max(plan.cover_starts(range(key, key)).map(|cover| cover.source.last_inclusive));
        last_row = last_row.max(run.scope.windows.last().map(|window| window.last_inclusive));
        tables.extend(run.table.cloned());
    }
    let Some(limit) = last_row else { return Ok(()) };
    let is_per_table = plan.partitioning() == Partitioning::PerTable;
    if !is_per_table {
        tables = all_tables(cx).await?;
    }
    // A result can have the step to a deleted reading, which only the next one shows.
    let may_precede = is_per_table && (cx.causes.has_delete || cx.finals.ignored_until > Some(limit));
    let points = first_points(cx, &tables, if may_precede { i64::MAX } else { limit }).await?;
    let mut shared: Vec<TimeRange> = Vec::new();
    let all_points = Vec::from_iter(points.values().flatten().filter(|_| !is_per_table).cloned());
    for run in runs.iter_mut() {
        let own = run.table.and_then(|table| points.get(table));
        let keys = results_with(plan, run, own.unwrap_or(&all_points), past);
        if !keys.is_empty() && !cx.expiry.summary().hidden.is_empty() {
            cx.note_hidden();
        }
        let finals = if is_per_table { &mut run.final_keys } else { &mut shared };
        finals.extend(keys.iter().map(|(key, _)| range(*key, *key)));
        run.step_tables = keys;
    }
    // A table may have changed partitions, so the window is final in all.
    shared.sort_unstable_by_key(|keys| keys.first);
    shared.dedup();
    runs.iter_mut().for_each(|run| run.final_keys.extend_from_slice(&shared));
    if plan.window() == WindowKind::Interval {
        Box::pin(followers::exclude(cx, children, runs, &tables, &points, limit)).await?;
    }
    Ok(())
}

/// The names of the source's tables.
pub(super) async fn all_tables(cx: &Context<'_>) -> Result<Vec<Arc<str>>> {
    Ok(by_table(cx, &[(None, TimeRange::ALL)]).await?.into_iter().map(|(table, _)| table).collect())
}

/// The first points of those of `tables` that have lost rows, up to `limit`.
pub(super) async fn first_points(
    cx: &mut Context<'_>,
    tables: &[Arc<str>],
    limit: i64,
) -> Result<FirstPoints> {
    let plan = cx.plan();
    let names: Vec<&str> = tables.iter().map(|table| &**table).filter(|_| plan.has_child_tables()).collect();
    let own = expiry::of_tables(cx, &names).await?;
    let (summary, mut lost) = (cx.expiry.summary(), Vec::new());
    for table in tables {
        let end = own.get(&**table).unwrap_or(&summary).recorded_end();
        lost.extend(end.map(|end| (Arc::clone(table), range(end, end))));
    }
    let goal = Goal { side: Side::After, series: plan.series().len(), limit, max_time: Some(i64::MAX) };
    let mut points = FirstPoints::new();
    for Point { table, ticks, distance_ticks, .. } in Neighbours::new(plan).find(cx, goal, &lost).await? {
        let lost_until = ticks.saturating_sub(distance_ticks);
        let point =
            FirstPoint { table, ticks, lost_until, may_have_step: may_have_step(cx, lost_until, ticks) };
        points.entry(Arc::clone(&point.table)).or_default().push(point);
    }
    Ok(points)
}

/// See [`FirstPoint::may_have_step`].
pub(super) fn may_have_step(cx: &Context<'_>, lost_until: i64, ticks: i64) -> bool {
    let precision = cx.plan().precision();
    let keep_minutes = i64::try_from(cx.expiry.keep.longest_minutes).unwrap_or(i64::MAX);
    let keep_ticks = precision.ticks_from_ns(keep_minutes.saturating_mul(60_000_000_000));
    let steady_since = cx.finals.steady_since_ns.map_or(i64::MAX, |ns| precision.ticks_from_ns(ns));
    ticks < steady_since || ticks.saturating_sub(lost_until) <= keep_ticks
}

/// The keys of the run's `past` results that may have the step to one of `points`, each with the table of that point.
fn results_with(
    plan: &StreamPlan,
    run: &Run<'_>,
    points: &[FirstPoint],
    past: TimeRange,
) -> Vec<(i64, Arc<str>)> {
    let mut keys = Vec::new();
    for point in points.iter().filter(|point| point.may_have_step) {
        let mut add = |starts: TimeRange| {
            keys.extend(keys_within(&run.stored, starts).iter().map(|key| (*key, Arc::clone(&point.table))));
        };
        if plan.window() == WindowKind::Interval {
            add(plan.starts(range(point.ticks, point.ticks)).intersect(past));
        }
        for window in run.scope.windows.iter().filter(|window| window.contains(point.ticks)) {
            if past.contains(window.last_inclusive) {
                add(range(window.first, window.first));
            }
        }
    }
    keys
}
