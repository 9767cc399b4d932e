//! Finds the stored rows of each table that are past its KEEP.

use std::collections::HashMap;
use std::sync::Arc;

use model::Result;
use query::source::TimeRange;

use super::children::Children;
use super::context::{Context, NAMES_MAX};
use super::extent::{all_tables, first_keys, table_extents};
use super::ranges::{NONE, before, hull, range};
use super::retention;
use crate::source_keep::own_keeps;

/// The expired rows of one table.
#[derive(Clone, Debug)]
pub(super) struct Expired {
    pub table: Arc<str>,
    pub rows: TimeRange,
    pub keep_minutes: u64,
    /// Where its KEEP ends.
    pub edge: i64,
}

/// The tables that have expired rows at `now_ns`.
pub(super) async fn at(cx: &mut Context<'_>, now_ns: i64) -> Result<Vec<Expired>> {
    let own = Box::pin(unusual_keeps(cx)).await?;
    let options = &cx.expiry.database.options;
    let mut by_keep: HashMap<u64, Vec<String>> = HashMap::new();
    own.iter().for_each(|(table, minutes)| by_keep.entry(*minutes).or_default().push(table.to_string()));
    let listed = by_keep
        .iter()
        .flat_map(|(minutes, tables)| tables.chunks(NAMES_MAX).map(|part| (*minutes, Some(part))));
    let mut expired = Vec::new();
    for (keep_minutes, tables) in Vec::from_iter(listed.chain([(cx.expiry.usual_minutes(), None)])) {
        let edge = *options.accepted_ticks_within(keep_minutes, now_ns).start();
        for (table, rows) in table_extents(cx, tables, before(edge)).await? {
            if tables.is_some() || !own.contains_key(&*table) {
                expired.push(Expired { table, rows, keep_minutes, edge });
            }
        }
    }
    Ok(expired)
}

/// The children that may not have the usual KEEP, with theirs.
async fn unusual_keeps(cx: &mut Context<'_>) -> Result<HashMap<Arc<str>, u64>> {
    let usual = cx.expiry.usual_minutes();
    if !(cx.expiry.keep.depends_on_policy && cx.plan().has_child_tables()) {
        let own = own_keeps(&cx.expiry.stream, &cx.expiry.database.options);
        return Ok(own.into_iter().map(|(table, minutes)| (table.into(), minutes)).collect());
    }
    let tables = all_tables(cx).await?;
    let keeps =
        retention::of_tables(cx, &tables).await?.into_iter().map(|(table, of)| (table, of.keep_minutes));
    Ok(keeps.filter(|(_, minutes)| *minutes != usual).collect())
}

/// What a stream's first horizons cover: the rows that were `expired` at `now_ns`, and the results that are older than any
/// row. Those may come from another source, or from rows that expired before format 11, under a shorter KEEP than today's.
pub(super) async fn before_stream(
    cx: &Context<'_>,
    children: &Children,
    expired: Vec<Expired>,
    now_ns: i64,
    is_upgraded: bool,
) -> Result<HashMap<Arc<str>, TimeRange>> {
    let mut hidden: HashMap<_, _> = expired.into_iter().map(|of| (of.table, of.rows)).collect();
    let (plan, options) = (cx.plan(), &cx.expiry.database.options);
    let kept_from =
        plan.first_open(*options.accepted_ticks_within(cx.expiry.keep.longest_minutes, now_ns).start());
    let recorded_from = cx.expiry.recorded_from();
    let mut results = first_keys(cx, None, before(kept_from.max(plan.first_open(recorded_from)))).await?;
    results.retain(|child, _| plan.owns_child(child));
    let Some(oldest) = results.values().min().copied() else { return Ok(hidden) };
    // A variable window can have begun long ago, and need its hidden rows. Only release 0.4.0 has left those out.
    let has_live_rows = plan.window().is_variable() && !is_upgraded;
    let live = if has_live_rows { std::mem::take(&mut hidden) } else { HashMap::new() };
    let all_live = hull(live.values().copied());
    let stored = if recorded_from > kept_from {
        table_extents(cx, None, before(recorded_from)).await?
    } else {
        HashMap::new()
    };
    let all_stored = hull(stored.values().copied());
    for table in all_tables(cx).await? {
        let family = children.family(&table);
        let own = family.iter().filter_map(|child| results.get(*child)).min().copied();
        let (first, live, stored) = if family.is_empty() {
            (Some(oldest), Some(&all_live), Some(&all_stored))
        } else {
            (own, live.get(&table), stored.get(&table))
        };
        if let Some(first) = first {
            let first_row = stored.map_or(i64::MAX, |rows| rows.first).min(recorded_from);
            let unrecorded_end = if first < plan.first_open(first_row) { first_row } else { i64::MIN };
            let end = plan.first_row_from(kept_from).max(unrecorded_end);
            let end = end.min(live.map_or(i64::MAX, |rows| rows.first));
            let rows = hidden.entry(table).or_insert(NONE);
            *rows = hull([*rows, range(plan.first_row_from(first), end - 1)]);
        }
    }
    Ok(hidden)
}
