//! Deletes the payloads and rows of a vgroup that no session needs any more.
//!
//! Each pass starts from what is stored, so a crash or a failover only delays it. Its deletions need no fence: they rest on
//! written states, and a message that is no longer pending never becomes pending again.

use std::collections::BTreeSet;

use engine::service::CheckedStable;
use model::{Result, VgroupId};

use super::node::Node;
use super::owner::Owner;
use super::protocol::Call;
use super::{payload_table, table};

/// The payloads whose lists of copies are in memory together.
const PAYLOADS_PER_STEP: usize = 64;
/// Each DELETE leaves a tombstone, which costs every scan a little. So a smaller run of rows stays until it has grown, or
/// KEEP removes it.
const DELETE_BYTES_MIN: u64 = 256 << 10;
const DELETES_PER_PASS: usize = 32;

/// Runs one pass on the leader of `vgroup`. Returns the bytes that it has deleted.
pub(super) async fn reclaim(node: &Node, vgroup: VgroupId, owner: &Owner) -> u64 {
    let mut bytes = 0;
    let rows = delete_rows(node, vgroup, owner, &mut bytes).await;
    let payloads = drop_payloads(node, vgroup, owner, &mut bytes).await;
    if let Err(error) = rows.and(payloads) {
        tracing::debug!(%vgroup, %error, "cannot delete the finished messages of MQTT sessions, will retry");
    }
    bytes
}

async fn delete_rows(node: &Node, vgroup: VgroupId, owner: &Owner, bytes: &mut u64) -> Result<()> {
    for (id, rows) in owner.finished_rows(DELETE_BYTES_MIN, DELETES_PER_PASS).await? {
        table::delete(&node.engine, vgroup, id, &rows.times_ns).await?;
        owner.note_deleted(id, &rows)?;
        *bytes = bytes.saturating_add(rows.bytes);
    }
    Ok(())
}

async fn drop_payloads(node: &Node, vgroup: VgroupId, owner: &Owner, bytes: &mut u64) -> Result<()> {
    let engine = &node.engine;
    let Some(CheckedStable { database, stable }) = payload_table::find(engine) else { return Ok(()) };
    let names = payload_table::list(engine, &stable, vgroup).await?;
    for names in names.chunks(PAYLOADS_PER_STEP) {
        let stored = payload_table::read_copies(engine, &stable, vgroup, names).await?;
        let sizes = Vec::from_iter(stored.iter().map(|(bytes, listed)| (listed.payload, *bytes)));
        let listed = Vec::from_iter(stored.into_iter().map(|(_, listed)| listed));
        let mut unneeded = owner.keep_unneeded(listed).await?;
        // A split may have moved some of the sessions.
        let mut others = BTreeSet::new();
        for listed in &unneeded {
            for copy in &listed.copies {
                others.insert(table::vgroup_of(&database, copy.session)?);
            }
        }
        others.remove(&vgroup);
        for other in others {
            unneeded = node.call(other, &Call::KeepUnneeded(unneeded)).await?;
        }
        let ids = BTreeSet::from_iter(unneeded.iter().map(|listed| listed.payload));
        if !ids.is_empty() {
            let names = Vec::from_iter(ids.iter().copied().map(payload_table::table_name));
            table::drop_tables(engine, vgroup, names).await?;
            let dropped = sizes.iter().filter(|(id, _)| ids.contains(id));
            *bytes = dropped.fold(*bytes, |sum, (_, size)| sum.saturating_add(*size));
        }
    }
    Ok(())
}
