//! Reports a broken invariant in the lookup of a table, which has no way to return an error.

use model::invariant::Invariant as _;

/// Returns `value`. If it is `None`, a debug build panics and a release build logs the internal error.
#[inline]
#[track_caller]
pub(super) fn logged<T>(value: Option<T>, expected: &str) -> Option<T> {
    value.invariant(expected).inspect_err(|error| tracing::error!(%error, "cannot read a table")).ok()
}
