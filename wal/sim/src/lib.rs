//! A simulated disk for tests of code that uses [`Disk`]. [`SimDisk`] tracks written and synced data separately. At a
//! crash, a seed decides which unsynced data survives.
//!
//! # Fault budget
//! Only these faults can happen:
//! - At a crash, each unsynced write is kept, lost or torn, in one of two ways for each file. Either writes are kept in
//!   order up to one that is torn at any byte, and stale data of a deleted file may follow. Or any writes, and any
//!   512-byte sectors of the others, are lost and read as zeros.
//! - Each unsynced directory change (create, rename, remove) is kept or lost independently. Syncing a file does not
//!   make its name durable.
//! - Any call may fail with an operating system error, and a write may do so after a partial write. Writes may be short.
//! - A failed sync loses the unsynced data: it stays readable and looks clean, but no later sync stores it.
//! - Space may run out.
//!
//! Synced data is never lost. Tests can corrupt it with [`SimDisk::damage`].

mod crash;
mod state;

use std::fmt;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

pub use state::{Counts, Op, SimFault};
use state::{DirChange, State};

use wal::disk::{Access, DirEntry, Disk, DiskFile, DiskLock, FileIdentity};

/// A simulated disk. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    observer: Arc<Observer>,
}

/// See [`SimDisk::observe_syncs`].
pub type SyncObserver = Box<dyn FnMut() + Send>;

/// Locked before the state, and for the whole of a sync.
#[derive(Default)]
struct Observer(Mutex<Option<SyncObserver>>);

impl Observer {
    fn before<T>(&self, sync: impl FnOnce() -> T) -> T {
        let mut observer = self.0.lock();
        if let Some(observe) = observer.as_mut() {
            observe();
        }
        sync()
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}

impl SimDisk {
    /// An empty disk without faults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes the `nth` call of `op` from now (0 is the next) fail once.
    pub fn fail_nth(&self, op: Op, nth: u64, fault: SimFault) {
        let mut state = self.state.lock();
        let at = state.counts.of(op) + nth;
        state.faults.push((op, at, fault));
    }

    /// Cancels the faults that have not happened yet.
    pub fn clear_faults(&self) {
        self.state.lock().faults.clear();
    }

    /// Makes [`Op::Sync`] or [`Op::SyncDir`] succeed without effect from now on, to check that a test detects a missing
    /// sync.
    pub fn skip(&self, op: Op) {
        self.state.lock().skipped.insert(op);
    }

    /// Limits the total size of all files. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// How often each operation was called.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state.lock().counts
    }

    /// Simulates a power loss. `seed` decides which unsynced data survives. All open handles become invalid.
    pub fn crash(&self, seed: u64) {
        self.state.lock().crash(seed);
    }

    /// Names and content of all files as a process sees them.
    #[must_use]
    pub fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        self.state.lock().files()
    }

    /// Visits the files that a power loss leaves if it keeps nothing that was not synced. `visit` must not use the disk.
    pub fn visit_durable_files(&self, visit: &mut dyn FnMut(&Path, &[u8])) {
        let state = self.state.lock();
        for (path, id) in &state.durable_names {
            visit(
                Path::new(path),
                state.inodes.get(id).map(|inode| inode.durable.as_slice()).unwrap_or_default(),
            );
        }
    }

    /// Calls `observer` just before each sync of a file or directory takes effect. Other syncs wait for it, so it sees
    /// every durable state but the last. It may use the disk, but must not sync. `None` removes it.
    pub fn observe_syncs(&self, observer: Option<SyncObserver>) {
        *self.observer.0.lock() = observer;
    }

    /// Durably creates or replaces a file.
    pub fn put(&self, path: &Path, content: &[u8]) {
        self.state.lock().put(path, content);
    }

    /// Changes both the cached and the durable content of a file. Returns false if it does not exist.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.state.lock().damage(path, change)
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, _: Access) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.count(Op::Open)?;
        let inode = state.lookup(path)?;
        Ok(Arc::new(SimFile { disk: self.clone(), inode, epoch: state.epoch }))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.count(Op::Create)?;
        let inode = state.create(path);
        Ok(Arc::new(SimFile { disk: self.clone(), inode, epoch: state.epoch }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count(Op::Rename)?;
        let inode = state.lookup(from)?;
        state.change(DirChange::Rename { from: from.to_path_buf(), to: to.to_path_buf(), inode });
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count(Op::Remove)?;
        state.lookup(path)?;
        state.change(DirChange::Unlink(path.to_path_buf()));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.observer.before(|| {
            let mut state = self.state.lock();
            state.count(Op::SyncDir)?;
            state.sync_dir(dir);
            Ok(())
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.state.lock();
        state.count(Op::List)?;
        Ok(state.list(dir))
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(()) // Directories exist only as path prefixes.
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.count(Op::Remove)?;
        state.remove_dir_all(dir);
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let mut state = self.state.lock();
        if !state.locked.insert(path.to_path_buf()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(SimLock { disk: self.clone(), path: path.to_path_buf(), epoch: state.epoch }))
    }

    fn identity(&self, _: &Path) -> io::Result<FileIdentity> {
        Ok(FileIdentity { inode: 0, cache: Some(self.state.lock().epoch) })
    }
}

#[derive(Debug)]
struct SimLock {
    disk: SimDisk,
    path: PathBuf,
    epoch: u64,
}

impl DiskLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.disk.state.lock();
        if state.epoch == self.epoch {
            state.locked.remove(&self.path);
        }
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    inode: u64,
    /// The disk's crash count at opening. A later crash invalidates the handle.
    epoch: u64,
}

impl SimFile {
    fn with<T>(
        &self,
        op: Op,
        run: impl FnOnce(&mut State, Option<SimFault>) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.disk.state.lock();
        if state.epoch != self.epoch {
            return Err(io::Error::other("handle from before the crash"));
        }
        let fault = state.count_fault(op);
        match fault {
            Some(SimFault::Errno(code)) if op != Op::Sync => Err(io::Error::from_raw_os_error(code)),
            fault => run(&mut state, fault),
        }
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.with(Op::Len, |state, _| Ok(state.inode(self.inode)?.data.len() as u64))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.with(Op::Read, |state, _| {
            let data = &state.inode(self.inode)?.data;
            let from = usize::try_from(offset).unwrap_or(usize::MAX);
            let part = from.checked_add(buf.len()).and_then(|to| data.get(from..to));
            buf.copy_from_slice(part.ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        })
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let mut bytes = Vec::with_capacity(bufs.iter().map(|buf| buf.len()).sum());
        bufs.iter().for_each(|buf| bytes.extend_from_slice(buf));
        self.with(Op::Write, |state, fault| state.write(self.inode, offset, bytes, fault))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.observer.before(|| self.with(Op::Sync, |state, fault| state.sync(self.inode, fault)))
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.with(Op::Reserve, |state, _| state.check_space(self.inode, len))
    }

    fn release(&self) -> io::Result<()> {
        self.with(Op::Reserve, |_, _| Ok(()))
    }
}
