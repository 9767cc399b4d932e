//! Whether a WAL has replicas on other nodes.

use std::path::Path;
use std::sync::Arc;

use model::{Result, VgroupId};
use node::local::data_dir;
use wal::Disk;

/// Why the WAL directory `wal` must not be repaired, and what to do instead. `None` if it is the only replica.
///
/// A repaired replica would still vote, without records that it has acknowledged. A majority could then lose them.
pub(super) fn refusal(disk: &Arc<dyn Disk>, wal: &Path) -> Result<Option<&'static str>> {
    const REPLICATED: &str = "is replicated and is left unchanged: start the node, and it rebuilds this replica from \
                              the others (see `tidemark manual recovery`)";
    const UNKNOWN: &str = "may be replicated and is left unchanged: the node's metadata is unreadable; start the \
                           node so that it restores the metadata, then repeat the repair if the vgroup stays offline";
    let wal = wal.canonicalize().unwrap_or_else(|_| wal.to_owned());
    let Some(root) = data_dir::cluster_root(disk, &wal)? else { return Ok(None) };
    let Some(vgroup) = vgroup_of(wal.strip_prefix(root).unwrap_or(&wal)) else { return Ok(None) };
    if wal.starts_with(root.join("mnode")) {
        return Ok(Some(REPLICATED));
    }
    let Ok(Some(state)) = mnode::stored_state(disk, &root.join("mnode")) else { return Ok(Some(UNKNOWN)) };
    let metadata = mnode::Metadata::of(&state);
    let placement = metadata.placement(VgroupId(vgroup));
    let is_replicated =
        placement.is_some_and(|placement| placement.replicas.len() > 1 || placement.target.is_some());
    Ok(is_replicated.then_some(REPLICATED))
}

/// The vgroup that a path in a data directory belongs to.
pub(super) fn vgroup_of(file: &Path) -> Option<u32> {
    let parts: Vec<_> = file.iter().filter_map(|part| part.to_str()).collect();
    if let Some(at) = parts.iter().rposition(|part| *part == "vnode") {
        return parts.get(at + 1)?.parse().ok();
    }
    parts.contains(&"mnode").then_some(1)
}
