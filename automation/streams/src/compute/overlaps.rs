//! Reports the writes that may count rows of a final SESSION, STATE or EVENT window again.
//!
//! A target has no window ends, and a change does not tell a new row from an overwritten one. So [`super::fragments`] cannot
//! recognize every part of a final window. Withholding the others too would cost late and unprocessed rows their results.

use model::Result;
use model::invariant::Invariant as _;
use query::stream::{Partitioning, WindowKind};

use super::boundaries::has_boundaries;
use super::context::Context;
use super::final_keys::{Run, cut_until, has_changed, results_around, session_gap};
use super::finality::keys_within;
use super::ranges::range;
use super::scope::OpenWindows;

/// The last time of a missing row, if a job that reads only recent rows, from `first_row` on, may still meet a part of a
/// final window. That takes a cut which the stream has not read as a change of those rows.
pub(super) fn earlier_loss(cx: &Context<'_>, first_row: i64) -> Option<i64> {
    let may_be_unread = cx.is_pass || first_row <= cx.plan().precision().ticks_from_ns(cx.created_ns);
    if may_be_unread && has_boundaries(cx.plan()) { cx.expiry.summary().end() } else { None }
}

/// Sets [`Run::ignored_key`]. `written` has the run and the key of each result that the job writes.
pub(super) async fn report(
    cx: &Context<'_>,
    open: OpenWindows,
    runs: &mut [Run<'_>],
    written: &[(usize, i64)],
) -> Result<()> {
    let moved_until = moved_until(cx, runs);
    let mut uncertain = Vec::new();
    // The keys that have no live result before them in their scope, by run.
    let mut unconfirmed = vec![Vec::new(); runs.len()];
    for &(index, key) in written {
        let run = runs.get(index).invariant("an index of a run is valid")?;
        let Some(lost_until) = run.lost_until.filter(|end| *end < key) else { continue };
        if Some(key) <= moved_until {
            uncertain.push((index, key));
        } else if may_have_counted_rows(cx, open, run, key) {
            match keys_within(&run.stored, range(lost_until.saturating_add(1), key)).last() {
                // A late row has joined that result to a final window.
                Some(&previous) => uncertain.extend(run.is_final(previous).then_some((index, key))),
                None if run.stored.binary_search(&key).is_ok() => {}
                None => unconfirmed.get_mut(index).into_iter().for_each(|keys| keys.push(key)),
            }
        }
    }
    if cx.causes.has_replay && (cx.is_change() || cx.may_move_results()) {
        uncertain
            .extend(runs.iter().enumerate().filter_map(|(index, run)| Some((index, last_replayed(run)?))));
    }
    let (mut asked, mut partitions) = (Vec::new(), Vec::new());
    for (index, (run, keys)) in runs.iter().zip(unconfirmed).enumerate() {
        if let Some(lost_until) = run.lost_until.filter(|_| !keys.is_empty()) {
            partitions.push((run.children.clone(), lost_until));
            asked.push((index, keys));
        }
    }
    if !partitions.is_empty() {
        for ((index, keys), around) in asked.into_iter().zip(results_around(cx, &partitions).await?) {
            let follows_final = |key: &i64| around.has_earlier && around.next.is_none_or(|next| *key < next);
            uncertain.extend(keys.into_iter().filter(follows_final).map(|key| (index, key)));
        }
    }
    for (index, key) in uncertain {
        if let Some(run) = runs.get_mut(index) {
            run.ignored_key = run.ignored_key.max(Some(key));
        }
    }
    Ok(())
}

/// The run's last result, if the remainder of a final window precedes it. A crash may have lost the report of its write.
fn last_replayed(run: &Run<'_>) -> Option<i64> {
    let after = run.lost_until?.saturating_add(1);
    let stored = keys_within(&run.stored, range(after, i64::MAX));
    let unconfirmed = after..*stored.first()?;
    let mut starts = run.scope.windows.iter().map(|window| window.first);
    let has_remainder = starts.any(|start| unconfirmed.contains(&start) && run.is_final(start));
    stored.last().copied().filter(|_| has_remainder)
}

/// The last start of a session that can have got rows of a final one from another partition.
fn moved_until(cx: &Context<'_>, runs: &[Run<'_>]) -> Option<i64> {
    if cx.plan().partitioning() != Partitioning::Other || !cx.may_move_results() {
        return None;
    }
    let last_final = runs.iter().flat_map(|run| &run.final_keys).map(|keys| keys.last_inclusive).max();
    last_final.map(|key| key.saturating_add(session_gap(cx.plan()))).max(cut_until(cx))
}

/// Whether an earlier result can have rows of the window at `key`.
fn may_have_counted_rows(cx: &Context<'_>, open: OpenWindows, run: &Run<'_>, key: i64) -> bool {
    // Nothing tells old rows from new ones in a new stream or a recomputation.
    if cx.settled_until == i64::MIN || cx.is_pass {
        return true;
    }
    // Without a DELETE, a late session begins with a new row, and one that closes has had no result.
    let is_own_session = matches!(cx.plan().window(), WindowKind::Session { .. })
        && !cx.causes.has_delete
        && run.scope.dirty.first >= key
        && (open != OpenWindows::Write || has_changed(cx, run, key));
    key <= cx.settled_until.max(cx.history_until) && !is_own_session
}
