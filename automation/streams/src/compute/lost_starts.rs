//! Reports the EVENT and COUNT windows whose start may be among the missing rows. No remaining row can tell it.

use model::Result;
use query::stream::{Partitioning, WindowKind};

use super::context::Context;
use super::final_keys::{Run, has_changed, results_around};
use super::finality::{Loss, keys_within};
use super::ranges::range;
use super::scope::OpenWindows;

/// Sets [`Run::ignored_key`] if the first END row after the missing rows is new, and no window has all rows before it.
pub(super) fn report_event(cx: &mut Context<'_>, run: &mut Run<'_>, loss: Loss) {
    // Otherwise each new table would look like one that has lost rows.
    if cx.plan().window() != WindowKind::Event || !cx.expiry.knows_tables() {
        return;
    }
    let (scope, Some(lost_until)) = (run.scope, loss.recorded_end()) else { return };
    let Some(rows) = scope.segments.iter().find(|rows| rows.last_inclusive > lost_until) else { return };
    let end = rows.last_inclusive;
    let is_new = if cx.is_pass || cx.causes.has_table_change {
        cx.settled_until > i64::MIN && end > cx.settled_until
    } else {
        end > cx.replayed_until && has_changed(cx, run, end)
    };
    // A delayed window has left the scope.
    let is_covered = !scope.keys.contains(rows.first)
        || scope.windows.iter().any(|window| window.contains(rows.first))
        || !keys_within(&run.stored, range(lost_until.saturating_add(1), end)).is_empty();
    if is_new && end >= scope.dirty.first && !is_covered {
        run.ignored_key = run.ignored_key.max(Some(rows.first));
        if !loss.hidden.is_empty() {
            cx.note_hidden();
        }
    }
}

/// Sets [`Run::ignored_key`] where a count begins at the oldest remaining row instead of at a result. Partitions that are
/// not tables share one query, which always does. With WINDOW_CLOSE, so does a table that has no result after its missing
/// rows, because the start of its open window is not stored.
pub(super) async fn report_counts(cx: &Context<'_>, open: OpenWindows, runs: &mut [Run<'_>]) -> Result<()> {
    let is_shared = cx.plan().partitioning() == Partitioning::Other;
    if !matches!(cx.plan().window(), WindowKind::Count { .. }) || (!is_shared && open != OpenWindows::Omit) {
        return Ok(());
    }
    let (mut counted, mut partitions) = (Vec::new(), Vec::new());
    for (index, run) in runs.iter().enumerate() {
        let scope = run.scope;
        if let (Some(lost_until), Some(first), Some(last)) =
            (scope.lost_until, scope.segments.first(), scope.windows.last())
            && (is_shared || scope.count_from == lost_until.saturating_add(1))
        {
            counted.push((index, first.first, last.first));
            partitions.push((run.children.clone(), lost_until));
        }
    }
    if partitions.is_empty() {
        return Ok(());
    }
    for ((index, first, last), around) in counted.into_iter().zip(results_around(cx, &partitions).await?) {
        let is_shifted = if is_shared { around.next != Some(first) } else { around.next.is_none() };
        if let Some(run) = runs.get_mut(index).filter(|_| around.has_earlier && is_shifted) {
            run.ignored_key = run.ignored_key.max(Some(last));
        }
    }
    Ok(())
}
