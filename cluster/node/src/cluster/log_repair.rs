//! Gives a replica that cannot open the WAL and the Raft state of its leader, so that its data files can be used again.
//!
//! A checkpoint holds only committed records, so the leader's WAL continues it, unless retention has deleted too much.

use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result, VgroupId};
use wal::Disk;

use super::connection::Lane;
use super::host::Host;
use super::snapshot::{self, WAL_DIR};
use crate::local::scratch::{Scratch, blocking, io_error};

/// Downloads what [`install`] takes.
pub(super) async fn download(host: &Host, vgroup: VgroupId) -> Result<Scratch> {
    let Host { peers, vnodes, .. } = host;
    let attempt = |leader| async move {
        if leader == peers.id() {
            return Err(Error::not_leader(vgroup.0, None));
        }
        let connection = peers.links.connection(leader, Lane::Bulk)?;
        snapshot::download_log(connection, vgroup.0, Arc::clone(vnodes.disk()), vnodes.scratch()?).await
    };
    peers.on_leader(vgroup.0, attempt).await
}

/// Moves the contents of `staged` into the closed replica. Changes nothing unless they reach back to its checkpoint.
pub(super) async fn install(host: &Host, vgroup: VgroupId, staged: Scratch) -> Result<()> {
    let vnodes = &host.vnodes;
    let (disk, dir, trash) = (Arc::clone(vnodes.disk()), vnodes.data_dir().vnode(vgroup), vnodes.scratch()?);
    blocking(move || {
        // The floor of an export is where its WAL begins. That of a replica is not above its checkpoint.
        if raft::floor_next(&*disk, staged.path())? > raft::floor_next(&*disk, &dir)? {
            let text = format!("the leader's WAL begins after this replica's checkpoint: vgroup={vgroup}");
            return Err(Error::text(Code::Conflict, text));
        }
        // Without a WAL the replica does not open, so a crash cannot mix the old state with the new.
        trash.take(&dir.join(WAL_DIR))?;
        move_log(&*disk, staged.path(), &dir).map_err(|e| io_error("cannot install a WAL", &dir, e))
    })
    .await
}

/// Moves the files of `from` durably, and then its WAL. Blocks.
fn move_log(disk: &dyn Disk, from: &Path, to: &Path) -> std::io::Result<()> {
    for file in disk.list(from)?.iter().filter(|entry| !entry.is_dir) {
        disk.rename(&from.join(&file.name), &to.join(&file.name))?;
    }
    disk.sync_dir(to)?;
    disk.rename(&from.join(WAL_DIR), &to.join(WAL_DIR))?;
    disk.sync_dir(to)
}
