//! Builds the directory of a split's child from its sealed parent, and frees the parent's rows afterwards.
//!
//! A child shares the parent's data files through hard links. Its manifest lists the sibling's tables as dropped, so
//! scans skip their rows and compaction removes them. No WAL record says so, and consumers see no drop.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Code, DatabaseInfo, DnodeId, Error, Result, TableUid, Version, VgroupId};
use parking_lot::RwLock;
use wal::Disk;

use super::export::reset_dir;
use super::snapshot::Marks;
use super::{Checkpoints, DATA_DIR, Header, Snapshot};
use crate::blocking::blocking;
use crate::replica::Replica;
use crate::state::{GroupState, KeepVersion, Passed, RowNumbers, Seal, SealedGroup, SplitState, VnodeState};

/// The child to build.
pub(crate) struct Child {
    /// The database after the split.
    pub(crate) database: Arc<DatabaseInfo>,
    pub(crate) vgroup: VgroupId,
    pub(crate) voters: Vec<DnodeId>,
    pub(crate) dir: PathBuf,
}

impl Checkpoints {
    pub(crate) async fn fork(&self, replica: &Arc<Replica>, child: Child) -> Result<()> {
        if child.database.parent_of(child.vgroup) != Some(replica.vgroup) {
            let what = format_args!("vgroup={} is not a child of vgroup={}", child.vgroup, replica.vgroup);
            return Err(Error::with(Code::InvalidPlacement, what));
        }
        // Checked before the flush, which then covers all rows.
        seal_of(replica)?;
        self.flush(replica).await?;
        // No data file is deleted while this is held.
        let _jobs = self.lock().await?;
        let seal = seal_of(replica)?;
        if seal.rows_released {
            let what = format_args!("vgroup={} has already deleted its data files", replica.vgroup);
            return Err(Error::with(Code::VgroupSplit, what).hint("copy the new vgroup from another replica"));
        }
        let (replica, file) = (Arc::clone(replica), self.file.in_dir(&child.dir));
        blocking(move || {
            let (header, snapshot) =
                write_child(&replica.state, &replica.disk, replica.clock.now_ns(), &seal, &child)?;
            file.replace(&header, &snapshot)
        })
        .await
    }

    /// Deletes the data files of a sealed vnode. Its WAL and tables stay for consumers. Does nothing while a group
    /// still needs the rows for its snapshot.
    pub(crate) async fn release_rows(&self, replica: &Replica) -> Result<()> {
        if seal_of(replica)?.rows_released && !replica.state.read().store.has_obsolete() {
            return Ok(());
        }
        // No further snapshot can begin after the seal.
        if replica.state.read().has_snapshots() {
            return Ok(());
        }
        self.flush(replica).await?;
        let _jobs = self.lock().await?;
        {
            let mut state = replica.state.write();
            state.store.release_files();
            if let Some(seal) = &mut state.split.seal {
                seal.rows_released = true;
            }
        }
        self.swap_manifest(replica).await
    }
}

fn seal_of(replica: &Replica) -> Result<Seal> {
    let seal = replica.state.read().split.seal.clone();
    seal.ok_or_else(|| {
        Error::with(
            Code::Conflict,
            format_args!("this replica of vgroup={} is not sealed yet", replica.vgroup),
        )
    })
}

/// Writes the child's data files and WAL, and returns its checkpoint. Blocks.
pub(super) fn write_child(
    state: &RwLock<VnodeState>,
    disk: &Arc<dyn Disk>,
    now_ns: i64,
    seal: &Seal,
    child: &Child,
) -> Result<(Header, Snapshot)> {
    let state = state.read();
    let (snapshot, moved) = divide(&state, seal, child);
    state.tables.check()?;
    let manifest = state.store.manifest().without_tables(&moved, seal.at.version);
    let links = state.store.links(&manifest);
    let (received_ns, next_table) = (state.received_ns(), state.next_table());
    drop(state);

    let dir: &Path = &child.dir;
    reset_dir(&**disk, dir)?;
    links.create(&dir.join(DATA_DIR))?;
    let raft = raft::fork(disk, dir, seal.at, &child.voters, now_ns)?;
    Ok((Header { vgroup: child.vgroup, raft, manifest, received_ns, next_table }, snapshot))
}

/// Returns the child's state, and the sibling's tables by owner.
fn divide(state: &VnodeState, seal: &Seal, child: &Child) -> (Snapshot, BTreeMap<TableUid, Vec<TableUid>>) {
    let mut keys = state.all_keys();
    let mut moved: BTreeMap<TableUid, Vec<TableUid>> = BTreeMap::new();
    keys.tables.retain(|&uid| {
        // Dropped tables are only needed to read the parent's WAL.
        let (Some(owner), Some(name)) = (state.tables.owner(uid), state.tables.name(uid)) else {
            return false;
        };
        let stays = child.database.vgroup_of(name) == Some(child.vgroup);
        if !stays {
            moved.entry(owner).or_default().push(uid);
        }
        stays
    });
    keys.schemas.retain(|(owner, _)| keys.stables.contains(owner) || keys.tables.contains(owner));

    let origin: Version = seal.at.version.next();
    let inherited = |group: &SealedGroup| GroupState {
        start: Some(origin),
        hold_ns: group.hold_ns,
        was_new_at_split: group.is_new,
        ..GroupState::default()
    };
    let groups = seal.groups.iter().map(|key| ((key.topic, key.group.clone()), Some(inherited(key))));
    let keep = seal.has_keep_version.then(|| KeepVersion { from: origin, set_ns: state.received_ns() });
    let mut snapshot = Snapshot {
        marks: Some(Marks { shown_end: origin, keep, rows: RowNumbers::starting_at(origin) }),
        split: SplitState { origin: Some(origin), seal: None },
        passed: Passed::default(),
        tails: None,
        groups: groups.collect(),
        topics: seal.topics.iter().map(|topic| (topic.id, Some(Arc::clone(topic)))).collect(),
        ..Snapshot::of(state, &keys)
    };
    if let Some(expired) = &mut snapshot.expired {
        expired.owners.retain(|owner, _| keys.stables.contains(owner) || keys.tables.contains(owner));
    }
    // Orders continue after the seal, so this fence differs between replicas.
    snapshot.fences.forget_orders();
    (snapshot, moved)
}
