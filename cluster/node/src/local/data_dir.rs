//! The data directory: who may use it, and in which format it is.
//!
//! ```text
//! DIR/LOCK      held (flock) by the one server that uses the directory; holds its pid
//! DIR/FORMAT    one line: tidemark data format N
//! DIR/NODE      the cluster and dnode id, if the node has a cluster secret
//! DIR/FOUNDED   only if this node started its cluster in an empty directory
//! DIR/CONTESTED only if another cluster has claimed the address of this node
//! DIR/CLOCK     the last reading of the clock, what is left of its grace period, and its past jumps
//! DIR/TIMEZONE  only if the directory was restored from a server whose time zone was not UTC
//! DIR/SCRUB     how far the scrub is, and which files were damaged
//! DIR/RESERVE   disk space that is held back for a full disk
//! DIR/mnode/    the metadata group
//! DIR/vnode/N/  vgroup N
//! DIR/tmp/      spill files, the cold store's cache, and replicas that are being sent, received, split or removed;
//!               emptied at startup
//! ```

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::cold::ColdSort as _;
use model::{ClusterLevel, Code, DnodeId, Error, Result, VgroupId};
use parking_lot::Mutex;
use query::memory::SPILL_FILE_PREFIX;
use routing::{DATA_FORMAT, DiskSpace};
use rustix::fs::{FlockOperation, flock};
use vnode::{DiskSize, HeldSpace, MeasureDisk};
use wal::{Disk, StdDisk};

use super::identity::Identity;
use super::permissions;
use super::scratch::{Scratch, Transits, blocking};
use super::tier::Tiering;

const FORMAT_PREFIX: &str = "tidemark data format ";
const IDENTITY_FILE: &str = "NODE";
pub(super) const CLOCK_FILE: &str = "CLOCK";
/// Where `tidemark restore` prepares its files in an existing directory.
const RESTORE_DIR: &str = ".restoring";
const SCRATCH_DIR: &str = "tmp";
const SCRATCH_PREFIX: &str = "replica-";
/// The block cache of the cold store, in [`SCRATCH_DIR`].
pub(super) const CACHE_DIR: &str = "cold-cache";

/// How the files of a data directory are searched for damage.
#[derive(Clone, Copy, Debug)]
pub struct ScrubSettings {
    /// Every file is read within this much running time. 0 leaves it to the statement SCRUB.
    pub period_ms: u64,
    /// The highest rate of reading. 0 for no limit.
    pub bytes_per_s: u64,
}

impl Default for ScrubSettings {
    fn default() -> Self {
        Self { period_ms: 7 * 24 * 3_600_000, bytes_per_s: 16 << 20 }
    }
}

/// A data directory that this process holds alone.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// Held for as long as the server lives; the kernel gives it up with the process, so a killed server leaves no
    /// stale lock.
    _lock: Lock,
    /// The number in `FORMAT`. Locked while that is replaced.
    format: Arc<Mutex<u32>>,
    next_scratch: AtomicU64,
    transits: Arc<Transits>,
    unread_bytes_max: Option<u64>,
    pub(super) scrub: ScrubSettings,
    pub(super) tiering: Option<Tiering>,
}

impl DataDir {
    /// Takes `path`, making it where it is missing. Makes the directory private, and leaves its format as it is.
    ///
    /// # Errors
    /// [`Code::DataDirLocked`] where another server has it, [`Code::NewerFormat`] where a later version wrote it, and
    /// [`Code::Io`].
    pub fn open(path: &Path) -> Result<Self> {
        StdDisk.create_dir_all(path).map_err(|e| io("cannot create the data directory", path, e))?;
        let lock = take_lock(&path.join("LOCK"), path)?;
        // First, because the next steps may need the space.
        remove_spill_files(path);
        let format = Arc::new(Mutex::new(open_format(&StdDisk, path)?));
        // The subfolders too, because the mode of `path` cannot always be changed.
        for dir in [path, &path.join("mnode"), &path.join("vnode")] {
            permissions::restrict_directory(dir);
        }
        remove_scratch(&path.join(SCRATCH_DIR))?;
        Ok(Self {
            path: path.to_owned(),
            _lock: lock,
            format,
            next_scratch: AtomicU64::new(0),
            transits: Transits::new(),
            unread_bytes_max: None,
            scrub: ScrubSettings::default(),
            tiering: None,
        })
    }

    /// Bounds the WAL segments that are kept only because they are unread. 0 is the default, a share of the file system.
    #[must_use]
    pub fn with_unread_bytes(mut self, bytes_max: u64) -> Self {
        self.unread_bytes_max = Some(bytes_max).filter(|bytes| *bytes > 0);
        self
    }

    /// Sets the pace of the scrub.
    #[must_use]
    pub fn with_scrub(mut self, settings: ScrubSettings) -> Self {
        self.scrub = settings;
        self
    }

    /// Sets the cold store. Without one, no file moves, and the rows of remote files cannot be read.
    #[must_use]
    pub fn with_tiering(mut self, tiering: Option<Tiering>) -> Self {
        self.tiering = tiering;
        self
    }

    /// The block cache of the cold store.
    pub(super) fn cache_dir(&self) -> PathBuf {
        self.path.join(SCRATCH_DIR).join(CACHE_DIR)
    }

    /// As [`Transits::stamp`].
    pub(super) fn transit_stamp(&self) -> Option<u64> {
        self.transits.stamp()
    }

    /// The file with the progress of the scrub.
    pub(super) fn scrub_file(&self) -> PathBuf {
        self.path.join("SCRUB")
    }

    /// The number in `FORMAT`. Blocks while that is raised.
    pub(crate) fn format(&self) -> u32 {
        *self.format.lock()
    }

    /// Durably raises `FORMAT` to that of `level`. This precedes every write that needs the level, so that an earlier
    /// release refuses the directory instead of misreading it.
    pub(crate) async fn raise_format(&self, level: ClusterLevel) -> Result<()> {
        let to = level.number();
        if self.format.try_lock().is_some_and(|format| *format >= to) {
            return Ok(());
        }
        let (format, path) = (Arc::clone(&self.format), self.path.clone());
        blocking(move || {
            let mut format = format.lock();
            if *format < to {
                write_format(&StdDisk, &path, to)?;
                tracing::info!(from = *format, to, "raised the format of the data directory");
                *format = to;
            }
            Ok(())
        })
        .await
    }

    /// The size of its file system. Blocks.
    pub(crate) fn space(&self) -> Option<DiskSpace> {
        measure(&self.path).map(|DiskSize { free_bytes, total_bytes }| DiskSpace { free_bytes, total_bytes })
    }

    /// The part of its file system that unread WAL segments may take.
    pub(super) fn held_space(&self, measure: MeasureDisk) -> HeldSpace {
        HeldSpace::new(self.unread_bytes_max, measure)
    }

    /// Measures its file system.
    pub(super) fn measurer(&self) -> MeasureDisk {
        let path = self.path.clone();
        Arc::new(move || measure(&path))
    }

    /// The file that names the node's cluster.
    pub(crate) fn identity(&self) -> PathBuf {
        self.path.join(IDENTITY_FILE)
    }

    /// The file that holds the server's pid.
    pub(crate) fn lock_file(&self) -> PathBuf {
        self.path.join("LOCK")
    }

    /// The file with the record of the clock.
    pub(super) fn clock_file(&self) -> PathBuf {
        self.path.join(CLOCK_FILE)
    }

    /// The directory itself.
    pub(super) fn root(&self) -> &Path {
        &self.path
    }

    /// The file that holds back disk space.
    pub(super) fn reserve_file(&self) -> PathBuf {
        self.path.join("RESERVE")
    }

    /// Where queries spill.
    pub(crate) fn spill_dir(&self) -> PathBuf {
        self.path.join(SCRATCH_DIR)
    }

    /// The parent of temporary directories. Blocks if it has to be created.
    pub(crate) fn scratch_parent(&self, disk: &dyn Disk) -> Result<PathBuf> {
        let parent = self.path.join(SCRATCH_DIR);
        if !parent.is_dir() {
            disk.create_dir_all(&parent).map_err(|e| io("cannot create a directory", &parent, e))?;
        }
        Ok(parent)
    }

    /// An unused path for a temporary directory. Blocks like [`Self::scratch_parent`].
    pub(crate) fn scratch(&self, disk: &Arc<dyn Disk>) -> Result<Scratch> {
        let parent = self.scratch_parent(&**disk)?;
        let number = self.next_scratch.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("{SCRATCH_PREFIX}{number}"));
        Ok(Scratch::new(Arc::clone(disk), path).in_transit(&self.transits))
    }

    /// Whether `path` has not been initialized as a data directory.
    #[must_use]
    pub fn is_new(path: &Path) -> bool {
        !is_data_dir(path) && !path.join("mnode").exists()
    }

    /// Whether `path` holds neither data nor the identity of a node. A failed join leaves such a directory.
    #[must_use]
    pub fn is_empty(path: &Path) -> bool {
        !path.join(IDENTITY_FILE).exists()
            && !path.join("mnode").exists()
            && vnode_folders(path).is_ok_and(|folders| folders.is_empty())
    }

    /// Folder of the metadata group.
    #[must_use]
    pub fn mnode(&self) -> PathBuf {
        self.path.join("mnode")
    }

    /// The directory of a vgroup's vnode.
    #[must_use]
    pub fn vnode(&self, vgroup: VgroupId) -> PathBuf {
        self.path.join("vnode").join(vgroup.to_string())
    }

    /// Every vgroup that has a folder here, in order of numbers.
    ///
    /// # Errors
    /// [`Code::Io`].
    pub fn vnodes(&self) -> Result<Vec<VgroupId>> {
        vnode_folders(&self.path)
    }

    /// Refuses vgroups without metadata. The server would otherwise start empty beside their data.
    ///
    /// # Errors
    /// [`Code::Damaged`], [`Code::Io`].
    pub fn check_mnode(&self) -> Result<()> {
        if self.mnode().exists() || self.vnodes()?.is_empty() {
            return Ok(());
        }
        Err(no_metadata(&self.mnode()))
    }

    /// Whether the mnode's WAL exists. Without it, the mnode would start a new log.
    pub(crate) fn has_mnode_log(&self) -> bool {
        std::fs::read_dir(self.mnode().join("wal")).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// Refuses a vgroup whose WAL is missing. It would otherwise start empty.
    ///
    /// # Errors
    /// [`Code::Damaged`], [`Code::Io`].
    pub fn check_vnode(&self, vgroup: VgroupId) -> Result<()> {
        check_log(&self.path, vgroup)
    }
}

/// Removes the spill files of an earlier process. One that stays only takes space.
fn remove_spill_files(data_dir: &Path) {
    if !is_data_dir(data_dir) {
        return;
    }
    let dir = data_dir.join(SCRATCH_DIR);
    let is_spill_file =
        |name: &str| name.strip_prefix(SPILL_FILE_PREFIX).is_some_and(|n| n.parse::<u64>().is_ok());
    for entry in StdDisk.list(&dir).unwrap_or_default().iter().filter(|entry| is_spill_file(&entry.name)) {
        let path = dir.join(&entry.name);
        if let Err(error) = std::fs::remove_file(&path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a spill file");
        }
    }
}

/// Removes what an earlier process left. The operator's own files in a folder of this name stay.
fn remove_scratch(dir: &Path) -> Result<()> {
    let entries = StdDisk.list(dir).unwrap_or_default();
    let is_own = |name: &str| name.starts_with(SCRATCH_PREFIX) || name == CACHE_DIR;
    entries.iter().filter(|entry| entry.is_dir && is_own(&entry.name)).try_for_each(|entry| {
        let path = dir.join(&entry.name);
        StdDisk.remove_dir_all(&path).map_err(|e| io("cannot remove a temporary directory", &path, e))
    })
}

/// The data directory that contains `path`, if it belongs to a cluster with other nodes.
///
/// # Errors
/// If its `NODE` file is unreadable.
pub fn cluster_root<'a>(disk: &Arc<dyn Disk>, path: &'a Path) -> Result<Option<&'a Path>> {
    let Some(root) = path.ancestors().find(|dir| is_data_dir(dir)) else { return Ok(None) };
    let identity = Identity::read(&**disk, &root.join(IDENTITY_FILE))?;
    Ok(identity.filter(|own| own.peers.keys().any(|peer| *peer != own.dnode)).map(|_| root))
}

/// The cluster that the data directory `path` belongs to.
pub(crate) fn cluster_id(disk: &dyn Disk, path: &Path) -> Result<Option<u64>> {
    Ok(Identity::read(disk, &path.join(IDENTITY_FILE))?.map(|identity| identity.cluster))
}

/// Whether `file` is among the temporary copies of the data directory `path`, which may be incomplete.
pub fn is_scratch(path: &Path, file: &Path) -> bool {
    file.starts_with(path.join(SCRATCH_DIR)) && is_data_dir(path)
}

/// The vgroups that have a folder in the data directory `path`, in ascending order.
pub fn vnode_folders(path: &Path) -> Result<Vec<VgroupId>> {
    let parent = path.join("vnode");
    let failed = |e| io("cannot list the vgroup directories", &parent, e);
    let entries = match std::fs::read_dir(&parent) {
        Ok(entries) => entries,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(failed(e)),
    };
    let mut found = Vec::new();
    for entry in entries {
        let name = entry.map_err(failed)?.file_name();
        found.extend(name.to_str().and_then(|name| name.parse().ok()).map(VgroupId));
    }
    found.cold_sort();
    Ok(found)
}

/// Whether the directory of a replica, or a copy of it, has files in a cold store. Blocks.
pub(crate) fn has_stubs(disk: &dyn Disk, replica: &Path) -> Result<bool> {
    let dir = replica.join("data");
    match disk.list(&dir) {
        Ok(entries) => Ok(entries.iter().any(|entry| entry.name.ends_with(".stub"))),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
        Err(e) => Err(io("cannot list the data files", &dir, e)),
    }
}

fn check_log(path: &Path, vgroup: VgroupId) -> Result<()> {
    let wal = path.join("vnode").join(vgroup.to_string()).join("wal");
    let mut entries = match std::fs::read_dir(&wal) {
        Ok(entries) => entries,
        Err(e) if e.kind() == ErrorKind::NotFound => return Err(gone(&wal)),
        Err(e) => return Err(io("cannot list the vgroup's WAL directory", &wal, e)),
    };
    if entries.next().is_some() { Ok(()) } else { Err(gone(&wal)) }
}

/// Compares the metadata in the data directory `path` with the vgroup folders. Reports missing metadata, missing logs and
/// folders that the metadata does not know. Empty if `path` is not a data directory. Works beside a running server.
///
/// # Errors
/// Where the catalogue itself does not read.
pub fn missing(disk: &Arc<dyn Disk>, path: &Path) -> Result<Vec<Error>> {
    if path.is_file() {
        return Ok(Vec::new());
    }
    match mismatches(disk, path) {
        Ok(faults) if faults.is_empty() => Ok(faults),
        // A running server may have dropped a database or replaced its snapshot in the meantime.
        _ => mismatches(disk, path),
    }
}

fn mismatches(disk: &Arc<dyn Disk>, path: &Path) -> Result<Vec<Error>> {
    let mnode = path.join("mnode");
    // Listed first, because the metadata knows a new vgroup before its folder exists.
    let folders = if is_data_dir(path) { vnode_folders(path)? } else { Vec::new() };
    let Some(state) = mnode::stored_state(disk, &mnode)? else {
        return Ok(if folders.is_empty() { Vec::new() } else { vec![no_metadata(&mnode)] });
    };
    // A node of a cluster holds only some vgroups, and downloads those that it lacks.
    let metadata = mnode::Metadata::of(&state);
    let dnode = Identity::read(&**disk, &path.join(IDENTITY_FILE))?;
    let dnode = dnode.map_or(DnodeId::FIRST, |identity| identity.dnode);
    let is_only_replica =
        |vgroup: &VgroupId| metadata.placement(*vgroup).is_some_and(|p| p.replicas == [dnode]);
    let without_log = state.catalog().databases().flat_map(|database| {
        database.info.log_vgroups().into_iter().filter(is_only_replica).filter_map(|vgroup| {
            let error = check_log(path, vgroup).err()?;
            let text = format!("{} vgroup={vgroup} database={}", error.message(), database.info.name);
            Some(Error::text(error.code(), text).hint(error.help().to_owned()))
        })
    });
    // It also deletes dropped vgroups only after the metadata has forgotten them.
    let is_leftover = |vgroup| metadata.cluster_id().is_some() && metadata.was_dropped(vgroup);
    let unknown = folders.into_iter().filter(|vgroup| !state.knows_vgroup(*vgroup) && !is_leftover(*vgroup));
    let unknown = unknown.map(|vgroup| unknown_vgroup(&path.join("vnode").join(vgroup.to_string())));
    Ok(without_log.chain(unknown).collect())
}

/// The error for a vgroup folder that the metadata does not know.
pub(crate) fn unknown_vgroup(folder: &Path) -> Error {
    let text = "the vgroup belongs to no database in the metadata";
    Error::text(Code::Damaged, format!("{text}: path={}", folder.display())).hint(
        "the metadata directory `mnode` was lost, replaced or repaired: restore it from a backup, or move \
         the vgroup's directory elsewhere to continue without its data",
    )
}

fn is_data_dir(path: &Path) -> bool {
    path.join("FORMAT").is_file()
}

fn no_metadata(mnode: &Path) -> Error {
    Error::text(Code::Damaged, format!("the metadata is missing but vgroups exist: path={}", mnode.display()))
        .hint("a replicated mnode repairs itself at startup; otherwise restore the `mnode` directory from a backup, \
               or move `vnode` elsewhere to start empty")
}

fn gone(wal: &Path) -> Error {
    Error::text(Code::Damaged, format!("the vgroup's WAL is missing: path={}", wal.display())).hint(
        "a replicated vgroup repairs itself; otherwise restore its directory from a backup and restart, \
         or give up its rows with DROP VGROUP id UNSAFE",
    )
}

fn io(what: &str, path: &Path, source: std::io::Error) -> Error {
    Error::text(Code::Io, format!("{what}: path={} cause={source}", path.display())).caused_by(source)
}

/// Locks the data directory that contains `path`. Returns `None` if there is none, as for a copy of one WAL.
///
/// # Errors
/// [`Code::DataDirLocked`] if a server is using it, and [`Code::Io`].
pub fn lock_around(path: &Path) -> Result<Option<Lock>> {
    let path = path.canonicalize().map_err(|e| io("cannot resolve the path", path, e))?;
    match path.ancestors().find(|dir| dir.join("LOCK").is_file() || is_data_dir(dir)) {
        Some(dir) => take_lock(&dir.join("LOCK"), dir).map(Some).map_err(|error| match error.code() {
            Code::DataDirLocked => error.hint("stop the server first"),
            _ => error,
        }),
        None => Ok(None),
    }
}

/// Exclusive use of a data directory. Both `LOCK` and the directory are locked, because the file could be deleted
/// and recreated under a running server.
#[derive(Debug)]
pub struct Lock {
    file: File,
    dir: File,
}

impl Drop for Lock {
    /// Closing is not enough: a child process that is being started shares the descriptors until its `exec`.
    fn drop(&mut self) {
        for target in [&self.file, &self.dir] {
            let _ = flock(target, FlockOperation::Unlock);
        }
    }
}

fn take_lock(path: &Path, dir: &Path) -> Result<Lock> {
    let mut file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .read(true)
        .write(true)
        .open(path)
        .map_err(|e| io("cannot open the lock file", path, e))?;
    let handle = File::open(dir).map_err(|e| io("cannot open the data directory", dir, e))?;
    let locked = [&file, &handle]
        .into_iter()
        .try_for_each(|target| flock(target, FlockOperation::NonBlockingLockExclusive));
    if let Err(errno) = locked {
        let cause = std::io::Error::from(errno);
        if cause.kind() != ErrorKind::WouldBlock {
            return Err(io("cannot lock the data directory", path, cause));
        }
        let mut holder = String::new();
        let _ = file.read_to_string(&mut holder);
        let pid = holder.trim();
        return Err(Error::with(Code::DataDirLocked, format!("path={} pid={pid}", dir.display())));
    }
    // The pid only improves the error above, so a failure to write it is ignored.
    let _ =
        file.set_len(0).and_then(|()| file.rewind()).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(Lock { file, dir: handle })
}

/// Checks `FORMAT` as a start does. Changes nothing.
///
/// # Errors
/// [`Code::NewerFormat`], [`Code::Damaged`] with the file's name, and the disk's.
pub fn verify_format(dir: &Path) -> Result<()> {
    read_format(&StdDisk, dir).map(drop)
}

/// `None` for a directory without data. One that has data and no `FORMAT` is refused.
fn read_format(disk: &dyn Disk, dir: &Path) -> Result<Option<u32>> {
    let file = dir.join("FORMAT");
    let bytes = wal::read_file(disk, &file).map_err(|e| io("cannot read the format file", &file, e))?;
    let Some(bytes) = bytes else {
        if dir.join(RESTORE_DIR).exists() {
            let text = format!("a restore into this directory was interrupted: path={}", dir.display());
            return Err(Error::text(Code::Damaged, text)
                .hint(format!("run tidemark restore again, or delete {RESTORE_DIR} in it to start empty")));
        }
        if dir.join("mnode").exists() || dir.join("vnode").exists() {
            return Err(Error::with(Code::Damaged, format!("path={} is missing", file.display()))
                .hint("restore it from a backup"));
        }
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    let found = text.trim().strip_prefix(FORMAT_PREFIX).and_then(|n| n.parse::<u32>().ok());
    match found {
        Some(1..=DATA_FORMAT) => Ok(found),
        Some(newer) if newer > DATA_FORMAT => Err(Error::with(
            Code::NewerFormat,
            format!("path={} format={newer} (this version reads formats up to {DATA_FORMAT})", dir.display()),
        )),
        _ => Err(Error::with(Code::Damaged, format!("path={} is not a format file", file.display())).hint(
            format!(
                "restore it from a backup; the line for the newest format is `{FORMAT_PREFIX}{DATA_FORMAT}`"
            ),
        )),
    }
}

/// The durable format of `dir`. A new directory gets that of the previous level, because it may join a cluster at that level.
fn open_format(disk: &dyn Disk, dir: &Path) -> Result<u32> {
    let Some(format) = read_format(disk, dir)? else {
        let format = ClusterLevel::PREVIOUS.number();
        return write_format(disk, dir, format).map(|()| format);
    };
    // An earlier start may have been killed between the rename and this sync.
    disk.sync_dir(dir).map_err(|e| io("cannot write the format file", &dir.join("FORMAT"), e))?;
    Ok(format)
}

/// Durably marks `dir` with `format`.
pub(crate) fn write_format(disk: &dyn Disk, dir: &Path, format: u32) -> Result<()> {
    let file = dir.join("FORMAT");
    wal::write_file_atomic(disk, &file, format!("{FORMAT_PREFIX}{format}\n").as_bytes())
        .map_err(|e| io("cannot write the format file", &file, e))
}

/// Blocks.
fn measure(path: &Path) -> Option<DiskSize> {
    let stat = rustix::fs::statvfs(path).ok().filter(|stat| stat.f_blocks > 0)?;
    Some(DiskSize {
        free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_server_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        assert!(DataDir::is_new(dir.path()) && DataDir::is_new(&dir.path().join("none")));
        let first = DataDir::open(dir.path()).unwrap();
        assert!(!DataDir::is_new(dir.path()));
        let error = DataDir::open(dir.path()).unwrap_err();
        assert_eq!(error.code(), Code::DataDirLocked);
        assert!(error.message().contains(&format!("pid={}", std::process::id())), "{error}");
        drop(first);
        DataDir::open(dir.path()).unwrap();
    }

    #[test]
    fn spill_files_of_a_crash_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let spill_dir = DataDir::open(dir.path()).unwrap().spill_dir();
        // The directory stands for a file that cannot be removed.
        std::fs::create_dir_all(spill_dir.join("spill-1")).unwrap();
        for name in ["spill-0", "spill-notes"] {
            std::fs::write(spill_dir.join(name), "rows").unwrap();
        }
        DataDir::open(dir.path()).unwrap();
        assert!(!spill_dir.join("spill-0").exists() && spill_dir.join("spill-notes").exists());
    }

    #[test]
    fn raising_the_format_survives_a_crash_at_each_step() {
        let (dir, raised) = (Path::new("data"), std::cell::Cell::new(false));
        format_testing::crash_at_each_step(
            &format_testing::format_1_files("data/FORMAT"),
            |disk| raised.set(write_format(disk, dir, DATA_FORMAT).is_ok()),
            |disk| {
                let found = read_format(disk, dir).unwrap();
                assert!(found == Some(DATA_FORMAT) || (found == Some(1) && !raised.get()), "{found:?}");
                write_format(disk, dir, DATA_FORMAT).unwrap();
                assert_eq!(read_format(disk, dir).unwrap(), Some(DATA_FORMAT));
            },
        );
    }

    #[tokio::test]
    async fn only_a_level_raises_the_format_and_nothing_lowers_it() {
        let dir = tempfile::tempdir().unwrap();
        let format = || read_format(&StdDisk, dir.path()).unwrap().unwrap();
        drop(DataDir::open(dir.path()).unwrap());
        assert_eq!(format(), ClusterLevel::PREVIOUS.number());
        write_format(&StdDisk, dir.path(), 9).unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        assert_eq!(format(), 9);
        for level in [ClusterLevel::PREVIOUS, ClusterLevel::NEWEST] {
            data_dir.raise_format(level).await.unwrap();
            assert_eq!(format(), level.number());
        }
        drop(data_dir);
        DataDir::open(dir.path()).unwrap().raise_format(ClusterLevel::PREVIOUS).await.unwrap();
        assert_eq!(format(), DATA_FORMAT);
    }

    #[test]
    fn a_newer_or_unreadable_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        drop(DataDir::open(dir.path()).unwrap());
        std::fs::write(dir.path().join("FORMAT"), "tidemark data format 99\n").unwrap();
        let error = DataDir::open(dir.path()).unwrap_err();
        assert_eq!(error.code(), Code::NewerFormat);
        assert!(error.message().contains("format=99"), "{error}");
        std::fs::write(dir.path().join("FORMAT"), "hello").unwrap();
        assert_eq!(DataDir::open(dir.path()).unwrap_err().code(), Code::Damaged);
        std::fs::remove_file(dir.path().join("FORMAT")).unwrap();
        std::fs::create_dir(dir.path().join("mnode")).unwrap();
        assert_eq!(DataDir::open(dir.path()).unwrap_err().code(), Code::Damaged);
    }
}
