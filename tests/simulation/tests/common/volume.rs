//! The data directory of one node: real files, and a [`SimDisk`] that repeats every change to know what was synced.
//!
//! The files must be real, because the node looks at its directories directly and redb updates a vnode's checkpoint
//! itself. A power loss therefore never tears a checkpoint, and never undoes a change to a whole directory. The tests
//! of `vnode` and `wal` cover those.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use wal::disk::{Access, DirEntry, DiskFile, DiskLock, SimulatedWait};
use wal::{Disk, SegmentState, StdDisk};
use wal_sim::SimDisk;

pub const CHECKPOINT: &str = "checkpoint.redb";
/// A start empties it.
pub const SCRATCH: &str = "tmp";

/// What a sync of a file does.
#[derive(Clone, Copy, Debug, Default)]
pub enum Syncs {
    #[default]
    Work,
    Fail,
    DoNothing,
}

/// How long the work of Raft groups and the node's probe wait for the disk.
#[derive(Clone, Copy, Debug, Default)]
pub enum Delay {
    #[default]
    Never,
    SlowSyncs(Duration),
    HungSyncs,
    Hung,
}

impl Delay {
    fn holds(self, is_sync: bool, waited: Duration) -> bool {
        match self {
            Self::Never => false,
            Self::SlowSyncs(duration) => is_sync && waited < duration,
            Self::HungSyncs => is_sync,
            Self::Hung => true,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Volume {
    pub root: PathBuf,
    pub shadow: SimDisk,
    delay: Arc<Mutex<Delay>>,
    syncs: Arc<Mutex<Syncs>>,
    /// Directories whose files take no more bytes.
    full: Arc<Mutex<Vec<PathBuf>>>,
    /// The free and the total bytes that the node measures, instead of those of the real file system.
    pub size: Arc<Mutex<Option<(u64, u64)>>>,
}

impl Volume {
    pub fn new(root: PathBuf) -> Self {
        std::fs::create_dir_all(&root).unwrap();
        Self {
            root,
            shadow: SimDisk::new(),
            delay: Arc::default(),
            syncs: Arc::default(),
            full: Arc::default(),
            size: Arc::default(),
        }
    }

    pub fn set_delay(&self, delay: Delay) {
        *self.delay.lock() = delay;
    }

    pub fn set_syncs(&self, syncs: Syncs) {
        *self.syncs.lock() = syncs;
    }

    /// Writes below `dir` fail for lack of space, until [`Self::free_space`].
    pub fn fill(&self, dir: PathBuf) {
        self.full.lock().push(dir);
    }

    pub fn free_space(&self) {
        self.full.lock().clear();
    }

    /// What a power loss leaves, without the directory `wiped`, as a new volume at `root`. The tasks of the old node
    /// keep this volume, which no node opens again.
    pub fn lose_power(&self, seed: u64, wiped: Option<&'static str>, root: PathBuf) -> Self {
        // This thread waits, and the only blocking thread copies, so the volume does not change meanwhile.
        let (before, (sender, copied)) = (self.clone(), std::sync::mpsc::sync_channel(1));
        tokio::task::spawn_blocking(move || sender.send(before.after_power_loss(seed, wiped, root)));
        copied.recv().unwrap()
    }

    fn after_power_loss(&self, seed: u64, wiped: Option<&str>, root: PathBuf) -> Self {
        let (directories, files) = walk(&self.root);
        let is_kept = |path: &&PathBuf| {
            ![Some(SCRATCH), wiped].into_iter().flatten().any(|lost| path.starts_with(self.root.join(lost)))
        };
        let shadowed = BTreeSet::from_iter(self.shadow.files().into_iter().map(|(path, _)| path));
        self.shadow.crash(seed);
        let mut contents = BTreeMap::from_iter(self.shadow.files());
        for path in files {
            if !shadowed.contains(&path) || (path.ends_with(CHECKPOINT) && contents.contains_key(&path)) {
                contents.insert(path.clone(), std::fs::read(path).unwrap());
            }
        }
        let after = Self::new(root);
        let moved = |path: &Path| after.root.join(path.strip_prefix(&self.root).unwrap());
        directories.iter().filter(is_kept).for_each(|dir| std::fs::create_dir_all(moved(dir)).unwrap());
        for (path, content) in &contents {
            if is_kept(&path) && moved(path).parent().is_some_and(Path::is_dir) {
                std::fs::write(moved(path), content).unwrap();
                // The node writes the files beside its replicas partly without the disk.
                if shadowed.contains(path) || path.parent() != Some(self.root.as_path()) {
                    after.shadow.put(&moved(path), content);
                }
            }
        }
        after
    }

    /// Durably changes a file of a node that is off.
    pub fn rewrite(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut content = std::fs::read(path).unwrap();
        change(&mut content);
        std::fs::write(path, &content).unwrap();
        self.shadow.put(path, &content);
    }

    /// Finds damage that a node would hide by downloading the replica again.
    pub fn verify(&self) -> Result<()> {
        let disk: Arc<dyn Disk> = Arc::new(StdDisk);
        for segment in wal::verify(&disk, &self.root).map_err(Error::internal)? {
            if let SegmentState::Bad(error) = segment.state {
                return Err(Error::with(Code::Damaged, error));
            }
        }
        mnode::stored_state(&disk, &self.root.join("mnode"))?;
        let vnodes = self.root.join("vnode");
        for entry in disk.list(&vnodes).unwrap_or_default() {
            let files = vnode::verify_files(&disk, &vnodes.join(entry.name))?;
            files.into_iter().find_map(|file| file.fault).map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    fn file(
        &self,
        path: &Path,
        real: Arc<dyn DiskFile>,
        shadow: Option<Arc<dyn DiskFile>>,
    ) -> Arc<dyn DiskFile> {
        let (syncs, full) = (Arc::clone(&self.syncs), Arc::clone(&self.full));
        Arc::new(File { path: path.to_owned(), real, shadow, syncs, full })
    }

    /// The simulated disk knows only files, so they move one by one and at once durably.
    fn rename_directory(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (directories, files) = walk(to);
        let before = |path: &Path| from.join(path.strip_prefix(to).unwrap());
        directories.iter().try_for_each(|dir| self.shadow.sync_dir(&before(dir)))?;
        files.iter().try_for_each(|file| unless_missing(self.shadow.rename(&before(file), file)))?;
        directories.iter().try_for_each(|dir| self.shadow.sync_dir(dir))
    }
}

/// The directories below `root` with itself, and their files.
fn walk(root: &Path) -> (Vec<PathBuf>, Vec<PathBuf>) {
    let (mut unlisted, mut directories, mut files) = (vec![root.to_owned()], Vec::new(), Vec::new());
    while let Some(dir) = unlisted.pop() {
        for entry in StdDisk.list(&dir).unwrap() {
            if entry.is_dir { &mut unlisted } else { &mut files }.push(dir.join(entry.name));
        }
        directories.push(dir);
    }
    (directories, files)
}

/// The shadow lacks files that were created without the disk.
fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

impl Disk for Volume {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(path, StdDisk.open(path, access)?, self.shadow.open(path, access).ok()))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(path, StdDisk.create(path)?, Some(self.shadow.create(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdDisk.rename(from, to)?;
        if to.is_dir() {
            self.rename_directory(from, to)
        } else {
            unless_missing(self.shadow.rename(from, to))
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        StdDisk.remove(path).and_then(|()| unless_missing(self.shadow.remove(path)))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.shadow.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        StdDisk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        std::fs::create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        StdDisk.remove_dir_all(dir).and_then(|()| self.shadow.remove_dir_all(dir))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        StdDisk.lock(path)
    }

    fn simulated_size(&self) -> Option<(u64, u64)> {
        *self.size.lock()
    }

    fn simulated_wait(&self, is_sync: bool) -> Option<SimulatedWait> {
        let (delay, start) = (Arc::clone(&self.delay), Instant::now());
        let is_held = move || delay.lock().holds(is_sync, start.elapsed());
        if !is_held() {
            return None;
        }
        Some(Box::pin(async move {
            while is_held() {
                sleep(Duration::from_millis(50)).await;
            }
        }))
    }
}

#[derive(Debug)]
struct File {
    path: PathBuf,
    real: Arc<dyn DiskFile>,
    shadow: Option<Arc<dyn DiskFile>>,
    syncs: Arc<Mutex<Syncs>>,
    full: Arc<Mutex<Vec<PathBuf>>>,
}

impl DiskFile for File {
    fn len(&self) -> io::Result<u64> {
        self.real.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.real.read_at(buf, offset)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        if self.full.lock().iter().any(|dir| self.path.starts_with(dir)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.shadow.as_ref().map(|shadow| shadow.write_at(bufs, offset)).transpose()?;
        self.real.write_at(bufs, offset)
    }

    fn sync(&self) -> io::Result<()> {
        let syncs = *self.syncs.lock();
        match syncs {
            Syncs::Work => self.shadow.as_ref().map_or(Ok(()), |shadow| shadow.sync()),
            Syncs::Fail => Err(io::Error::from_raw_os_error(5)),
            Syncs::DoNothing => Ok(()),
        }
    }

    fn reserve(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn release(&self) -> io::Result<()> {
        Ok(())
    }
}
