//! Recognizes what the source's KEEP has left of a SESSION or STATE window.
//!
//! The remaining rows form a window with a later start. Its result would overlap the stored one, so it is not written.

use model::Result;
use query::stream::WindowKind;

use super::children::Children;
use super::context::Context;
use super::extent::first_keys;
use super::ranges::range;
use super::scope::{OpenWindows, Scope};

/// Removes such windows from `scopes`, each of which comes with the name of its target child.
pub(super) async fn exclude(
    cx: &mut Context<'_>,
    children: &Children,
    open: OpenWindows,
    mut scopes: Vec<(&str, &mut Scope)>,
) -> Result<()> {
    let (kept_from, kind) = (cx.source_kept_from, cx.plan().window());
    scopes.retain(|(_, scope)| may_be_cut(kind, scope, kept_from));
    if scopes.is_empty() {
        return Ok(());
    }
    let names = children.restrict(scopes.iter().map(|(child, _)| *child));
    let expired = first_keys(cx, names.as_deref(), range(i64::MIN, kept_from.saturating_sub(1))).await?;
    scopes.retain(|(child, _)| expired.contains_key(*child));
    if scopes.is_empty() {
        return Ok(());
    }
    let intact = first_keys(cx, names.as_deref(), range(kept_from, i64::MAX)).await?;
    // With WINDOW_CLOSE, a state that no result follows has not been written yet.
    let is_last_written = open != OpenWindows::Omit || kind != WindowKind::State;
    for (child, scope) in scopes {
        let Some(window) = scope.first_window else { continue };
        if intact.get(child).map_or(is_last_written, |key| *key > window.first) {
            scope.keys.clip(range(window.last_inclusive.saturating_add(1), i64::MAX));
            cx.skip_expired_window();
        }
    }
    Ok(())
}

/// Whether the run would write the partition's first window, and expired rows may have belonged to it.
fn may_be_cut(kind: WindowKind, scope: &Scope, kept_from: i64) -> bool {
    let Some(window) = scope.first_window.filter(|window| scope.keys.contains(window.first)) else {
        return false;
    };
    let has_no_boundary = match kind {
        WindowKind::Session { gap_ticks } => window.first.saturating_sub(gap_ticks) < kept_from,
        WindowKind::State => true,
        _ => false,
    };
    // A window that begins with the new rows is new, even if all earlier rows have expired.
    has_no_boundary && (window.first < scope.dirty_from || scope.dirty_from < kept_from)
}
