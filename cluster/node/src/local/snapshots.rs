//! Takes snapshots of the replicas on this node, and lists their files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::Mnode;
use model::backup::{File, Group};
use model::{ClockHistory, ClusterLevel, Error, Result, VgroupId};
use routing::{MNODE_GROUP, Snapshot, SnapshotCatalog, SnapshotContents, Snapshots};
use vnode::ExportedCheckpoint;
use wal::{Disk, ExportedLog};

use super::backup_pins::BackupPin;
use super::scratch::{Scratch, blocking, io_error};
use super::scrub::Replica;
use super::snapshot::{Check, LocalSnapshot, content_hash, of_wal};
use super::vnodes::Vnodes;

/// A restore writes these Raft files anew.
const OMITTED: [&str; 3] = ["vote", "floor", "commit"];

/// The replicas of this node. Those that do not lead answer [`model::Code::NotLeader`].
#[derive(Clone, Debug)]
pub(crate) struct LocalSnapshots {
    /// `None` while this node's replica is closed.
    pub mnode: Option<Mnode>,
    pub vnodes: Arc<Vnodes>,
}

impl Snapshots for LocalSnapshots {
    fn take(&self, group: u32) -> BoxFuture<'_, Result<Arc<dyn Snapshot>>> {
        Box::pin(self.clone().spawn_export(group, Extent::Acknowledged))
    }
}

/// Which writes the snapshot of a vgroup holds.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Extent {
    /// All that were acknowledged. Only the leader knows them.
    Acknowledged,
    /// Those that this replica has applied.
    Applied,
}

impl LocalSnapshots {
    /// Spawned, so that the directory is removed after the export even if the caller goes away.
    pub(crate) async fn spawn_export(self, group: u32, extent: Extent) -> Result<Arc<dyn Snapshot>> {
        let snapshot = tokio::spawn(self.export(group, extent)).await.map_err(raft::of_join)??;
        Ok(Arc::new(snapshot))
    }

    async fn export(self, group: u32, extent: Extent) -> Result<LocalSnapshot> {
        let export = self.vnodes.scratch()?;
        let (replica, checkpoint, pin) = if group == MNODE_GROUP {
            let mnode = self.mnode.ok_or_else(|| Error::not_leader(group, None))?;
            mnode.read_barrier().await?;
            mnode.export(export.path(), false).await?;
            (Replica::Mnode(mnode), None, None)
        } else {
            let vnode = self.vnodes.get(VgroupId(group))?;
            // Before the export, so that SSMIGRATE cannot miss it.
            let pin = self.vnodes.backup_pins().pin(vnode.database().id);
            let exported = match extent {
                Extent::Acknowledged => vnode.export_for_backup(export.path()).await,
                Extent::Applied => vnode.export_applied_for_backup(export.path()).await,
            };
            let is_new_damage = exported.as_ref().is_err_and(|error| error.code() == model::Code::Damaged)
                && vnode.damage().is_none();
            let replica = Replica::Vnode(vnode);
            if is_new_damage {
                replica.scrub_log().await;
            }
            let exported = exported?;
            let pin = exported.files.iter().any(|file| file.remote.is_some()).then_some(pin);
            (replica, Some(exported), pin)
        };
        let export = export.settled();
        let (disk, clock) = (Arc::clone(self.vnodes.disk()), self.vnodes.clock().history());
        let exported = replica.clone();
        let described =
            blocking(move || describe(disk, group, export, exported, checkpoint, pin, clock)).await;
        if described.as_ref().is_err_and(|error| error.code() == model::Code::Damaged) {
            replica.scrub_log().await;
        }
        described
    }
}

/// `checkpoint` is `None` for the mnode. Blocks.
fn describe(
    disk: Arc<dyn Disk>,
    id: u32,
    export: Scratch,
    replica: Replica,
    checkpoint: Option<ExportedCheckpoint>,
    pin: Option<BackupPin>,
    clock: ClockHistory,
) -> Result<LocalSnapshot> {
    let root = export.path();
    let log = ExportedLog::open(&disk, &root.join("wal")).map_err(of_wal)?;
    let last_ns = log.last.map_or(i64::MIN, |last| last.time_ns);
    let group = Group {
        id,
        checkpoint_ns: checkpoint.as_ref().map_or(last_ns, |checkpoint| checkpoint.valid_from_ns),
        first_version: log.first.0,
        next_version: log.next.0,
        ..Group::default()
    };
    let (catalog, level) = if id == MNODE_GROUP {
        read_metadata(&disk, root)?
    } else {
        (SnapshotCatalog::default(), ClusterLevel::PREVIOUS)
    };

    let mut found = BTreeMap::new();
    for segment in log.closed {
        let (len, identity) = (segment.len, format!("wal-{id}-{}", segment.identity));
        found.insert(format!("wal/{}", segment.name), (len, identity, Check::Segment(Box::new(segment))));
    }
    for file in checkpoint.into_iter().flat_map(|checkpoint| checkpoint.files) {
        // Without the vgroup, because the children of a split share the files of their parent. It stays the same when the
        // file moves to the cold store, so the next backup does not download it. The crate `backup` parses this text.
        let identity =
            format!("{}-{}-{:08x}-{:08x}", file.name, file.bytes, file.checksum, file.footer_checksum);
        let (path, len) = (format!("data/{}", file.name), file.bytes);
        let check =
            if file.remote.is_some() { Check::Remote(Arc::new(file)) } else { Check::Crc32(file.checksum) };
        found.insert(path, (len, identity, check));
    }
    for dir in ["", "wal/"] {
        let entries = disk.list(&root.join(dir)).map_err(|e| io_error("cannot list a snapshot", root, e))?;
        for entry in entries.iter().filter(|entry| !entry.is_dir && !OMITTED.contains(&entry.name.as_str())) {
            if let std::collections::btree_map::Entry::Vacant(slot) =
                found.entry(format!("{dir}{}", entry.name))
            {
                let identity = content_hash(&*disk, &root.join(slot.key()), entry.len)?;
                slot.insert((entry.len, identity, Check::Done));
            }
        }
    }

    let prefix = model::backup::directory_of(id);
    let (mut files, mut sources) = (Vec::new(), Vec::new());
    for (name, (len, identity, check)) in found {
        files.push(File { path: format!("{prefix}/{name}"), len, identity: Some(identity) });
        sources.push((root.join(name), check));
    }
    let contents = SnapshotContents { group, log_started_ns: log.started_ns, files, catalog, clock };
    Ok(LocalSnapshot { contents, level, sources, disk, _export: export, _pin: pin, replica })
}

fn read_metadata(disk: &Arc<dyn Disk>, dir: &Path) -> Result<(SnapshotCatalog, ClusterLevel)> {
    let state = mnode::stored_state(disk, dir)?.unwrap_or_default();
    let databases = state.catalog().databases().map(|database| Arc::clone(&database.info)).collect();
    Ok((SnapshotCatalog { origin_ns: state.origin_ns(), databases }, state.level()))
}
