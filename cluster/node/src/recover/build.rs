//! Copies the surviving replicas and makes a data directory of them.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use mnode::{Metadata, MnodeRestore};
use model::backup::{MNODE_GROUP, directory_of};
use model::cold::ColdCollect as _;
use model::{Clock as _, Result, Version};
use raft::RestoreSource;
use routing::{DATA_FORMAT, SystemClock};
use vnode::VnodeRestore;
use wal::disk::Access;
use wal::{Disk, StdDisk};

use super::survey::{Replica, RescuedVgroup, Survey, unusable};
use crate::local::clock_file::copy_with_grace;
use crate::local::data_dir::write_format;
use crate::local::scratch::io_error;
use crate::restore::RestoreReport;

/// Holds the copy of a split vgroup while a child is built from it.
const RESCUE_DIR: &str = "rescue";

impl Survey {
    /// Makes the empty directory `staged` the data directory of a new single node. After an error, it is of no use.
    ///
    /// # Errors
    /// Damage in a replica; I/O errors.
    pub fn recover(&self, staged: &Path) -> Result<RestoreReport> {
        let (disk, now_ns): (Arc<dyn Disk>, _) = (Arc::new(StdDisk), SystemClock::default().now_ns());
        let source = |group| {
            let dir = staged.join(directory_of(group));
            RestoreSource { dir, later_logs: Vec::new(), until: None, now_ns }
        };
        let original = |replica: &Replica, group| replica.data_dir.join(directory_of(group));

        let from = original(&self.mnode, MNODE_GROUP);
        copy_dir(&*disk, &from, &source(MNODE_GROUP).dir)?;
        let mut mnode =
            MnodeRestore::read(&disk, source(MNODE_GROUP)).map_err(|error| unusable(&from, error))?;
        let present =
            self.vgroups.keys().chain(self.rescued.keys()).chain(self.unused.keys()).copied().cold_collect();
        mnode.state_mut().keep_vgroups(&present, now_ns);

        let (mut ends, mut stables) = (BTreeMap::new(), Vec::new());
        let catalog = Arc::clone(mnode.state().catalog());
        for database in catalog.databases().map(|database| &database.info) {
            for vgroup in database.log_vgroups() {
                let (source, epoch) = (source(vgroup.0), mnode.epoch());
                // A replacement has no files, and is restored as an empty vnode.
                let from = self.vgroups.get(&vgroup).map(|found| original(&found.replica, vgroup.0));
                from.iter().try_for_each(|from| copy_dir(&*disk, from, &source.dir))?;
                let restore = VnodeRestore {
                    vgroup,
                    database: Arc::clone(database),
                    source,
                    used_next: Version::ZERO,
                    epoch,
                    keeps_damaged_files: self.damaged_files.iter().any(|(damaged, _)| *damaged == vgroup),
                };
                if let Some(rescued) = self.rescued.get(&vgroup) {
                    rescue(&disk, rescued, &restore, &staged.join(RESCUE_DIR))?;
                }
                let restored = vnode::restore(&disk, &restore)
                    .map_err(|error| unusable(from.as_ref().unwrap_or(&restore.source.dir), error))?;
                if restored.is_sealed {
                    mnode.state_mut().resume_split(vgroup, now_ns);
                }
                stables.extend(restored.stables.into_iter().map(|stable| (database.id, stable)));
                ends.insert(vgroup, restored.end);
            }
        }
        mnode.state_mut().adopt_stables(stables);

        let metadata = Metadata::of(mnode.state());
        let changes = mnode.finish(&ends)?;
        // The metadata may lack a change of KEEP, so the first start pauses expiry.
        copy_with_grace(&*disk, &self.mnode.data_dir, staged)?;
        write_format(&*disk, staged, DATA_FORMAT)?;
        Ok(RestoreReport::new(&metadata, &changes, ends.len(), !self.groups.is_empty()))
    }
}

/// Fills the directory of `child` from its ancestor, which is copied to `scratch` meanwhile.
fn rescue(disk: &Arc<dyn Disk>, rescued: &RescuedVgroup, child: &VnodeRestore, scratch: &Path) -> Result<()> {
    let from = rescued.replica.data_dir.join(directory_of(rescued.ancestor.0));
    copy_dir(&**disk, &from, scratch)?;
    let source = RestoreSource { dir: scratch.to_owned(), ..child.source.clone() };
    let ancestor = VnodeRestore { vgroup: rescued.ancestor, source, ..child.clone() };
    vnode::rescue_child(disk, &ancestor, child.vgroup, &child.source.dir)
        .map_err(|error| unusable(&from, error))?;
    disk.remove_dir_all(scratch).map_err(|cause| io_error("cannot remove a directory", scratch, cause))
}

/// Copies a directory durably. Data files never change, so they are linked where the file system allows it.
fn copy_dir(disk: &dyn Disk, from: &Path, to: &Path) -> Result<()> {
    disk.create_dir_all(to).map_err(|cause| io_error("cannot create a directory", to, cause))?;
    for entry in disk.list(from).map_err(|cause| io_error("cannot list a directory", from, cause))? {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        if entry.is_dir {
            copy_dir(disk, &from, &to)?;
        } else {
            copy_file(disk, &from, &to).map_err(|cause| io_error("cannot copy a file", &from, cause))?;
        }
    }
    disk.sync_dir(to).map_err(|cause| io_error("cannot sync a directory", to, cause))
}

fn copy_file(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    if from.extension().is_some_and(|extension| extension == "parquet") {
        return disk.link(from, to);
    }
    std::fs::copy(from, to)?;
    disk.open(to, Access::Read)?.sync()
}
