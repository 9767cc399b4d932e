//! A [`Disk`] that serves any number of file handles from a bounded number of descriptors.
//!
//! Lock order: `Cache::names`, a handle's state, `Cache::registry`.

mod handle;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use model::limits::is_out_of_descriptors;
use parking_lot::{Mutex, RwLock};

use super::{Access, DirEntry, Disk, DiskFile, DiskLock, FileIdentity};
use handle::Handle;

/// Ends the name of a removed file that still has readers.
const DELETED_SUFFIX: &str = ".deleted";

/// Closes descriptors that were not used recently (second-chance eviction) and reopens them on demand.
///
/// Handles behave as if they had stayed open, provided that files are renamed and removed through this disk:
///
/// - A written file is synced before it is closed, because a new descriptor may not report an earlier writeback error.
///   If that fails, the handle's next `sync` fails.
/// - A removed or replaced file stays readable: its descriptor is pinned. Once half of the capacity is pinned, a removed
///   file is renamed to `*.deleted` until its last handle is dropped. `list` hides these, and deletes those left by a crash.
///
/// Descriptors in the middle of a call are never closed, so the capacity can be exceeded by one for each calling thread.
#[derive(Debug)]
pub struct DescriptorCache(Arc<Cache>);

#[derive(Debug)]
struct Cache {
    disk: Arc<dyn Disk>,
    capacity: usize,
    /// Shared while a path is opened, exclusive while one is renamed or removed.
    names: RwLock<()>,
    registry: Mutex<Registry>,
    next_id: AtomicU64,
}

#[derive(Debug, Default)]
struct Registry {
    /// Handles that are not pinned, by path and id.
    by_path: BTreeMap<(PathBuf, u64), Weak<Handle>>,
    /// Those of them that hold a descriptor, by id.
    open: BTreeMap<u64, Weak<Handle>>,
    /// The id at which the next search for a victim starts.
    clock_hand: u64,
    pinned: usize,
}

/// Deletes a `*.deleted` file when the last of its handles is dropped.
#[derive(Debug)]
struct DeferredRemoval {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Drop for DeferredRemoval {
    fn drop(&mut self) {
        if let Err(error) = self.disk.remove(&self.path) {
            tracing::debug!(file = %self.path.display(), %error, "deferred removal failed");
        }
    }
}

/// Whether `name` is `*.ID.deleted`.
fn is_hidden(name: &str) -> bool {
    let numbered = name.strip_suffix(DELETED_SUFFIX).and_then(|rest| rest.rsplit_once('.'));
    numbered.is_some_and(|(_, id)| id.parse::<u64>().is_ok())
}

impl DescriptorCache {
    /// Keeps up to `capacity` files of `disk` open.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, capacity: usize) -> Self {
        let (names, registry, next_id) = Default::default();
        Self(Arc::new(Cache { disk, capacity, names, registry, next_id }))
    }
}

impl Cache {
    fn new_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    fn handles_of(&self, path: &Path) -> Vec<Arc<Handle>> {
        let ids = (path.to_owned(), 0)..=(path.to_owned(), u64::MAX);
        self.registry.lock().by_path.range(ids).filter_map(|(_, handle)| handle.upgrade()).collect()
    }

    /// Makes room for a descriptor and runs `open` while no name changes.
    fn admit<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        self.shrink_to(self.capacity.saturating_sub(1));
        self.retrying(|| {
            let _names = self.names.read();
            open()
        })
    }

    fn shrink_to(&self, descriptors: usize) {
        let held = || {
            let registry = self.registry.lock();
            registry.open.len() + registry.pinned
        };
        while held() > descriptors && self.evict_one() {}
    }

    /// Runs `call`, and evicts descriptors and retries while the process is at its descriptor limit.
    fn retrying<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        for _ in 0..self.capacity {
            match call() {
                Err(error) if is_out_of_descriptors(&error) && self.evict_one() => {}
                outcome => return outcome,
            }
        }
        call()
    }

    /// Returns false if every descriptor is in use.
    fn evict_one(&self) -> bool {
        let open = self.registry.lock().open.len();
        // The first round skips descriptors that were used since the clock hand last passed them.
        (0..2 * open).any(|step| self.next_candidate().is_some_and(|handle| handle.try_evict(step < open)))
    }

    fn next_candidate(&self) -> Option<Arc<Handle>> {
        let Registry { open, clock_hand, .. } = &mut *self.registry.lock();
        let (id, handle) = open.range(*clock_hand..).next().or_else(|| open.first_key_value())?;
        *clock_hand = id + 1;
        handle.upgrade()
    }

    /// Runs `unlink`, which removes the name of the file that `handles` refer to, and pins them if it succeeds.
    fn pinning(handles: &[Arc<Handle>], unlink: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let _in_use = handles.iter().map(|handle| handle.reopen()).collect::<io::Result<Vec<_>>>()?;
        unlink()?;
        handles.iter().for_each(|handle| handle.pin());
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        // Freeing a large file is slow and happens at its last close. This moves that out of the lock.
        let _closed_last = self.disk.open(path, Access::Read);
        let _names = self.names.write();
        let handles = self.handles_of(path);
        let pinned = self.registry.lock().pinned;
        if handles.is_empty() || pinned + handles.len() <= self.capacity / 2 {
            return Self::pinning(&handles, || self.disk.remove(path));
        }
        let mut hidden = path.as_os_str().to_owned();
        hidden.push(format!(".{}{DELETED_SUFFIX}", self.new_id()));
        self.disk.rename(path, Path::new(&hidden))?;
        let removal = Arc::new(DeferredRemoval { disk: Arc::clone(&self.disk), path: hidden.into() });
        handles.iter().for_each(|handle| handle.renamed(&removal.path, Some(Arc::clone(&removal))));
        Ok(())
    }
}

impl Disk for DescriptorCache {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        self.0.admit(|| Ok(Handle::register(&self.0, path, access, self.0.disk.open(path, access)?)))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.0.retrying(|| self.0.disk.open_uncached(path))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.0.admit(|| Ok(Handle::register(&self.0, path, Access::Write, self.0.disk.create(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.retrying(|| {
            let _names = self.0.names.write();
            Cache::pinning(&self.0.handles_of(to), || self.0.disk.rename(from, to))?;
            self.0.handles_of(from).iter().for_each(|handle| handle.renamed(to, None));
            Ok(())
        })?;
        self.0.shrink_to(self.0.capacity);
        Ok(())
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.retrying(|| self.0.disk.link(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.retrying(|| self.0.remove(path))?;
        self.0.shrink_to(self.0.capacity);
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.retrying(|| self.0.disk.sync_dir(dir))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = self.0.retrying(|| self.0.disk.list(dir))?;
        let _names = self.0.names.read();
        for hidden in entries.extract_if(.., |entry| is_hidden(&entry.name)) {
            let path = dir.join(hidden.name);
            if self.0.handles_of(&path).is_empty() {
                drop(DeferredRemoval { disk: Arc::clone(&self.0.disk), path });
            }
        }
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        // Not retried: a second call would find the directory and skip the sync that failed.
        self.0.disk.create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.retrying(|| self.0.disk.remove_dir_all(dir))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.0.retrying(|| self.0.disk.lock(path))
    }

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        self.0.disk.identity(path)
    }
}
