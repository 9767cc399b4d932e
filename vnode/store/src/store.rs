//! [`Store`]: applies writes and deletes, freezes memtables, installs their files and takes snapshots.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use model::{DatabaseOptions, Precision, Result, TableSchema, TableUid, Version};
use parking_lot::Mutex;
use query::source::TimeRange;
use wal::disk::Disk;

use crate::block::RowBlock;
use crate::budget::{Charge, Holder};
use crate::cache::{LastCache, LastRows};
use crate::cold::ColdTier;
use crate::deletions::Deletions;
use crate::file::{DataFile, io_error, manifest_entries, owner_files, sort_files};
use crate::flush::{FlushJob, FlushOutcome, WriteOptions};
use crate::format::encode::CompressionLevels;
use crate::manifest::{DeleteScope, FileMeta, Manifest, Tombstone};
use crate::memory::VnodeMemory;
use crate::memtable::{Added, Memtable, Packed, Packer};
use crate::scan::StoreSnapshot;

/// Writes stall once memtables take this multiple of BUFFER: one memtable fills while another is flushed.
const BUFFERS_MAX: usize = 2;
/// A memtable is flushed once it would take this multiple of BUFFER without packing, because a crash replays each block.
const UNPACKED_BUFFERS_MAX: usize = 2;
/// A memtable with this many owners takes long to flush, however few rows it has.
const MANY_OWNERS: usize = 64;

/// Settings of a store, fixed for the life of the database.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// This vnode's directory for data files.
    pub dir: PathBuf,
    /// Timestamp precision of the database.
    pub precision: Precision,
    /// Ticks that one data file covers (DURATION).
    pub duration_ticks: i64,
    /// Compression levels of data files.
    pub levels: CompressionLevels,
    /// The memory shared with other vnodes.
    pub memory: Arc<VnodeMemory>,
    /// The node's cold tier, if it has one.
    pub cold: Option<Arc<ColdTier>>,
}

/// The rows of one vnode. Synchronous: applying a record does no I/O, and the caller provides locking.
pub struct Store {
    pub(crate) options: StoreOptions,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) active: TrackedMemtable,
    /// Immutable memtables that are waiting to be flushed, oldest first.
    frozen: Vec<TrackedMemtable>,
    /// By owner, then by generation.
    pub(crate) files: Arc<Vec<Arc<DataFile>>>,
    /// Files that new scans ignore but the durable manifest still lists.
    pub(crate) obsolete: Vec<Arc<DataFile>>,
    /// Remote files that no manifest lists, but that a reader may still hold.
    pub(crate) released_stubs: Vec<Weak<DataFile>>,
    /// The memory of the open files, as last counted.
    pub(crate) open_files: Mutex<Charge>,
    pub(crate) deletions: Arc<Deletions>,
    /// The owner whose bucket is being repaired, and the version after which no deletion is pruned meanwhile.
    pub(crate) repairing: Option<(TableUid, Version)>,
    pub(crate) last: LastCache,
    /// BUFFER.
    pub(crate) buffer_bytes: usize,
    pub(crate) next_generation: u64,
    next_seq: u64,
    last_version: Version,
}

/// A memtable with its row count and memory charge.
pub(crate) struct TrackedMemtable {
    pub(crate) memtable: Arc<Memtable>,
    rows: usize,
    bytes: Charge,
    /// What it would take without packing.
    pub(crate) unpacked_bytes: usize,
    packer: Packer,
    /// All its rows are newer than this version.
    since: Version,
}

impl TrackedMemtable {
    fn new(generation: u64, since: Version, memory: &VnodeMemory) -> Self {
        let bytes = memory.budget.charge(Holder::Memtables);
        let memtable = Arc::new(Memtable::new(generation, Arc::clone(memory.pages())));
        Self { memtable, rows: 0, bytes, unpacked_bytes: 0, packer: Packer::default(), since }
    }

    /// Packs an owner's small blocks, unless a snapshot has the memtable.
    fn pack(&mut self, owner: TableUid, deletions: &Deletions) -> Result<()> {
        let Some(memtable) = Arc::get_mut(&mut self.memtable) else { return Ok(()) };
        let last_delete =
            || deletions.tombstones.iter().filter(|t| t.owner == owner).map(|t| t.version).max();
        let Packed { added_bytes, freed_bytes } = self.packer.pack(memtable, owner, last_delete)?;
        if added_bytes != freed_bytes {
            self.bytes.set((self.bytes.bytes() + added_bytes).saturating_sub(freed_bytes));
        }
        Ok(())
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("dir", &self.options.dir)
            .field("memtable_rows", &self.active.rows)
            .field("frozen", &self.frozen.len())
            .field("files", &self.files.len())
            .finish_non_exhaustive()
    }
}

impl Store {
    /// Opens the files of a manifest. Checks each file's length and footer; the rest is read on demand. Deletes
    /// nothing; see [`remove_orphans`](Self::remove_orphans).
    ///
    /// # Errors
    /// I/O errors. A missing or corrupt file does not fail here, but fails reads of its time range.
    pub fn new(options: StoreOptions, disk: Arc<dyn Disk>, manifest: Manifest) -> Result<Self> {
        let dir = &options.dir;
        disk.create_dir_all(dir).map_err(|e| io_error("create data directory", dir, e))?;
        let mut files: Vec<_> = manifest
            .files
            .into_iter()
            .map(|meta| {
                Arc::new(DataFile::new(
                    Arc::clone(&disk),
                    &options.dir,
                    meta,
                    options.memory.pages(),
                    options.cold.clone(),
                ))
            })
            .collect();
        sort_files(&mut files);
        for file in &files {
            file.check_at_start()?;
        }
        let last_version = files.iter().map(|file| file.meta.last_version).max().unwrap_or_default();
        let deletions =
            Deletions { tombstones: manifest.tombstones, dropped: manifest.dropped, ..Deletions::default() };
        Ok(Self {
            last: LastCache::new(options.precision, &options.memory.budget),
            // Replay may start at any version, so the files give no lower bound.
            active: TrackedMemtable::new(manifest.next_generation, Version(0), &options.memory),
            open_files: Mutex::new(options.memory.budget.charge(Holder::OpenFiles)),
            options,
            disk,
            buffer_bytes: usize::MAX,
            frozen: Vec::new(),
            files: Arc::new(files),
            obsolete: Vec::new(),
            released_stubs: Vec::new(),
            deletions: Arc::new(deletions),
            repairing: None,
            next_generation: manifest.next_generation + 1,
            next_seq: 0,
            last_version,
        })
    }

    /// Applies BUFFER, CACHEMODEL and CACHESIZE. The last cache is disabled until the first call.
    pub fn set_options(&mut self, options: &DatabaseOptions) {
        self.buffer_bytes = usize::try_from(u64::from(options.buffer_mib) << 20).unwrap_or(usize::MAX);
        self.last.set_options(options);
    }

    /// Whether new rows should wait for a flush.
    pub fn is_full(&self) -> bool {
        let used = self.memtable_bytes().saturating_add(self.frozen_bytes());
        used > self.buffer_bytes.saturating_mul(BUFFERS_MAX) || self.options.memory.is_full()
    }

    /// Whether the memtable exceeds BUFFER, or should be flushed because the server is short of memory.
    pub fn needs_flush(&self) -> bool {
        let used = self.memtable_bytes();
        used > self.buffer_bytes
            || self.active.unpacked_bytes > self.buffer_bytes.saturating_mul(UNPACKED_BUFFERS_MAX)
            || self.options.memory.should_flush(used)
    }

    /// Whether the next flush writes many files.
    pub fn has_many_owners(&self) -> bool {
        self.active.memtable.owners().len() >= MANY_OWNERS
    }

    /// Registers a new table. Must be called before its first write.
    pub fn create_table(&mut self, owner: TableUid, table: TableUid, schema: &TableSchema) {
        self.last.create_table(owner, table, schema);
    }

    /// Applies a schema change.
    pub fn set_schema(&mut self, owner: TableUid, schema: &TableSchema) {
        self.last.set_schema(owner, schema);
    }

    /// The cached last rows of an owner's tables; `None` if the cache is disabled.
    #[must_use]
    pub fn last_rows(&self, owner: TableUid) -> Option<LastRows> {
        self.last.rows(owner)
    }

    /// Bytes and tables that the last cache holds.
    #[must_use]
    pub fn last_cache_size(&self) -> (usize, usize) {
        self.last.size()
    }

    /// Applies a block written at `version`, without copying its rows.
    ///
    /// # Errors
    /// Only internal errors, because blocks are validated before they are proposed. The store is then inconsistent.
    pub fn apply(&mut self, version: Version, block: RowBlock) -> Result<()> {
        self.advance_version(version);
        self.last.write(&block);
        self.active.pack(block.owner, &self.deletions)?;
        let duration = self.options.duration_ticks;
        let Added { rows, bytes } = self.active.memtable.insert(self.next_seq, version, block, duration)?;
        self.active.packer.note_block(&self.active.memtable, version);
        self.next_seq += 1;
        self.active.unpacked_bytes += bytes;
        self.active.rows += rows;
        self.active.bytes.set(self.active.bytes.bytes() + bytes);
        Ok(())
    }

    /// Hides the rows of a time range that are older than `version`.
    pub fn delete(&mut self, version: Version, owner: TableUid, scope: DeleteScope, range: TimeRange) {
        self.advance_version(version);
        let scope = match scope {
            DeleteScope::All => DeleteScope::All,
            DeleteScope::Tables(tables) => {
                let tables: BTreeSet<TableUid> = tables.iter().copied().collect();
                if tables.is_empty() {
                    return;
                }
                DeleteScope::Tables(tables.into_iter().collect())
            }
        };
        if range.is_empty() {
            return;
        }
        self.add_tombstone(Tombstone {
            owner,
            version,
            scope,
            first_tick: range.first,
            last_tick_inclusive: range.last_inclusive,
            forces_compaction: false,
        });
    }

    pub(crate) fn add_tombstone(&mut self, tombstone: Tombstone) {
        self.last.delete(tombstone.owner, &tombstone.scope, tombstone.time());
        // A replayed DELETE may already be in the manifest.
        if !self.deletions.tombstones.contains(&tombstone) {
            Arc::make_mut(&mut self.deletions).tombstones.push(tombstone);
        }
    }

    /// Drops a child table of `owner` and its rows.
    ///
    /// # Errors
    /// Only internal errors.
    pub fn drop_table(&mut self, owner: TableUid, table: TableUid, version: Version) -> Result<()> {
        self.advance_version(version);
        self.last.drop_table(owner, table);
        let mut in_memory = false;
        for memtable in self.memtables() {
            in_memory |= memtable.has_table(owner, table)?;
        }
        let in_files = owner_files(&self.files, owner)
            .iter()
            .any(|file| (file.meta.first_table..=file.meta.last_table).contains(&table));
        if in_memory || in_files {
            let deletions = Arc::make_mut(&mut self.deletions);
            Arc::make_mut(deletions.dropped.entry(owner).or_default()).insert(table, version);
        }
        Ok(())
    }

    /// Drops a super table or normal table and its rows.
    pub fn drop_owner(&mut self, owner: TableUid, version: Version) {
        self.advance_version(version);
        self.last.drop_owner(owner);
        let deletions = Arc::make_mut(&mut self.deletions);
        deletions.tombstones.retain(|tombstone| tombstone.owner != owner);
        deletions.dropped.remove(&owner);
        deletions.dropped_owners.insert(owner, version);
        self.retire(|meta| meta.owner == owner);
    }

    /// Size of the active memtable, including its index.
    #[must_use]
    pub fn memtable_bytes(&self) -> usize {
        self.active.bytes.bytes()
    }

    /// Rows in the active memtable.
    #[must_use]
    pub fn memtable_rows(&self) -> usize {
        self.active.rows
    }

    /// Bytes of memtables whose flush is not installed yet.
    #[must_use]
    pub fn frozen_bytes(&self) -> usize {
        self.frozen.iter().map(|frozen| frozen.bytes.bytes()).sum()
    }

    /// Freezes the active memtable and returns the job that flushes it; `None` if it is empty. It stays readable
    /// until the outcome is installed. Must not be called between two blocks of one version.
    pub fn freeze(&mut self) -> Option<FlushJob> {
        if self.active.rows == 0 {
            return None;
        }
        let next = TrackedMemtable::new(self.next_generation, self.last_version, &self.options.memory);
        self.next_generation += 1;
        let frozen = std::mem::replace(&mut self.active, next);
        let memtable = Arc::clone(&frozen.memtable);
        self.frozen.push(frozen);
        Some(FlushJob {
            options: self.write_options(self.options.levels.flush),
            duration_ticks: self.options.duration_ticks,
            memtable,
            deletions: Arc::clone(&self.deletions),
            last_version: self.last_version,
        })
    }

    /// Atomically replaces a frozen memtable by its files. The caller must then save the manifest.
    pub fn install(&mut self, outcome: FlushOutcome) {
        let Some(at) = self.frozen.iter().position(|f| f.memtable.generation == outcome.generation) else {
            tracing::error!(
                generation = outcome.generation,
                "ignoring the flush of a memtable that is not frozen"
            );
            return;
        };
        self.frozen.remove(at);
        let files = Arc::make_mut(&mut self.files);
        for meta in outcome.files {
            let owner = meta.owner;
            let StoreOptions { dir, memory, cold, .. } = &self.options;
            let file =
                Arc::new(DataFile::new(Arc::clone(&self.disk), dir, meta, memory.pages(), cold.clone()));
            if self.deletions.dropped_owners.contains_key(&owner) {
                // The owner was dropped during the flush, and no manifest lists the file.
                file.mark_obsolete();
            } else {
                files.push(file);
            }
        }
        sort_files(files);
        self.prune_deletions();
    }

    /// The manifest of the installed files.
    #[must_use]
    pub fn manifest(&self) -> Manifest {
        Manifest {
            files: manifest_entries(&self.files),
            tombstones: self.deletions.tombstones.clone(),
            dropped: self.deletions.dropped.clone(),
            next_generation: self.next_generation,
        }
    }

    /// The node's cold tier, if it has one.
    pub fn tier(&self) -> Option<Arc<ColdTier>> {
        self.options.cold.clone()
    }

    /// The installed files.
    pub fn file_metas(&self) -> impl ExactSizeIterator<Item = &FileMeta> {
        self.files.iter().map(|file| &file.meta)
    }

    /// Call once `manifest` is durable. Files that it no longer lists are deleted when their last reader is done. The
    /// result counts as a reader, so that the caller can release its lock first.
    pub fn manifest_saved(&mut self, manifest: &Manifest) -> Option<impl Send + use<>> {
        let named: BTreeSet<String> = manifest.files.iter().map(FileMeta::local_name).collect();
        let released: Vec<Arc<DataFile>> =
            self.obsolete.extract_if(.., |file| !named.contains(&file.meta.local_name())).collect();
        for file in &released {
            file.mark_obsolete();
        }
        self.released_stubs.retain(|file| file.strong_count() > 0);
        self.released_stubs.extend(released.iter().filter(|file| file.is_remote()).map(Arc::downgrade));
        (!released.is_empty()).then_some(released)
    }

    /// Announces that the directory will be deleted, even if its files are being read.
    pub fn discard(&self) {
        self.files.iter().chain(&self.obsolete).for_each(|file| file.mark_discarded());
    }

    /// Takes a snapshot. It is cheap, does not block writers, and pins its files.
    #[must_use]
    pub fn snapshot(&self) -> StoreSnapshot {
        StoreSnapshot {
            precision: self.options.precision,
            duration_ticks: self.options.duration_ticks,
            foreground: Arc::clone(self.options.memory.scheduler.foreground()),
            memtables: self.memtables().cloned().collect(),
            seq_end: self.next_seq,
            files: Arc::clone(&self.files),
            deletions: Arc::clone(&self.deletions),
        }
    }

    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        self.frozen.iter().chain([&self.active]).map(|held| &held.memtable)
    }

    pub(crate) fn prune_deletions(&mut self) {
        let since = self.prunable_through(self.frozen.first().unwrap_or(&self.active).since);
        let files = self.files.as_slice();
        Arc::make_mut(&mut self.deletions)
            .prune(since, |owner| owner_files(files, owner).iter().map(|file| &file.meta));
    }

    /// Lowers `version` to the start of a running repair, whose copy the later deletions may affect.
    pub(crate) fn prunable_through(&self, version: Version) -> Version {
        self.repairing.map_or(version, |(_, began)| began.min(version))
    }

    pub(crate) fn write_options(&self, compression_level: i32) -> WriteOptions {
        WriteOptions {
            disk: Arc::clone(&self.disk),
            dir: self.options.dir.clone(),
            precision: self.options.precision,
            compression_level,
        }
    }

    pub(crate) fn advance_version(&mut self, version: Version) {
        self.last_version = self.last_version.max(version);
    }

    pub(crate) fn retire(&mut self, gone: impl Fn(&FileMeta) -> bool) {
        if self.files.iter().any(|file| gone(&file.meta)) {
            let files = Arc::make_mut(&mut self.files);
            self.obsolete.extend(files.extract_if(.., |file| gone(&file.meta)));
        }
    }
}
