//! Makes a vnode's directory from the files of backups. Everything here blocks.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use model::backup::version_after_restore;
use model::{Code, DatabaseInfo, DatabaseOptions, Epoch, Error, Result, StableInfo, Version, VgroupId};
use parking_lot::RwLock;
use raft::{RestoreSource, RestoredLog};
use store::cold::RemoteFile;
use store::{FileMeta, VnodeMemory, is_old};
use wal::{Disk, Kind};

use super::grace::Grace;
use super::load::Loaded;
use super::{CheckpointFile, Header, Loading, Snapshot, Writers};
use crate::options::VnodeOptions;
use crate::record::{OffsetRecord, OwnerRecord};
use crate::replica::Schemas;
use crate::state::{JUMP_ROWS, VnodeState};

/// The replay flushes whenever its rows approach this size.
const MEMORY_BYTES: usize = 512 << 20;
/// The least jump of the row numbers. It covers this many crashes of the original after its last restored record.
const JUMP_ROWS_MIN: u64 = 256 * JUMP_ROWS;
/// The jump also grows with the age of that record, faster than a vgroup takes rows.
const JUMP_ROWS_PER_S: u64 = 1 << 24;
/// The age counts up to eight years. An empty vnode has that age.
const AGE_S_MAX: u64 = 1 << 28;

/// A vnode to restore.
#[derive(Clone, Debug)]
pub struct VnodeRestore {
    /// Its vgroup.
    pub vgroup: VgroupId,
    /// Its database at the restored time.
    pub database: Arc<DatabaseInfo>,
    /// Its files.
    pub source: RestoreSource,
    /// The original is known to have used the versions below this one.
    pub used_next: Version,
    /// The consumer groups that have an owner lose it in this epoch.
    pub epoch: Epoch,
    /// Whether a data file may be missing, or have a wrong length or footer. It then stays listed, as after a start.
    pub keeps_damaged_files: bool,
}

/// What a restored vnode holds.
#[derive(Clone, Debug)]
pub struct RestoredVnode {
    /// The version after the last restored record.
    pub end: Version,
    /// Whether it was sealed for a split.
    pub is_sealed: bool,
    /// Its super tables.
    pub stables: Vec<Arc<StableInfo>>,
}

/// The data files of the checkpoint in `dir` that were past SS_KEEPLOCAL at `time_ns`. They need not be in `dir` yet.
///
/// # Errors
/// I/O errors; [`Code::Damaged`].
pub fn files_past_keep_local(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    options: &DatabaseOptions,
    time_ns: i64,
) -> Result<Vec<FileMeta>> {
    if options.ss_keep_local_minutes.is_none() {
        return Ok(Vec::new());
    }
    let contents = CheckpointFile::new(Arc::clone(disk), dir).read(Writers::Excluded)?;
    let Some(contents) = contents else { return Ok(Vec::new()) };
    let (applied, mut files) = (contents.header.applied(), contents.header.manifest.files);
    files.retain(|file| {
        Some(file.last_version) <= applied && is_old(options, (file.owner, file.bucket), time_ns)
    });
    Ok(files)
}

/// Replays the WAL into a new checkpoint, pads the WAL, and makes dnode 1 the only replica. Blocks for long.
///
/// # Errors
/// I/O errors; [`Code::Damaged`]; [`Code::TimeNotCovered`] if a split took the rows away before they were backed up.
pub fn restore(disk: &Arc<dyn Disk>, restore: &VnodeRestore) -> Result<RestoredVnode> {
    restore_with_stubs(disk, restore, &BTreeMap::new())
}

/// Like [`restore`], if [stubs have replaced](store::replace_by_stub) the data files with these names.
///
/// # Errors
/// As [`restore`].
pub fn restore_with_stubs(
    disk: &Arc<dyn Disk>,
    restore: &VnodeRestore,
    stubs: &BTreeMap<String, RemoteFile>,
) -> Result<RestoredVnode> {
    let VnodeRestore { vgroup, database, source, used_next, epoch, keeps_damaged_files } = restore;
    let loaded = loading(disk, restore).load_with_stubs(stubs)?;
    if let Some(damage) = loaded.state.store.damage().filter(|_| !keeps_damaged_files) {
        return Err(damage);
    }
    let is_released = loaded.state.split.seal.as_ref().is_some_and(|seal| seal.rows_released);
    if is_released && !database.is_retired(*vgroup) {
        return Err(Error::with(Code::TimeNotCovered, format_args!("vgroup={vgroup} was being split")));
    }
    let state = Arc::new(RwLock::new(loaded.state));
    let log = RestoredLog::open(disk, source, loaded.checkpoint.as_ref())?;
    log.replay(loaded.checkpoint.as_ref(), |record| {
        state.write().apply_record(record.version, record.time_ns, record.kind, &record.body);
        let is_full = state.read().store.needs_flush();
        if is_full { flush(&state) } else { Ok(()) }
    })?;
    flush(&state)?;

    let mut state = state.write();
    state.fences.forget_orders();
    if database.is_retired(*vgroup) && state.sealed_at().is_none() {
        // This replica has missed the split. Consumers move on to the children only at a seal.
        let body = OffsetRecord::Seal { term: log.term() }.encode()?;
        let appended = log.append(Kind::Offset, body.clone())?;
        state.apply_record(appended.version, appended.time_ns, Kind::Offset, &body);
    }
    let end = log.next_version();
    let received_ns = state.received_ns();
    let age_s = u64::try_from(source.now_ns.saturating_sub(received_ns) / 1_000_000_000).unwrap_or(0);
    let jump = state.jump_by(JUMP_ROWS_MIN + JUMP_ROWS_PER_S * age_s.min(AGE_S_MAX));
    log.pad_to(version_after_restore(end.max(*used_next), source.now_ns), jump.clone())?;
    state.apply_record(end, received_ns, Kind::Noop, &jump);
    remove_owners(&mut state, &log, *epoch)?;
    let header = Header {
        vgroup: *vgroup,
        raft: log.finish()?,
        manifest: state.store.manifest(),
        received_ns: state.received_ns(),
        next_table: state.next_table(),
    };
    CheckpointFile::new(Arc::clone(disk), &source.dir).replace(&header, &Snapshot::complete(&state))?;
    state.store.manifest_saved(&header.manifest);
    Grace::grant(&**disk, &source.dir)?;
    Ok(RestoredVnode {
        end,
        is_sealed: state.split.seal.is_some(),
        stables: state.stables.iter().cloned().collect(),
    })
}

pub(super) fn load(disk: &Arc<dyn Disk>, restore: &VnodeRestore) -> Result<Loaded> {
    loading(disk, restore).load()
}

fn loading(disk: &Arc<dyn Disk>, restore: &VnodeRestore) -> Loading {
    let VnodeRestore { vgroup, database, source, .. } = restore;
    let options = VnodeOptions {
        vgroup: *vgroup,
        database: Arc::clone(database),
        dir: source.dir.clone(),
        memory: Arc::new(VnodeMemory::new(MEMORY_BYTES)),
        space: Arc::default(),
        replication: raft::Replication::default(),
        current_options: None,
        readers: None,
        cold: None,
    };
    Loading::new(&options, disk)
}

fn flush(state: &Arc<RwLock<VnodeState>>) -> Result<()> {
    if let Some(fault) = state.read().fault() {
        return Err(fault.clone());
    }
    let Some(job) = state.write().store.freeze() else { return Ok(()) };
    let outcome = job.run(&Schemas::of(state))?;
    state.read().tables.check()?;
    state.write().store.install(outcome);
    Ok(())
}

/// Fences the consumers of the original. Committed offsets stay.
fn remove_owners(state: &mut VnodeState, log: &RestoredLog, epoch: Epoch) -> Result<()> {
    for (topic, group) in state.keys_without_tables().groups {
        if state.groups.get(topic, &group).is_some_and(|held| held.owner.is_some()) {
            let body = OwnerRecord { topic, group, epoch, owner: None }.encode()?;
            let appended = log.append(Kind::Owner, body.clone())?;
            state.apply_record(appended.version, appended.time_ns, Kind::Owner, &body);
        }
    }
    Ok(())
}
