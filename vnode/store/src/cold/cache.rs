//! The block cache. A block arrives in memory, and moves to a file of its own if the disk has room.
//!
//! Nothing is synced, because the directory is emptied at each start. A block that cannot be written or read is a miss, and
//! readers verify what they get.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use wal::disk::{Access, Disk, DiskFile, write_all_at};

use super::name::ObjectName;
use crate::disk_size::MeasureDisk;

/// The bound of the blocks in memory.
const MEMORY_BYTES: u64 = 64 << 20;
/// The bound of the bytes that are being prefetched.
const PREFETCH_BYTES_MAX: u64 = 128 << 20;
/// The most recently read blocks stay open.
const OPEN_FILES_MAX: u64 = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BlockKey {
    pub(super) object: ObjectName,
    /// 0 for a block that all readers share.
    pub(super) reader: u64,
    pub(super) block: u64,
}

/// Where blocks are stored.
pub(super) struct CacheDir {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    pub(super) measure: Option<MeasureDisk>,
    pub(super) free_bytes_min: u64,
}

impl CacheDir {
    fn file(&self, number: u64) -> PathBuf {
        self.path.join(format!("{number}.block"))
    }

    fn write(&self, number: u64, bytes: &[u8]) -> io::Result<()> {
        let file = match self.disk.create(&self.file(number)) {
            // An operator may delete the cache at any time.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                self.disk.create_dir_all(&self.path)?;
                self.disk.create(&self.file(number))?
            }
            created => created?,
        };
        write_all_at(&*file, &mut [IoSlice::new(bytes)], 0)
    }

    fn remove(&self, number: u64) {
        if let Err(error) = self.disk.remove(&self.file(number)) {
            // The next start removes it.
            tracing::debug!(path = %self.file(number).display(), %error, "cannot remove a cached block");
        }
    }
}

pub(super) struct BlockCache {
    dir: Option<CacheDir>,
    disk_bytes_max: u64,
    state: Mutex<State>,
    /// The number of the last file. Held while blocks are written, so that the bound is exact.
    writing: Mutex<u64>,
    /// Grows after a shared block has left the cache.
    evictions: AtomicU64,
}

#[derive(Default)]
struct State {
    memory: Lru<Bytes>,
    /// File numbers.
    disk: Lru<u64>,
    /// Only of blocks in `disk`. Each weighs 1.
    open: Lru<Arc<dyn DiskFile>>,
}

impl BlockCache {
    pub(super) fn in_memory() -> Self {
        Self {
            dir: None,
            disk_bytes_max: 0,
            state: Mutex::default(),
            writing: Mutex::new(0),
            evictions: AtomicU64::new(0),
        }
    }

    /// Removes what an earlier run has left. The directory is created with the first block, so a full disk is no error.
    pub(super) fn on_disk(dir: CacheDir, disk_bytes_max: u64) -> Result<Self> {
        dir.disk.remove_dir_all(&dir.path).map_err(|e| {
            let what = format!("cannot empty the cache directory {}: {e}", dir.path.display());
            Error::with(Code::Io, what).caused_by(e)
        })?;
        Ok(Self { dir: Some(dir), disk_bytes_max, ..Self::in_memory() })
    }

    pub(super) const fn has_disk(&self) -> bool {
        self.disk_bytes_max > 0
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.state.lock().disk.weight
    }

    /// How much may be prefetched, so that it is unlikely to be evicted before it is read.
    pub(super) fn prefetch_bytes_max(&self) -> u64 {
        (self.disk_bytes_max / 4).clamp(MEMORY_BYTES / 2, PREFETCH_BYTES_MAX)
    }

    pub(super) fn contains(&self, key: BlockKey) -> bool {
        let state = self.state.lock();
        state.memory.entries.contains_key(&key) || state.disk.entries.contains_key(&key)
    }

    /// While this number stays the same, the cache has every shared block that it had.
    pub(super) fn evictions(&self) -> u64 {
        self.evictions.load(Ordering::Relaxed)
    }

    fn count_eviction(&self) {
        self.evictions.fetch_add(1, Ordering::Relaxed);
    }

    /// Fills `buffer` from `offset` within a block. After `false`, the cache does not have the block. Blocks.
    pub(super) fn read(&self, key: BlockKey, offset: u64, buffer: &mut [u8]) -> bool {
        let mut state = self.state.lock();
        let number = state.disk.touch(key).copied();
        let is_read = if let Some(block) = state.memory.touch(key).cloned() {
            drop(state);
            copy_from(&block, offset, buffer)
        } else {
            let Some(number) = number else { return false };
            let open = state.open.touch(key).cloned();
            drop(state);
            open.or_else(|| self.open(key, number)).is_some_and(|file| file.read_at(buffer, offset).is_ok())
        };
        if !is_read {
            self.remove(key);
        }
        is_read
    }

    fn open(&self, key: BlockKey, number: u64) -> Option<Arc<dyn DiskFile>> {
        let dir = self.dir.as_ref()?;
        let file = dir.disk.open(&dir.file(number), Access::Read).ok()?;
        let mut state = self.state.lock();
        if state.disk.touch(key) == Some(&number) {
            state.open.insert(key, Arc::clone(&file), 1);
            state.open.trim(OPEN_FILES_MAX);
        }
        Some(file)
    }

    /// Adds a block to those in memory.
    pub(super) fn insert(&self, key: BlockKey, block: Bytes) {
        let (mut state, bytes) = (self.state.lock(), block.len() as u64);
        state.memory.insert(key, block, bytes);
        if state.memory.weight > MEMORY_BYTES {
            state.memory.trim(MEMORY_BYTES);
            self.count_eviction();
        }
    }

    /// Moves the blocks of one response from memory to the disk, as far as it has room. The others are copied, so that
    /// one block does not keep the whole response in memory. Blocks if the cache has a disk.
    pub(super) fn persist_or_copy(&self, blocks: &[(BlockKey, Bytes)]) {
        self.persist(blocks);
        for (key, block) in blocks {
            if !self.state.lock().memory.entries.contains_key(key) {
                continue;
            }
            let copy = Bytes::copy_from_slice(block);
            let mut state = self.state.lock();
            // It may have been removed as corrupt, and fetched again.
            if let Some(entry) =
                state.memory.entries.get_mut(key).filter(|entry| entry.value.as_ptr() == block.as_ptr())
            {
                entry.value = copy;
            }
        }
    }

    fn persist(&self, blocks: &[(BlockKey, Bytes)]) {
        let Some(dir) = self.dir.as_ref().filter(|_| self.has_disk()) else { return };
        let mut last_number = self.writing.lock();
        let free =
            dir.measure.as_ref().and_then(|measure| measure()).map_or(u64::MAX, |size| size.free_bytes);
        let room = self.disk_bytes().saturating_add(free).saturating_sub(dir.free_bytes_min);
        let room = room.min(self.disk_bytes_max);
        for (key, block) in blocks {
            let bytes = block.len() as u64;
            let evicted = self.shrink((self.disk_bytes() + bytes).saturating_sub(room));
            if bytes > room || self.state.lock().disk.entries.contains_key(key) {
                continue;
            }
            *last_number += 1;
            if let Err(error) = dir.write(*last_number, block) {
                tracing::debug!(path = %dir.path.display(), %error, "cannot cache a block");
                return dir.remove(*last_number);
            }
            let mut state = self.state.lock();
            state.disk.insert(*key, *last_number, bytes);
            // A small and full cache would evict a prefetched block before it is read.
            if evicted == 0 || room >= MEMORY_BYTES {
                state.memory.remove(*key);
            }
        }
    }

    /// Deletes the least recently used files, until at least `bytes` or all are gone. Returns their size. Blocks.
    pub(super) fn shrink(&self, bytes: u64) -> u64 {
        let Some(dir) = &self.dir else { return 0 };
        let mut freed = 0;
        while freed < bytes {
            let mut state = self.state.lock();
            let Some((key, entry)) = state.disk.pop() else { break };
            state.open.remove(key);
            self.count_eviction();
            drop(state);
            dir.remove(entry.value);
            freed += entry.weight;
        }
        freed
    }

    /// Blocks if the block is on disk.
    pub(super) fn remove(&self, key: BlockKey) {
        let mut state = self.state.lock();
        state.memory.remove(key);
        state.open.remove(key);
        let entry = state.disk.remove(key);
        self.count_eviction();
        drop(state);
        if let Some((dir, entry)) = self.dir.as_ref().zip(entry) {
            dir.remove(entry.value);
        }
    }

    /// Frees the memory of one reader's own blocks.
    pub(super) fn release(&self, object: ObjectName, reader: u64) {
        let key = |block| BlockKey { object, reader, block };
        let mut state = self.state.lock();
        let keys: Vec<_> = state.memory.entries.range(key(0)..=key(u64::MAX)).map(|(key, _)| *key).collect();
        for key in keys {
            state.memory.remove(key);
        }
    }
}

/// Fills `buffer` from `offset` of `bytes`, unless they end before.
pub(super) fn copy_from(bytes: &[u8], offset: u64, buffer: &mut [u8]) -> bool {
    let part = usize::try_from(offset).ok().and_then(|offset| bytes.get(offset..)?.get(..buffer.len()));
    if let Some(part) = part {
        buffer.copy_from_slice(part);
    }
    part.is_some()
}

/// Weighted values in the order of their last use.
struct Lru<V> {
    entries: BTreeMap<BlockKey, Entry<V>>,
    by_use: BTreeMap<u64, BlockKey>,
    uses: u64,
    weight: u64,
}

struct Entry<V> {
    value: V,
    weight: u64,
    used: u64,
}

impl<V> Default for Lru<V> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), by_use: BTreeMap::new(), uses: 0, weight: 0 }
    }
}

impl<V> Lru<V> {
    fn touch(&mut self, key: BlockKey) -> Option<&V> {
        let entry = self.entries.get_mut(&key)?;
        if entry.used != self.uses {
            self.uses += 1;
            self.by_use.remove(&std::mem::replace(&mut entry.used, self.uses));
            self.by_use.insert(self.uses, key);
        }
        Some(&entry.value)
    }

    fn insert(&mut self, key: BlockKey, value: V, weight: u64) {
        self.remove(key);
        self.uses += 1;
        self.weight += weight;
        self.by_use.insert(self.uses, key);
        self.entries.insert(key, Entry { value, weight, used: self.uses });
    }

    fn remove(&mut self, key: BlockKey) -> Option<Entry<V>> {
        let entry = self.entries.remove(&key)?;
        self.by_use.remove(&entry.used);
        self.weight -= entry.weight;
        Some(entry)
    }

    fn pop(&mut self) -> Option<(BlockKey, Entry<V>)> {
        let key = *self.by_use.first_key_value()?.1;
        Some((key, self.remove(key)?))
    }

    fn trim(&mut self, weight_max: u64) {
        while self.weight > weight_max && self.pop().is_some() {}
    }
}
