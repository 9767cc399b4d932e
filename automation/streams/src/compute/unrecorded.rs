//! Finds what expiry has deleted before format 11, which left no record of it.
//!
//! The vgroups have only loose bounds. Freezing all windows before them would end corrections of complete data. So there
//! must also be a result whose window has no rows.

use model::Result;

use super::context::Context;
use super::expiry::Searched;
use super::extent::{has_results, source_extent};
use super::ranges::{before, range};

/// Searches once for each KEEP. A thorough search also spares the results before the oldest stored row.
pub(super) async fn search(cx: &mut Context<'_>, is_thorough: bool) -> Result<()> {
    let wanted = if is_thorough { Searched::Possible } else { Searched::Likely };
    // A DELETE leaves such results too, until it has been processed.
    if cx.expiry.searched >= wanted || (cx.causes.has_delete && !is_thorough) {
        return Ok(());
    }
    if let Some(bounds) = cx.expiry.unrecorded() {
        let mut missing_before = cx.expiry.missing_before;
        if let Some(found) = survey(cx, bounds.likely_before).await?
            && (found.has_earlier_results || found.has_later_results)
        {
            missing_before = missing_before.max(bounds.likely_before);
        }
        if is_thorough
            && let Some(found) = survey(cx, bounds.before).await?
            && found.has_earlier_results
        {
            missing_before = missing_before.max(found.first_row);
        }
        cx.expiry.missing_before = missing_before;
    }
    cx.expiry.searched = wanted;
    Ok(())
}

/// How the results lie to the visible source rows.
struct Survey {
    /// The bound of the survey if there is no row.
    first_row: i64,
    has_earlier_results: bool,
    has_later_results: bool,
}

/// Looks at the times before `bound`. `None` if they have no results.
async fn survey(cx: &Context<'_>, bound: i64) -> Result<Option<Survey>> {
    let (plan, visible) = (cx.plan(), range(cx.expiry.edge(cx.expiry.keep.shortest_minutes), i64::MAX));
    let keys = visible.intersect(before(plan.first_open(bound)));
    if !has_results(cx, keys).await? {
        return Ok(None);
    }
    let rows = source_extent(cx, None, visible.intersect(before(bound))).await?.time;
    let first_row = rows.first.min(bound);
    let has_earlier_results = has_results(cx, keys.intersect(before(plan.first_open(first_row)))).await?;
    let later = keys.intersect(range(rows.last_inclusive.saturating_add(1), i64::MAX));
    Ok(Some(Survey { first_row, has_earlier_results, has_later_results: has_results(cx, later).await? }))
}
