//! Turns the copied files of backups into the data directory of a new single node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{MnodeRestore, MnodeState};
use model::backup::{MNODE_GROUP, directory_of};
use model::{Clock as _, Code, DatabaseInfo, Error, Result, VgroupId, is_far_ahead};
use raft::RestoreSource;
use routing::{DATA_FORMAT, SystemClock, keep_minutes};
use store::cold::{ObjectName, RemoteFile};
use vnode::VnodeRestore;
use wal::{Disk, StdDisk};

use super::clocks::time_text;
use super::plan::{LATER_LOGS_DIR, RestorePlan};
use super::report::RestoreReport;
use crate::local::clock_file::write_stop_time;
use crate::local::data_dir::write_format;
use crate::local::scratch::{blocking, io_error};
use crate::local::zone_file::write_zone;

/// Makes a data directory of `staged`, which holds the files of `plan`. After an error, the directory is of no use.
///
/// # Errors
/// [`Code::TimeNotCovered`] if the backups lack a vgroup that existed at the restored time, or if a wrong clock makes
/// that time uncertain; damage; I/O errors.
#[inline(never)]
pub fn finish_restore<'a>(staged: &'a Path, plan: &'a RestorePlan) -> BoxFuture<'a, Result<RestoreReport>> {
    Box::pin(async move {
        let (staged, plan, now_ns) = (staged.to_owned(), plan.clone(), SystemClock::default().now_ns());
        blocking(move || finish(Unfinished::read(staged, plan, now_ns)?, &Stubs::new())).await
    })
}

/// By vgroup and name, the data files that stubs have replaced.
pub(super) type Stubs = BTreeMap<VgroupId, BTreeMap<String, RemoteFile>>;

/// A restore whose metadata has been read. That needs no data file, and changes the staged WAL, so it is done once.
#[derive(Debug)]
pub(super) struct Unfinished {
    pub staged: PathBuf,
    pub plan: RestorePlan,
    pub disk: Arc<dyn Disk>,
    /// The vgroups to restore.
    pub vgroups: Vec<(VgroupId, Arc<DatabaseInfo>)>,
    /// It becomes the identity of the restored server.
    now_ns: i64,
    mnode: MnodeRestore,
    step_note: Option<String>,
}

impl Unfinished {
    /// Blocks.
    pub fn read(staged: PathBuf, plan: RestorePlan, now_ns: i64) -> Result<Self> {
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let source = source_of(MNODE_GROUP, &staged, &plan, now_ns);
        let step_note = note_on_steps(&disk, &source)?;
        let mnode = MnodeRestore::read(&disk, source).map_err(|error| plan.explain(MNODE_GROUP, error))?;
        let vgroups = vgroups(mnode.state(), &plan)?;
        Ok(Self { staged, plan, disk, vgroups, now_ns, mnode, step_note })
    }
}

fn source_of(id: u32, staged: &Path, plan: &RestorePlan, now_ns: i64) -> RestoreSource {
    let later_logs = plan.groups.get(&id).into_iter().flat_map(|group| &group.later_logs);
    let later_logs = later_logs.map(|log| staged.join(log)).collect();
    let until = plan.groups.get(&id).and_then(|group| group.until);
    RestoreSource { dir: staged.join(directory_of(id)), later_logs, until, now_ns }
}

/// Blocks.
pub(super) fn finish(unfinished: Unfinished, stubs: &Stubs) -> Result<RestoreReport> {
    let Unfinished { staged, plan, disk, vgroups, now_ns, mnode, mut step_note } = unfinished;
    let (staged, no_stubs) = (staged.as_path(), BTreeMap::new());
    let is_tiered = vgroups.iter().any(|(_, database)| database.options.ss_keep_local_minutes.is_some());
    let mut ends = BTreeMap::new();
    for (vgroup, database) in vgroups {
        let used_next = plan.groups.get(&vgroup.0).map(|group| group.used_next).unwrap_or_default();
        let restore = VnodeRestore {
            vgroup,
            database,
            source: source_of(vgroup.0, staged, &plan, now_ns),
            used_next,
            epoch: mnode.epoch(),
            keeps_damaged_files: false,
        };
        step_note = step_note.or(note_on_steps(&disk, &restore.source)?);
        let restored = vnode::restore_with_stubs(&disk, &restore, stubs.get(&vgroup).unwrap_or(&no_stubs));
        let restored = restored.map_err(|error| match error.code() {
            Code::TimeNotCovered => plan.not_covered(&format!("vgroup {vgroup} was being split")),
            _ => plan.explain(vgroup.0, error),
        })?;
        ends.insert(vgroup, restored.end);
    }

    // A statement that was creating or dropping a vgroup runs again at the first start.
    let unused = plan.groups.keys().filter(|id| **id != MNODE_GROUP && !ends.contains_key(&VgroupId(**id)));
    for path in unused.map(|id| staged.join(directory_of(*id))).chain([staged.join(LATER_LOGS_DIR)]) {
        let sync_parent = |()| disk.sync_dir(path.parent().unwrap_or(staged));
        let removed = disk.remove_dir_all(&path).and_then(sync_parent);
        if let Some(cause) = removed.err().filter(|cause| cause.kind() != std::io::ErrorKind::NotFound) {
            return Err(io_error("cannot remove a directory", &path, cause));
        }
    }
    let metadata = mnode::Metadata::of(mnode.state());
    let has_groups = mnode.state().groups().next().is_some();
    let changes = mnode.finish(&ends)?;
    write_stop_time(&*disk, staged, plan.time_ns, plan.clock_history.clone())?;
    let mut report = RestoreReport::new(&metadata, &changes, ends.len(), has_groups);
    if let Some(zone) = &plan.zone {
        write_zone(&*disk, staged, zone)?;
        report.notes.push(format!(
            "the server keeps the time zone {zone}, unless its setting timezone names another"
        ));
    }
    write_format(&*disk, staged, DATA_FORMAT)?;
    report.notes.extend(plan.clock_warning.clone().or(step_note));
    if is_tiered && stubs.is_empty() {
        report.notes.push(format!(
            "all files are local; with [tiering], the old ones move below {} in the cold store: \
             if you delete this directory for good, delete that prefix too",
            ObjectName::key_prefix(store_id_of(now_ns))
        ));
    }
    if is_far_ahead(plan.time_ns, now_ns) {
        report.notes.push(
            "the restored time is in the future: the server's clock was ahead, or this machine's is behind; \
             if it is behind, correct it and restore again, or offsets of an earlier restore may be used again"
                .to_owned(),
        );
    }
    Ok(report)
}

/// The [store id](mnode::Metadata::store_id) of a server that is restored at `now_ns`.
pub(super) const fn store_id_of(now_ns: i64) -> u64 {
    now_ns.cast_unsigned()
}

/// A clock that was set back after the restored time may already have been ahead at that time.
fn note_on_steps(disk: &Arc<dyn Disk>, source: &RestoreSource) -> Result<Option<String>> {
    let Some(until) = source.until else { return Ok(None) };
    let later = source.clock_steps(disk)?.into_iter().find(|step| step.to_ns > until.time_ns);
    Ok(later.map(|step| {
        let (from, to) = (time_text(step.from_ns), time_text(step.to_ns));
        format!(
            "the server's clock was later set back from {from} to {to}; if it was already ahead at the restored \
             time, the restored state is older by that much"
        )
    }))
}

/// The vgroups in the restored catalog. Fails unless the plan has all of them, or knows them to be missing.
fn vgroups(state: &MnodeState, plan: &RestorePlan) -> Result<Vec<(VgroupId, Arc<DatabaseInfo>)>> {
    let mut vgroups = Vec::new();
    for database in state.catalog().databases().map(|database| &database.info) {
        let name = &database.name;
        for vgroup in database.log_vgroups() {
            // Without a directory it is offline. An empty one would give wrong answers, and streams would delete their results.
            if plan.missing.iter().any(|missing| missing.vgroup == vgroup.0) {
                continue;
            }
            let Some(group) = plan.groups.get(&vgroup.0) else {
                if plan.until_ns.is_none() {
                    return Err(Error::with(
                        Code::Damaged,
                        format!("the backup lacks vgroup={vgroup} database={name}"),
                    ));
                }
                let reason =
                    format!("vgroup {vgroup} of database {name} was dropped or split before the next backup");
                return Err(plan.not_covered(&reason));
            };
            if group.later_keep_minutes.is_some_and(|later| later < keep_minutes(database)) {
                return Err(
                    plan.not_covered(&format!("KEEP of database {name} was lowered before the next backup"))
                );
            }
            vgroups.push((vgroup, Arc::clone(database)));
        }
    }
    Ok(vgroups)
}
