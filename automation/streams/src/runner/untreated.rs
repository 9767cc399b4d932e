//! Counts the rows that RESUME STREAM IGNORE UNTREATED has skipped. The stream does that beside its work, because the
//! statement must not wait for a backlog of any size to be read.

use engine::Engine;
use model::Result;
use model::stream::{Stream, Untreated};
use vnode::changes::{Change, ChangesRequest};

/// Reads one batch of the last range, removes it from `ranges`, and returns its number of rows.
pub(super) async fn count_some(engine: &Engine, stream: &Stream, ranges: &mut Vec<Untreated>) -> Result<u64> {
    let Some(range @ Untreated { vgroup, from, end }) = ranges.pop() else { return Ok(0) };
    if engine.cache().catalog().database_of(vgroup).is_none() {
        return Ok(0);
    }
    let (relation, child) = (stream.source_relation(), stream.source_child());
    let request = ChangesRequest { relation, child, from, gap_ticks: i64::MAX };
    let batch = match engine.vnode(vgroup)?.read_changes(request).await {
        Ok(batch) => batch,
        Err(error) if error.may_retry() => return Err(error),
        // Skipping is the remedy for a damaged WAL, so it must not fail on one.
        Err(error) => {
            tracing::warn!(stream = stream.name, %vgroup, %error, "cannot count the skipped rows");
            return Ok(0);
        }
    };
    let is_skipped = |version| end.is_none_or(|end| version < end);
    if !batch.is_caught_up() && is_skipped(batch.next) {
        ranges.push(Untreated { from: batch.next, ..range });
    }
    let changes =
        batch.records.iter().filter(|record| is_skipped(record.version)).flat_map(|record| &record.changes);
    let rows = |change: &Change| if let Change::Rows { spacing, .. } = change { spacing.rows() } else { 0 };
    Ok(changes.map(rows).sum())
}
