//! Reads from storage what `closing` does not know of some tables: their newest rows, and their groups.

use std::collections::HashMap;
use std::sync::Arc;

use model::Result;
use query::source::TimeRange;
use query::stream::TableGroup;

use super::context::{Context, NAMES_MAX, names_of};
use super::extent::{source_extent, table_extents};
use super::ranges::{NONE, after, range};
use super::schedule::Schedule;

/// After an error, the lookup is still due.
pub(super) async fn run(cx: &Context<'_>, schedule: &mut Schedule) -> Result<()> {
    let (plan, now_ns) = (cx.plan(), cx.statement.now_ns);
    // A future row passes no window until the clock has reached it.
    let limit = plan.precision().ticks_from_ns(now_ns).max(schedule.max_time().unwrap_or(i64::MIN));
    let unnoted = schedule.closing.lookup.unnoted;
    let processed = range(schedule.min_time().unwrap_or(i64::MIN), i64::MAX);
    if !unnoted.is_empty() {
        for (table, rows) in extents(cx, None, range(unnoted.first, limit)).await? {
            let keys = plan.starts(rows).intersect(processed);
            schedule.note_stored_row(plan, &table, rows.last_inclusive, keys, now_ns);
        }
        for (table, rows) in extents(cx, None, unnoted.intersect(after(range(limit, limit)))).await? {
            schedule.closing.note_stored(
                plan,
                &table,
                i64::MIN,
                plan.starts(rows).intersect(processed),
                now_ns,
            );
        }
    }
    let lookup = &schedule.closing.lookup;
    let (names, first) = (Vec::from_iter(lookup.tables.iter().map(ToString::to_string)), lookup.tables_from);
    let mut groups = HashMap::new();
    if !names.is_empty() {
        let names = (names.len() <= NAMES_MAX).then_some(names.as_slice());
        for (table, rows) in extents(cx, names, range(first, limit)).await? {
            schedule.note_stored_row(plan, &table, rows.last_inclusive, NONE, now_ns);
        }
        if plan.has_table_groups() {
            groups = table_groups(cx, names).await?;
        }
    }
    if schedule.closing.unnoted_max.is_none() && first < i64::MAX && !plan.has_table_groups() {
        let later = source_extent(cx, None, range(first, i64::MAX)).await?;
        schedule.closing.unnoted_max = Some(later.time.last_inclusive.max(first));
    }
    schedule.closing.end_lookup(&groups);
    Ok(())
}

async fn extents(
    cx: &Context<'_>,
    tables: Option<&[String]>,
    time: TimeRange,
) -> Result<HashMap<Arc<str>, TimeRange>> {
    if time.is_empty() { Ok(HashMap::new()) } else { table_extents(cx, tables, time).await }
}

async fn table_groups(cx: &Context<'_>, tables: Option<&[String]>) -> Result<HashMap<Arc<str>, TableGroup>> {
    let (mut result, mut groups) = (cx.query(cx.plan().table_groups_query(tables)).await?, HashMap::new());
    while let Some(batch) = result.query.next().await.transpose()? {
        for (row, name) in names_of(batch.columns().first())?.iter().enumerate() {
            if let Some(name) = name {
                groups.insert(name.into(), TableGroup::listed(&batch, row)?);
            }
        }
    }
    Ok(groups)
}
