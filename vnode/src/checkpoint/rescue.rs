//! Builds a lost vgroup again from the vgroup that it was split from. Everything here blocks.

use std::path::Path;
use std::sync::Arc;

use model::{Code, DnodeId, Error, Result, VgroupId};
use parking_lot::RwLock;
use wal::Disk;

use super::fork::write_child;
use super::restore::{VnodeRestore, load, restore};
use super::{CheckpointFile, Child};

/// [Restores](restore) a retired vgroup, and makes `into` a replica of `child`, which descends from it by any number of
/// splits. That replica has the child's tables and rows as of the ancestor's last record.
///
/// # Errors
/// Those of [`restore`]; [`Code::VgroupSplit`] if the ancestor has released its rows.
pub fn rescue_child(
    disk: &Arc<dyn Disk>,
    ancestor: &VnodeRestore,
    child: VgroupId,
    into: &Path,
) -> Result<()> {
    restore(disk, ancestor)?;
    let state = load(disk, ancestor)?.state;
    let seal = state.split.seal.clone().filter(|seal| !seal.rows_released).ok_or_else(|| {
        Error::with(
            Code::VgroupSplit,
            format_args!("vgroup={} has no rows of vgroup={child}", ancestor.vgroup),
        )
    })?;
    let database = Arc::clone(&ancestor.database);
    let child = Child { database, vgroup: child, voters: vec![DnodeId::FIRST], dir: into.to_owned() };
    let (header, snapshot) = write_child(&RwLock::new(state), disk, ancestor.source.now_ns, &seal, &child)?;
    CheckpointFile::new(Arc::clone(disk), into).replace(&header, &snapshot)
}
