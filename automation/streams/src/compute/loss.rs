//! Makes the windows final that have lost rows although no horizon had passed them.
//!
//! That happens if expiry did not wait for the stream, if DELETE or DROP TABLE has removed hidden rows, after some restores,
//! and before a stream has stored its first horizons.

use std::collections::HashMap;
use std::sync::Arc;

use model::Result;
use query::source::TimeRange;
use query::stream::Partitioning;

use super::bound::{self, Bound};
use super::children::Children;
use super::context::{Context, NAMES_MAX};
use super::expiry::Loss;
use super::extent::{all_tables, table_extents};
use super::horizons::{Owner, owner_of};
use super::raise::Raise;
use super::ranges::{NONE, after, before, hull, range};
use super::retention::{self, TableLoss};
use crate::source_keep::cut_off;

/// What the tables of one final range have lost.
#[derive(Debug)]
struct Lost {
    rows: TimeRange,
    /// The tables that lack rows from their horizon on.
    tables: Vec<Arc<str>>,
    /// Whether a vgroup has recorded some of it.
    is_recorded: bool,
    /// Whether the stream had not allowed that.
    is_unexpected: bool,
}

impl Lost {
    const NONE: Self = Self { rows: NONE, tables: Vec::new(), is_recorded: false, is_unexpected: false };
}

/// For a job that has read `tables`, or all, from `first_row` on. Returns whether more windows are final now.
pub(super) async fn after_read(
    cx: &mut Context<'_>,
    children: &Children,
    tables: Option<Vec<Arc<str>>>,
    first_row: i64,
) -> Result<bool> {
    let summary = retention::summary(cx).await?;
    let first_row = if cx.plan().reads_previous_row() { i64::MIN } else { first_row };
    if !summary.reaches(first_row) || is_final(cx, None, summary.time()) {
        return Ok(false);
    }
    // The shared range needs the readings of all tables.
    let Some(tables) =
        tables.filter(|tables| tables.iter().all(|table| owner_of(cx.plan(), table).is_some()))
    else {
        return check_all(cx, children, HashMap::new()).await;
    };
    let losses = retention::of_tables(cx, &tables).await?;
    cover(cx, children, losses, HashMap::new()).await
}

/// Also notices dropped tables. `hidden` has rows that are stored, but count as lost. Returns as [`after_read`] does.
pub(super) async fn check_all(
    cx: &mut Context<'_>,
    children: &Children,
    hidden: HashMap<Arc<str>, TimeRange>,
) -> Result<bool> {
    if retention::summary(cx).await? == Loss::NONE && hidden.is_empty() && cx.horizons.all().is_empty() {
        return Ok(false);
    }
    let tables = all_tables(cx).await?;
    let losses = retention::of_tables(cx, &tables).await?;
    cx.horizons.note_drops(&|name, uid| losses.get(name).is_none_or(|table| table.uid != uid));
    cover(cx, children, losses, hidden).await
}

fn is_final(cx: &Context<'_>, table: Option<&str>, rows: TimeRange) -> bool {
    let known = cx.horizons.range(table);
    hull([known, cx.plan().starts(rows)]) == known
}

async fn cover(
    cx: &mut Context<'_>,
    children: &Children,
    mut tables: HashMap<Arc<str>, TableLoss>,
    hidden: HashMap<Arc<str>, TimeRange>,
) -> Result<bool> {
    add_predecessors(cx, children, &mut tables).await?;
    if tables.is_empty() && cx.plan().partitioning() != Partitioning::PerTable {
        // The shared range outlives the last table.
        let (uid, keep_minutes) = (cx.expiry.stream.source_uid, cx.expiry.keep.usual_minutes);
        tables.insert(Arc::from(""), TableLoss { uid, keep_minutes, loss: Loss::NONE });
    }
    let mut lost = by_owner(cx, &tables, &hidden);
    lost.retain(|owner, lost| !is_final(cx, owner.as_deref(), lost.rows));
    if lost.is_empty() {
        return Ok(false);
    }
    let bound = |lost: &Lost| Bound { keys: cx.plan().starts(lost.rows), has_results: false };
    let mut bounds: HashMap<_, _> = lost.iter().map(|(owner, lost)| (owner.clone(), bound(lost))).collect();
    Box::pin(bound::widen(cx, children, &mut bounds)).await?;
    forget_stale_readings(cx, &lost, &bounds).await?;
    let mut unreported = Vec::new();
    for (owner, lost) in &lost {
        let has_results = bounds.get(owner).is_some_and(|bound| bound.has_results);
        if !cx.is_new && (lost.is_unexpected || (has_results && lost.is_recorded)) {
            cx.note_final(owner.as_deref(), cx.plan().starts(lost.rows).last_inclusive);
        } else if has_results {
            unreported.extend(lost.tables.iter().filter_map(|table| tables.get_key_value(table)));
        }
    }
    let keys = bounds.into_iter().map(|(owner, bound)| (owner, bound.keys)).collect();
    Raise::prepare(cx, keys).await?.apply(cx);
    unreported.into_iter().for_each(|(name, table)| cx.horizons.note_lost_readings(name, table.uid));
    retention::confirm(cx).map(|()| true)
}

/// A step from a table's stored readings would repeat those of its lost rows, if they have results and no later row
/// becomes final.
async fn forget_stale_readings(
    cx: &mut Context<'_>,
    lost: &HashMap<Owner, Lost>,
    bounds: &HashMap<Owner, Bound>,
) -> Result<()> {
    let (plan, mut passed) = (cx.plan(), Vec::new());
    for (owner, bound) in bounds.iter().filter(|(_, bound)| bound.has_results) {
        let tables = lost.get(owner).into_iter().flat_map(|lost| &lost.tables);
        for table in tables.filter(|table| cx.horizons.has_readings(table)) {
            let rows = before(plan.first_row_from(after(bound.keys).first));
            passed.push((table, rows.intersect(range(cx.horizons.bound(plan, table).horizon, i64::MAX))));
        }
    }
    let time = hull(passed.iter().map(|(_, rows)| *rows));
    let stored = if time.is_empty() { HashMap::new() } else { table_extents(cx, None, time).await? };
    for (table, rows) in passed {
        if !stored.get(table).is_some_and(|stored| rows.contains(stored.first)) {
            cx.horizons.forget_readings(table);
        }
    }
    Ok(())
}

fn by_owner(
    cx: &Context<'_>,
    tables: &HashMap<Arc<str>, TableLoss>,
    hidden: &HashMap<Arc<str>, TimeRange>,
) -> HashMap<Owner, Lost> {
    let (plan, options) = (cx.plan(), &cx.expiry.database.options);
    // Expiry deletes only final rows before this, but a vgroup with many tables records one range for several of them.
    let is_expected = |loss: Loss, keep_minutes: u64| {
        let cut_off = cx.hold.map_or(i64::MIN, |hold| cut_off(options, keep_minutes, hold.until_ns));
        loss.deleted.is_empty() || loss.deleted.last_inclusive < cut_off
    };
    let mut lost: HashMap<Owner, Lost> = HashMap::new();
    for (table, &TableLoss { uid, keep_minutes, mut loss }) in tables {
        let owner = owner_of(plan, table);
        if owner.is_some() && cx.horizons.knows(table, uid) && is_expected(loss, keep_minutes) {
            loss.deleted = NONE;
        }
        // The summary also has the rows of dropped tables.
        let all = if owner.is_some() { loss } else { cx.expiry.summary() };
        let is_recorded = !is_final(cx, owner.as_deref(), all.deleted);
        // After a change of KEEP, only a result tells a shared record from a loss of this table.
        let may_be_shared = owner.is_some() && all.deleted.last_inclusive < cx.horizons.all().last_inclusive;
        let found = lost.entry(owner).or_insert(Lost::NONE);
        found.rows = hull([found.rows, all.time(), hidden.get(table).copied().unwrap_or(NONE)]);
        found.is_recorded |= is_recorded;
        found.is_unexpected |=
            is_recorded && !is_expected(all, keep_minutes) && !(may_be_shared && cx.hold.is_none());
        if loss.reaches(cx.horizons.bound(plan, table).horizon) {
            found.tables.push(Arc::clone(table));
        }
    }
    lost
}

/// A child that is older than its table has the results of a dropped table of that name, whose loss only the summary has.
async fn add_predecessors(
    cx: &Context<'_>,
    children: &Children,
    tables: &mut HashMap<Arc<str>, TableLoss>,
) -> Result<()> {
    let (summary, mut sources, mut targets) = (cx.expiry.summary(), Vec::new(), Vec::new());
    for (name, table) in tables.iter().filter(|(_, table)| table.loss != summary) {
        if !cx.horizons.knows(name, table.uid) {
            for child in children.family(name) {
                sources.push(Arc::clone(name));
                targets.push((cx.target_database.id, child));
            }
        }
    }
    for (sources, targets) in sources.chunks(NAMES_MAX).zip(targets.chunks(NAMES_MAX)) {
        let names = Vec::from_iter(sources.iter().map(|name| (cx.expiry.database.id, &**name)));
        let found = cx.engine.lookup_tables(&names).await?;
        let found = found.into_iter().zip(cx.engine.lookup_tables(targets).await?);
        for (name, (table, child)) in sources.iter().zip(found) {
            if child
                .is_some_and(|child| table.is_none_or(|table| child.create_time_ns < table.create_time_ns))
                && let Some(table) = tables.get_mut(name)
            {
                table.loss.assumed = hull([table.loss.assumed, summary.time()]);
            }
        }
    }
    Ok(())
}
