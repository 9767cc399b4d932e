//! What the surviving data directories hold.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mnode::{LostVgroup, MnodeState};
use model::backup::{MNODE_GROUP, directory_of};
use model::cold::ColdCollect as _;
use model::{Code, Error, Result, VgroupId};
use wal::{Disk, LastRecord, StdDisk};

use crate::local::data_dir::{self, Lock};

const DO_WITHOUT: &str = "move that directory elsewhere to recover without it, or restore a backup";
/// This hint is not given for a vgroup that is split again, because a split reads all its files.
const KEEP_OR_DO_WITHOUT: &str =
    "try --keep-damaged-files, move that directory elsewhere to recover without it, or restore a backup";

/// The newest surviving replica of a group.
#[derive(Clone, Debug)]
pub struct Replica {
    /// The data directory that holds it.
    pub data_dir: PathBuf,
    /// The last record of its WAL. Whatever the group acknowledged after it is missing.
    pub last: Option<LastRecord>,
}

/// A vgroup that can be recovered.
#[derive(Clone, Debug)]
pub struct SurvivingVgroup {
    /// The name of its database.
    pub database: String,
    /// Where it comes from.
    pub replica: Replica,
}

/// A vgroup without a replica, whose rows from before a split are still in the vgroup that it was split from.
#[derive(Clone, Debug)]
pub struct RescuedVgroup {
    /// The name of its database.
    pub database: String,
    /// The nearest vgroup that it descends from and that has its rows.
    pub ancestor: VgroupId,
    /// The newest replica of `ancestor` that has them.
    pub replica: Replica,
}

/// What a recovery would give. The directories stay locked while it exists.
#[derive(Debug)]
#[non_exhaustive]
pub struct Survey {
    /// Where the metadata comes from.
    pub mnode: Replica,
    /// The vgroups that have a replica.
    pub vgroups: BTreeMap<VgroupId, SurvivingVgroup>,
    /// The vgroups that have none, and are split off again.
    pub rescued: BTreeMap<VgroupId, RescuedVgroup>,
    /// The other vgroups that have none.
    pub lost: Vec<LostVgroup>,
    /// Replicas that belong to no database in the metadata, and are left out.
    pub unused: BTreeMap<VgroupId, Replica>,
    /// The topics of each consumer group.
    pub groups: BTreeMap<String, Vec<String>>,
    /// Whether the recovered vgroups have files in a cold store. Only their stubs are checked and copied.
    pub has_remote_files: bool,
    /// The damaged data files that are kept, by vgroup.
    pub damaged_files: Vec<(VgroupId, PathBuf)>,
    _locks: Vec<Lock>,
}

impl Survey {
    /// Locks and reads the data directories of stopped nodes. With `keeps_damaged_files`, a vgroup whose newest replicas
    /// all have damaged data files comes from the one with the fewest.
    ///
    /// # Errors
    /// [`Code::DataDirLocked`] if one is in use; [`Code::ClusterMismatch`] unless all belong to one cluster;
    /// [`Code::Damaged`] without readable metadata, or if all newest replicas of a vgroup are damaged; I/O errors.
    pub fn of(data_dirs: &[PathBuf], keeps_damaged_files: bool) -> Result<Self> {
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        let locks = lock_all(&disk, data_dirs)?;
        let mut replicas = newest_replicas(&disk, data_dirs)?;
        let no_metadata = || {
            Error::text(Code::Damaged, "none of the data directories holds the metadata")
                .hint("add the directory of another node, or restore a backup")
        };
        let mnode = replicas.remove(&VgroupId(MNODE_GROUP)).ok_or_else(no_metadata)?.first;
        let dir = mnode.data_dir.join(directory_of(MNODE_GROUP));
        let state = mnode::stored_state(&disk, &dir).map_err(|error| unusable(&dir, error))?;
        let mut state = state.ok_or_else(no_metadata)?;
        state.finish_surviving(&replicas.keys().copied().cold_collect(), 0);
        let rescued = find_rescues(&disk, &state, &replicas)?;
        let lost = state.keep_vgroups(&replicas.keys().chain(rescued.keys()).copied().cold_collect(), 0);
        // A replacement can have the id of a vgroup that the metadata does not know.
        let replacements = BTreeSet::from_iter(lost.iter().filter_map(|lost| lost.replacement));
        let (mut vgroups, mut unused) = (BTreeMap::new(), BTreeMap::new());
        let mut damaged_files = Vec::new();
        for (vgroup, newest) in replicas {
            match state.catalog().database_of(vgroup).filter(|_| !replacements.contains(&vgroup)) {
                Some(database) => {
                    let replica = if keeps_damaged_files {
                        let (replica, files) =
                            newest.least_damaged(&|replica| find_damaged_files(&disk, replica, vgroup))?;
                        damaged_files.extend(files.into_iter().map(|file| (vgroup, file)));
                        replica
                    } else {
                        newest.intact(&|replica| verify_files(&disk, replica, vgroup, KEEP_OR_DO_WITHOUT))?
                    };
                    vgroups.insert(vgroup, SurvivingVgroup { database: database.info.name.clone(), replica });
                }
                None => drop(unused.insert(vgroup, newest.first)),
            }
        }
        let sources = vgroups.iter().map(|(vgroup, found)| (*vgroup, &found.replica));
        let mut has_remote_files = false;
        for (vgroup, replica) in sources.chain(rescued.values().map(|found| (found.ancestor, &found.replica)))
        {
            has_remote_files |= data_dir::has_stubs(&*disk, &replica.data_dir.join(directory_of(vgroup.0)))?;
        }
        let groups = consumer_groups(&state);
        Ok(Self {
            mnode,
            vgroups,
            rescued,
            lost,
            unused,
            groups,
            has_remote_files,
            damaged_files,
            _locks: locks,
        })
    }
}

fn lock_all(disk: &Arc<dyn Disk>, data_dirs: &[PathBuf]) -> Result<Vec<Lock>> {
    let (mut locks, mut first) = (Vec::new(), None);
    for dir in data_dirs {
        let refused = |problem: &str| {
            Error::text(Code::ClusterMismatch, format!("the directory {problem}: path={}", dir.display()))
                .hint("give the data directories of the stopped nodes of one cluster")
        };
        let cluster = data_dir::cluster_id(&**disk, dir)?.ok_or_else(|| refused("belongs to no cluster"))?;
        if *first.get_or_insert(cluster) != cluster {
            return Err(refused("belongs to another cluster than the first one"));
        }
        data_dir::verify_format(dir)?;
        locks.extend(data_dir::lock_around(dir)?);
    }
    Ok(locks)
}

/// The newest replicas of each group, compared by last term and version as in a Raft election. If a majority of a group has
/// survived, its newest replica has every acknowledged record.
fn newest_replicas(disk: &Arc<dyn Disk>, data_dirs: &[PathBuf]) -> Result<BTreeMap<VgroupId, Newest>> {
    let mut newest: BTreeMap<VgroupId, Newest> = BTreeMap::new();
    for data_dir in data_dirs {
        let mnode = data_dir.join(directory_of(MNODE_GROUP)).is_dir().then_some(VgroupId(MNODE_GROUP));
        for group in data_dir::vnode_folders(data_dir)?.into_iter().chain(mnode) {
            let dir = data_dir.join(directory_of(group.0));
            let last = wal::last_record(disk, &dir.join("wal")).map_err(|error| {
                let code = if error.is_damage() { Code::Damaged } else { Code::Io };
                unusable(&dir, Error::text(code, format!("cannot read the WAL: {error}")).caused_by(error))
            })?;
            let replica = Replica { data_dir: data_dir.clone(), last };
            match newest.get_mut(&group) {
                Some(known) => known.offer(replica),
                None => drop(newest.insert(group, Newest::of(replica))),
            }
        }
    }
    Ok(newest)
}

/// A replica of a split vgroup still has its rows if its node was stopped or cut off, or a group was reading a snapshot.
fn find_rescues(
    disk: &Arc<dyn Disk>,
    state: &MnodeState,
    replicas: &BTreeMap<VgroupId, Newest>,
) -> Result<BTreeMap<VgroupId, RescuedVgroup>> {
    let mut rescued = BTreeMap::new();
    for database in state.catalog().databases().map(|database| &database.info) {
        for &vgroup in database.vgroups.iter().filter(|vgroup| !replicas.contains_key(vgroup)) {
            for ancestor in database.ancestors(vgroup) {
                let Some(surviving) = replicas.get(&ancestor) else { continue };
                let Some(newest) = surviving.with_rows(disk, ancestor)? else { continue };
                let replica = newest.intact(&|replica| verify_files(disk, replica, ancestor, DO_WITHOUT))?;
                rescued.insert(vgroup, RescuedVgroup { database: database.name.clone(), ancestor, replica });
                break;
            }
        }
    }
    Ok(rescued)
}

/// The replicas of a group whose WALs end with its newest surviving record.
struct Newest {
    first: Replica,
    equals: Vec<Replica>,
    /// The other replicas of the group.
    older: Vec<Replica>,
}

impl Newest {
    const fn of(replica: Replica) -> Self {
        Self { first: replica, equals: Vec::new(), older: Vec::new() }
    }

    fn offer(&mut self, replica: Replica) {
        let rank = |replica: &Replica| replica.last.map(|last| (last.term, last.version));
        match rank(&replica).cmp(&rank(&self.first)) {
            Ordering::Less => self.older.push(replica),
            Ordering::Equal => self.equals.push(replica),
            Ordering::Greater => {
                self.older.push(std::mem::replace(&mut self.first, replica));
                self.older.append(&mut self.equals);
            }
        }
    }

    /// The newest of those replicas that have not deleted their rows after a split.
    fn with_rows(&self, disk: &Arc<dyn Disk>, vgroup: VgroupId) -> Result<Option<Self>> {
        let mut newest: Option<Self> = None;
        for replica in [&self.first].into_iter().chain(&self.equals).chain(&self.older) {
            let dir = replica.data_dir.join(directory_of(vgroup.0));
            if vnode::has_released_rows(disk, &dir).map_err(|error| unusable(&dir, error))? {
                continue;
            }
            match &mut newest {
                Some(newest) => newest.offer(replica.clone()),
                None => newest = Some(Self::of(replica.clone())),
            }
        }
        Ok(newest)
    }

    /// The first that passes `verify`. An older replica never stands in, because it may lack acknowledged rows.
    fn intact(self, verify: &dyn Fn(&Replica) -> Result<()>) -> Result<Replica> {
        match verify(&self.first) {
            Ok(()) => Ok(self.first),
            Err(error) => self.equals.into_iter().find(|other| verify(other).is_ok()).ok_or(error),
        }
    }

    /// The one for which `find` returns the fewest files, and those files. An older replica never stands in.
    fn least_damaged(
        self,
        find: &dyn Fn(&Replica) -> Result<Vec<PathBuf>>,
    ) -> Result<(Replica, Vec<PathBuf>)> {
        let mut best = find(&self.first).map(|files| (self.first, files));
        for other in self.equals {
            if let Ok(files) = find(&other)
                && best.as_ref().map_or(usize::MAX, |(_, known)| known.len()) > files.len()
            {
                best = Ok((other, files));
            }
        }
        best
    }
}

/// The data files of a replica that differ from their checksums.
fn find_damaged_files(disk: &Arc<dyn Disk>, replica: &Replica, vgroup: VgroupId) -> Result<Vec<PathBuf>> {
    let dir = replica.data_dir.join(directory_of(vgroup.0));
    let mut damaged = Vec::new();
    for report in vnode::verify_files(disk, &dir).map_err(|error| unusable(&dir, error))? {
        match report.fault {
            Some(fault) if fault.code() == Code::Damaged => damaged.push(report.file),
            Some(fault) => return Err(unusable(&dir, fault)),
            None => {}
        }
    }
    Ok(damaged)
}

/// Compares a replica's data files with their checksums. They are linked, so nothing else would read them.
fn verify_files(disk: &Arc<dyn Disk>, replica: &Replica, vgroup: VgroupId, remedy: &str) -> Result<()> {
    let dir = replica.data_dir.join(directory_of(vgroup.0));
    let files = vnode::verify_files(disk, &dir).map_err(|error| unusable(&dir, error))?;
    let Some(fault) = files.into_iter().find_map(|file| file.fault) else { return Ok(()) };
    let error = unusable(&dir, fault);
    Err(match error.code() {
        Code::Damaged => error.hint(remedy),
        _ => error,
    })
}

fn consumer_groups(state: &MnodeState) -> BTreeMap<String, Vec<String>> {
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (key, _) in state.groups() {
        let topic = state.catalog().topic_by_id(key.topic).map(|topic| topic.name.clone());
        groups.entry(key.group.clone()).or_default().extend(topic);
    }
    groups
}

/// Names the replica directory `dir` in an error, and says how to do without it if it is damaged.
pub(super) fn unusable(dir: &Path, error: Error) -> Error {
    let error = error.about(format_args!("replica={}", dir.display()));
    match error.code() {
        Code::Damaged => error.hint(DO_WITHOUT),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use model::Version;

    use super::*;

    #[test]
    fn only_an_equally_new_replica_replaces_a_damaged_one() {
        let replica = |name: &str, version| Replica {
            data_dir: name.into(),
            last: Some(LastRecord { version: Version(version), term: 1, time_ns: 0 }),
        };
        let choose = |damaged: &[&str]| {
            let mut newest = Newest::of(replica("old", 5));
            [("a", 9), ("older", 4), ("b", 9)]
                .into_iter()
                .for_each(|(name, end)| newest.offer(replica(name, end)));
            let verify =
                |replica: &Replica| match damaged.iter().any(|name| replica.data_dir == Path::new(name)) {
                    true => Err(Error::of(Code::Damaged)),
                    false => Ok(()),
                };
            newest.intact(&verify).map(|replica| replica.data_dir).map_err(|error| error.code())
        };
        assert_eq!(choose(&[]), Ok("a".into()));
        assert_eq!(choose(&["a"]), Ok("b".into()));
        assert_eq!(choose(&["a", "b"]), Err(Code::Damaged));
    }

    #[test]
    fn the_newest_replica_with_the_fewest_damaged_files_is_kept() {
        let replica = |name: &str, version| Replica {
            data_dir: name.into(),
            last: Some(LastRecord { version: Version(version), term: 1, time_ns: 0 }),
        };
        // `None` is a replica that cannot be read.
        let choose = |in_a: Option<usize>, in_b: Option<usize>| {
            let mut newest = Newest::of(replica("old", 5));
            newest.offer(replica("a", 9));
            newest.offer(replica("b", 9));
            let find = |replica: &Replica| {
                let count = match replica.data_dir.to_str() {
                    Some("a") => in_a,
                    Some("b") => in_b,
                    _ => Some(0),
                };
                count.map(|count| vec![PathBuf::new(); count]).ok_or_else(|| Error::of(Code::Damaged))
            };
            newest.least_damaged(&find).ok().map(|(replica, files)| (replica.data_dir, files.len()))
        };
        assert_eq!(choose(Some(1), Some(1)), Some((PathBuf::from("a"), 1)));
        assert_eq!(choose(Some(2), Some(0)), Some((PathBuf::from("b"), 0)));
        assert_eq!(choose(None, Some(3)), Some((PathBuf::from("b"), 3)));
        assert_eq!(choose(None, None), None);
    }
}
