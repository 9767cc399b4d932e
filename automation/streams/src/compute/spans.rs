//! Divides the changes of a piece into those before their final range, and those from its horizon on.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Result;
use query::source::{ScanBounds, TimeRange};

use super::children::Children;
use super::context::Context;
use super::extent::{first_keys, table_extents};
use super::part::Part;
use super::ranges::{before, hull, range};

/// Parts that are computed from the same rows.
pub(super) struct Span {
    pub parts: Vec<Part>,
    pub bounds: ScanBounds,
}

/// The span from the horizons on comes last.
pub(super) async fn of(cx: &mut Context<'_>, children: &Children, parts: Vec<Part>) -> Result<Vec<Span>> {
    let plan = cx.plan();
    let allowed = cx.cut_at.map_or(TimeRange::ALL, before);
    let (mut earlier, mut later) = (Vec::new(), Vec::new());
    for part in parts {
        let finals = cx.horizons.range(part.table_name());
        let ignored = part
            .dirty
            .ranges()
            .iter()
            .rev()
            .map(|dirty| dirty.intersect(finals))
            .find(|keys| !keys.is_empty());
        // With stored horizons, a change is counted when it is noted.
        if let Some(keys) = ignored.filter(|_| cx.has_backlog) {
            cx.note_left_out(part.table_name(), plan.starts(keys).last_inclusive);
        }
        if !finals.is_empty() && part.dirty.hull().first < finals.first {
            earlier.extend(part.clone().within(before(finals.first).intersect(allowed)));
        }
        let live = cx.horizons.live(part.table_name());
        later.extend(part.within(live.intersect(allowed)));
    }
    let mut by_end: BTreeMap<i64, Vec<Part>> = BTreeMap::new();
    for part in occupied(cx, children, earlier).await? {
        by_end.entry(part.live.last_inclusive).or_default().push(part);
    }
    let mut spans = Vec::new();
    for (last_key, parts) in by_end {
        let rows = plan.cover_starts(range(i64::MIN, last_key)).map(|cover| cover.source);
        spans.extend(rows.map(|rows| Span { parts, bounds: ScanBounds::within(rows) }));
    }
    if !later.is_empty() {
        let tables: Option<Vec<Arc<str>>> =
            later.iter().map(|part| Some(Arc::clone(&part.table.as_ref()?.0))).collect();
        let mut bounds = cx.horizons.bounds(plan, tables.as_deref());
        bounds.time = bounds.time.intersect(allowed);
        spans.push(Span { parts: later, bounds });
    }
    Ok(spans)
}

/// Leaves out the tables that have neither rows nor results before their final range. Most have none.
async fn occupied(cx: &Context<'_>, children: &Children, mut parts: Vec<Part>) -> Result<Vec<Part>> {
    let Some(cover) = cx.plan().cover_starts(hull(parts.iter().map(|part| part.live))) else {
        return Ok(parts);
    };
    let tables = children.restrict(parts.iter().filter_map(Part::table_name));
    let rows = table_extents(cx, tables.as_deref(), cover.source).await?;
    let names =
        children.restrict(parts.iter().filter_map(Part::table_name).flat_map(|table| children.family(table)));
    let results = first_keys(cx, names.as_deref(), cover.keys).await?;
    parts.retain(|part| {
        let is_early = |key: i64| key <= part.live.last_inclusive;
        part.table_name().is_none_or(|table| {
            rows.get(table).is_some_and(|rows| is_early(cx.plan().first_open(rows.first)))
                || children
                    .family(table)
                    .iter()
                    .any(|child| results.get(*child).copied().is_some_and(is_early))
        })
    });
    Ok(parts)
}
