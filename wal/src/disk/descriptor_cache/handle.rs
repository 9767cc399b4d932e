//! A file handle whose descriptor may be closed between calls.

use std::io::{self, IoSlice};
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Cache, DeferredRemoval};
use crate::disk::{Access, DiskFile, ReadBuffer, ReadRange};

#[derive(Debug)]
pub(super) struct Handle {
    cache: Arc<Cache>,
    this: Weak<Self>,
    id: u64,
    access: Access,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    path: PathBuf,
    /// Every call in progress holds a clone, which prevents eviction.
    file: Option<Arc<dyn DiskFile>>,
    recently_used: bool,
    /// The file may have unsynced writes.
    dirty: bool,
    /// The file has no name any more, so it could not be reopened.
    pinned: bool,
    /// The failure of a sync at eviction, not yet reported.
    sync_error: Option<io::Error>,
    removal: Option<Arc<DeferredRemoval>>,
}

impl Handle {
    /// The caller holds `Cache::names`.
    pub(super) fn register(
        cache: &Arc<Cache>,
        path: &Path,
        access: Access,
        file: Arc<dyn DiskFile>,
    ) -> Arc<dyn DiskFile> {
        // An earlier process may have left unsynced writes, which a writer expects its sync to cover.
        let dirty = access == Access::Write;
        let state =
            State { path: path.to_owned(), file: Some(file), recently_used: true, dirty, ..State::default() };
        let (id, state) = (cache.new_id(), Mutex::new(state));
        let handle =
            Arc::new_cyclic(|this| Self { cache: Arc::clone(cache), this: this.clone(), id, access, state });
        let mut registry = cache.registry.lock();
        registry.by_path.insert((path.to_owned(), id), handle.this.clone());
        registry.open.insert(id, handle.this.clone());
        handle
    }

    fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        let cached = {
            let mut state = self.state.lock();
            state.recently_used = true;
            state.file.clone()
        };
        cached.map_or_else(|| self.cache.admit(|| self.reopen()), Ok)
    }

    /// The descriptor, opened if it was evicted. The caller holds `Cache::names`.
    pub(super) fn reopen(&self) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        if let Some(file) = &state.file {
            return Ok(Arc::clone(file));
        }
        let file = self.cache.disk.open(&state.path, self.access)?;
        state.file = Some(Arc::clone(&file));
        self.cache.registry.lock().open.insert(self.id, self.this.clone());
        Ok(file)
    }

    /// Closes the descriptor unless it is in use. Returns whether it did.
    pub(super) fn try_evict(&self, spare_recent: bool) -> bool {
        let Some(mut state) = self.state.try_lock() else { return false };
        if state.pinned || (mem::take(&mut state.recently_used) && spare_recent) {
            return false;
        }
        let Some(file) = state.file.take_if(|file| Arc::strong_count(file) == 1) else { return false };
        if mem::take(&mut state.dirty)
            && let Err(error) = file.sync()
        {
            state.sync_error = Some(error);
        }
        drop(file);
        self.cache.registry.lock().open.remove(&self.id);
        true
    }

    /// Keeps the descriptor open permanently. The caller holds a clone of it.
    pub(super) fn pin(&self) {
        let mut state = self.state.lock();
        state.pinned = true;
        let mut registry = self.cache.registry.lock();
        registry.by_path.remove(&(state.path.clone(), self.id));
        registry.open.remove(&self.id);
        registry.pinned += 1;
    }

    pub(super) fn renamed(&self, to: &Path, removal: Option<Arc<DeferredRemoval>>) {
        let mut state = self.state.lock();
        state.removal = removal;
        let from = mem::replace(&mut state.path, to.to_owned());
        let mut registry = self.cache.registry.lock();
        registry.by_path.remove(&(from, self.id));
        registry.by_path.insert((to.to_owned(), self.id), self.this.clone());
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        let mut registry = self.cache.registry.lock();
        registry.by_path.remove(&(mem::take(&mut state.path), self.id));
        registry.open.remove(&self.id);
        registry.pinned -= usize::from(state.pinned);
    }
}

impl DiskFile for Handle {
    fn len(&self) -> io::Result<u64> {
        self.file()?.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file()?.read_at(buf, offset)
    }

    fn read(&self, range: ReadRange, buffer: &mut ReadBuffer) -> io::Result<Bytes> {
        self.file()?.read(range, buffer)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let file = self.file()?;
        let written = file.write_at(bufs, offset);
        // After the write, so that a concurrent sync cannot clear the flag without covering it.
        self.state.lock().dirty = true;
        written
    }

    fn sync(&self) -> io::Result<()> {
        let cached = {
            let mut state = self.state.lock();
            if let Some(error) = state.sync_error.take() {
                return Err(error);
            }
            state.dirty = false;
            state.file.clone()
        };
        match (cached, self.access) {
            (Some(file), _) => file.sync(),
            // Eviction synced it. Reopening could fail, which the log would take for a failed sync.
            (None, Access::Write) => Ok(()),
            (None, Access::Read) => self.file()?.sync(),
        }
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.file()?.reserve(len)
    }

    fn release(&self) -> io::Result<()> {
        self.file()?.release()
    }

    fn evict(&self, range: std::ops::Range<u64>) {
        let file = self.state.lock().file.clone();
        if let Some(file) = file {
            file.evict(range);
        }
    }
}
