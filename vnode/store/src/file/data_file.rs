//! A data file handle. The file is opened on demand and, once obsolete, deleted when its last reader is done.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use arrow_schema::DataType;
use bytes::{Bytes, BytesMut};
use model::invariant::Invariant as _;
use model::{Code, ColumnId, Error, Result};
use parking_lot::Mutex;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::errors::ParquetError;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::Length as _;
use wal::disk::{Access, Disk, DiskFile, find_bad_sector};

use super::checksum_reader::ChecksumReader;
use super::comparisons::Comparisons;
use super::damage::Damage;
use super::error::{damaged, io_error};
use super::local_name::LocalName;
use super::loss::Loss;
use super::read_history::ReadHistory;
use crate::cache::{FileNumber, PageCache};
use crate::cold::{ColdTier, RemoteReader, Stub, StubOf, Upload, not_configured};
use crate::conversion::are_related;
use crate::format::block_sums_reader::BlockSumsReader;
use crate::format::page_statistics::ColumnStatistics;
use crate::format::piece_checksums::PIECE_BYTES;
use crate::format::scaled::{ScaledColumn, is_exceptions_field};
use crate::format::schema::{FIELD_PRESENCE, FIELD_TBNAME};
use crate::format::table_index::{self, TableIndex};
use crate::format::{block_sums, page_width};
use crate::manifest::FileMeta;

/// Verifies the length, footer and content of a file in `dir` against its manifest entry. Of a remote file, it
/// verifies only the stub. Blocks.
///
/// # Errors
/// `Damaged` with the mismatch, or an I/O error.
pub fn verify_file(disk: &Arc<dyn Disk>, dir: &Path, meta: &FileMeta) -> Result<()> {
    DataFile::new(Arc::clone(disk), dir, meta.clone(), &Arc::new(PageCache::new(0)), None).verify()
}

/// A file that is in the manifest, or was until recently.
#[derive(Debug)]
pub struct DataFile {
    /// Its entry in the manifest.
    pub meta: FileMeta,
    /// Of the file itself, or of its stub.
    path: PathBuf,
    tier: Option<Arc<ColdTier>>,
    loss: Arc<Loss>,
    /// The file of which this is the [`uncached`](Self::uncached) view.
    original: Option<Arc<Self>>,
    /// Tells apart the handles of a file that has moved between the tiers.
    incarnation: u64,
    /// Passed on to each successor. Locked while the local file is renamed or deleted.
    local: Arc<Mutex<LocalName>>,
    disk: Arc<dyn Disk>,
    cache: Arc<PageCache>,
    open: Mutex<Option<Arc<OpenFile>>>,
    /// The memory that `open` holds. Changed under its lock.
    open_bytes: AtomicUsize,
    /// Calls of [`count_idle`](Self::count_idle) since the last use.
    idle: AtomicU64,
    /// Corruption is permanent, so the file is not opened again.
    damage: Arc<Damage>,
    obsolete: AtomicBool,
    /// It was given up, so it gets a second name before it is deleted.
    is_kept_aside: AtomicBool,
    /// The vnode was dropped, and its directory is deleted regardless of readers.
    discarded: Arc<AtomicBool>,
    /// An upload that failed after it had stored a part. The sweep keeps those parts for the next attempt.
    pub(super) interrupted_upload: Mutex<Option<Upload>>,
}

impl DataFile {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: &Path,
        meta: FileMeta,
        cache: &Arc<PageCache>,
        tier: Option<Arc<ColdTier>>,
    ) -> Self {
        Self::at(disk, dir.join(meta.local_name()), meta, cache, tier)
    }

    pub(super) fn at(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        meta: FileMeta,
        cache: &Arc<PageCache>,
        tier: Option<Arc<ColdTier>>,
    ) -> Self {
        let mut local = LocalName::default();
        if meta.remote.is_none() {
            local.hold(0);
        }
        Self {
            damage: Arc::new(Damage::new(path.clone(), meta.time())),
            loss: Arc::new(Loss::new(&meta, tier.clone())),
            meta,
            path,
            tier,
            original: None,
            incarnation: 0,
            local: Arc::new(Mutex::new(local)),
            disk,
            cache: Arc::clone(cache),
            open: Mutex::new(None),
            open_bytes: AtomicUsize::new(0),
            idle: AtomicU64::new(0),
            obsolete: AtomicBool::new(false),
            is_kept_aside: AtomicBool::new(false),
            discarded: Arc::default(),
            interrupted_upload: Mutex::new(None),
        }
    }

    /// Whether its content is in the cold tier. Reads of its rows must then run in [`ColdTier::run`]. Opening it, its
    /// table index, statistics and block sums need no request.
    pub const fn is_remote(&self) -> bool {
        self.meta.remote.is_some()
    }

    /// The node's tier, also for a local file.
    pub(crate) const fn tier(&self) -> Option<&Arc<ColdTier>> {
        self.tier.as_ref()
    }

    /// Why its object cannot be read, if the last attempt found it lost. Unlike damage, this does not stop reads, and it
    /// ends when a read of the same place or [`check_object`](Self::check_object) succeeds.
    pub fn lost(&self) -> Option<Error> {
        self.loss.get()
    }

    /// The same file for one pass over its rows, which neither uses nor fills the block cache. The result pins this file
    /// and shares its damage and loss. A local file is returned as it is.
    pub(crate) fn uncached(self: &Arc<Self>) -> Arc<Self> {
        if !self.is_remote() || self.original.is_some() {
            return Arc::clone(self);
        }
        let (disk, path) = (Arc::clone(&self.disk), self.path.clone());
        let mut twin = Self::at(disk, path, self.meta.clone(), &self.cache, self.tier.clone());
        twin.damage = Arc::clone(&self.damage);
        twin.loss = Arc::clone(&self.loss);
        twin.discarded = Arc::clone(&self.discarded);
        twin.original = Some(Arc::clone(self));
        Arc::new(twin)
    }

    /// The handle that this file will have in the other tier.
    pub(super) fn successor(&self, meta: FileMeta) -> Result<Self> {
        let tier = self.tier.as_ref().invariant("a file only moves with a tier")?;
        let mut next =
            Self::new(Arc::clone(&self.disk), self.dir(), meta, &self.cache, Some(Arc::clone(tier)));
        next.incarnation = tier.next_number();
        next.local = Arc::clone(&self.local);
        Ok(next)
    }

    /// Where a successor is written. No other handle has this name.
    pub(super) fn temporary_path(&self) -> PathBuf {
        self.dir().join(&self.meta.name).with_extension(format!("{}.parquet.tmp", self.incarnation))
    }

    /// Durably gives a successor's synced file its name. It counts as obsolete until [`mark_current`](Self::mark_current),
    /// unless it replaces an equal file, which the durable manifest may still list. Blocks.
    pub(super) fn take_name(&self, temporary: &Path) -> Result<()> {
        let mut local = self.local.lock();
        let is_new =
            self.disk.open(&self.path, Access::Read).is_err_and(|e| e.kind() == io::ErrorKind::NotFound);
        self.disk.rename(temporary, &self.path).map_err(|e| io_error("rename data file", temporary, e))?;
        if !self.is_remote() {
            local.hold(self.incarnation);
        }
        drop(local);
        self.obsolete.store(is_new, Ordering::Relaxed);
        self.disk.sync_dir(self.dir()).map_err(|e| io_error("sync data directory", self.dir(), e))
    }

    pub(super) fn mark_current(&self) {
        self.obsolete.store(false, Ordering::Relaxed);
    }

    fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub(super) const fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub(super) fn loss(&self) -> &Loss {
        &self.loss
    }

    /// The tier of a remote file.
    pub(super) fn required_tier(&self) -> Result<&Arc<ColdTier>> {
        let remote = self.meta.remote.invariant("only a remote file needs a tier")?;
        self.tier.as_ref().ok_or_else(|| not_configured(remote.object))
    }

    /// Records the damage that `outcome` shows.
    pub(super) fn recorded<T>(&self, outcome: Result<T>) -> Result<T> {
        self.damage.record(outcome)
    }

    pub(super) fn read_error(&self, error: io::Error) -> Error {
        read_error(&self.path, error)
    }

    /// Fails unless `checksum` is that of the whole file.
    pub(super) fn compare_checksum(&self, checksum: u32) -> Result<()> {
        if checksum == self.meta.checksum {
            Ok(())
        } else {
            Err(damaged(&self.path, "content checksum mismatch"))
        }
    }

    /// Returns the file, and the offset from which on a stub must have it. Blocks.
    pub(super) fn open_for_upload(&self) -> Result<(Arc<dyn DiskFile>, u64)> {
        if let Some(error) = self.damage() {
            return Err(error.clone());
        }
        let (file, footer) = self.recorded(self.check())?;
        let metadata = self.decode_footer(&footer)?;
        // The stub starts at the table index, which the block sums, the page index and the footer follow.
        Ok((file, section_in(&self.path, &metadata, table_index::KEY)?.offset))
    }

    /// Opens the file or the stub, and checks its length.
    fn open_local(&self) -> Result<Arc<dyn DiskFile>> {
        let file = self.disk.open(&self.path, Access::Read).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound if self.discarded.load(Ordering::Relaxed) => {
                Error::of(Code::DatabaseDropping)
            }
            io::ErrorKind::NotFound => damaged(&self.path, "missing"),
            _ => io_error("open data file", &self.path, e),
        })?;
        let bytes = file.len().map_err(|e| io_error("read data file", &self.path, e))?;
        let recorded = self.meta.local_bytes();
        if bytes != recorded {
            return Err(damaged(&self.path, format!("unexpected size: length={bytes} recorded={recorded}")));
        }
        Ok(file)
    }

    /// Opens the stub of a remote file, and checks its length and header. Blocks.
    pub(super) fn stub(&self) -> Result<Stub> {
        let remote = self.meta.remote.invariant("only a remote file has a stub")?;
        let of = StubOf { remote, file_bytes: self.meta.bytes, file_checksum: self.meta.checksum };
        Stub::open(self.open_local()?, &self.path, of)
    }

    fn remote_reader(&self) -> Result<Arc<RemoteReader>> {
        let reader = RemoteReader::new(self.stub()?, self.tier.clone(), Arc::clone(&self.discarded));
        Ok(Arc::new(if self.original.is_some() { reader.uncached() } else { reader }))
    }

    /// Checks existence, length and footer checksum without reading the whole file. Returns the file and its footer.
    fn check(&self) -> Result<(Arc<dyn DiskFile>, Vec<u8>)> {
        let file: Arc<dyn DiskFile> =
            if self.is_remote() { self.remote_reader()? } else { self.open_local()? };
        let mut footer = vec![0; self.meta.footer_bytes as usize];
        let start = self.meta.bytes.checked_sub(footer.len() as u64);
        let start = start.ok_or_else(|| damaged(&self.path, "footer longer than the file"))?;
        file.read_at(&mut footer, start).map_err(|e| io_error("read data file", &self.path, e))?;
        if crc32fast::hash(&footer) != self.meta.footer_checksum {
            return Err(damaged(&self.path, "footer checksum mismatch"));
        }
        Ok((file, footer))
    }

    fn decode_footer(&self, footer: &[u8]) -> Result<ParquetMetaData> {
        let encoded =
            footer.get(..footer.len().saturating_sub(parquet::file::FOOTER_SIZE)).unwrap_or_default();
        ParquetMetaDataReader::decode_metadata(encoded).map_err(|e| parquet_error(&self.path, e))
    }

    /// Like [`check`](Self::check), but only records corruption, so that it affects just this file's time range.
    pub(crate) fn check_at_start(&self) -> Result<()> {
        let outcome =
            self.damage.record(self.check().map(drop).map_err(|e| self.or_bad_sector(&*self.disk, e)));
        outcome.or_else(|e| if e.code() == Code::Damaged { Ok(()) } else { Err(e) })
    }

    /// Turns the I/O error of a read into damage, if a part of the file keeps failing. Blocks.
    fn or_bad_sector(&self, disk: &dyn Disk, error: Error) -> Error {
        if error.code() != Code::Io {
            return error;
        }
        let Some(offset) = find_bad_sector(disk, &self.path) else { return error };
        damaged(&self.path, format_args!("the disk cannot read a part of it: offset={offset}"))
    }

    /// Whether a read has failed with an I/O error since the last call.
    pub(crate) fn take_read_failure(&self) -> bool {
        self.damage.take_read_failure()
    }

    /// The corruption detected so far, if any.
    pub fn damage(&self) -> Option<&Error> {
        self.damage.get()
    }

    /// Reads the whole file and compares its checksum. Of a remote file, it reads only the stub.
    pub(crate) fn verify(&self) -> Result<()> {
        if self.is_remote() {
            return self.stub()?.verify();
        }
        self.verified(self.check()?.0).map(drop)
    }

    /// Like [`verify`](Self::verify), but reads through `disk` and records corruption. A bad sector counts as that.
    pub(crate) fn verify_through(&self, disk: &Arc<dyn Disk>) -> Result<()> {
        let verified = self.verify_on(disk).map_err(|error| self.or_bad_sector(&**disk, error));
        if self.discarded.load(Ordering::Relaxed) {
            return Err(Error::of(Code::DatabaseDropping));
        }
        self.damage.record(verified)
    }

    /// Like [`verify`](Self::verify), but reads through `disk`.
    pub fn verify_on(&self, disk: &Arc<dyn Disk>) -> Result<()> {
        verify_file(disk, self.dir(), &self.meta)
    }

    /// Like [`verify_through`](Self::verify_through), but only records corruption.
    pub fn scrub(&self, disk: &Arc<dyn Disk>) -> Result<()> {
        self.verify_through(disk).or_else(|e| if e.code() == Code::Damaged { Ok(()) } else { Err(e) })
    }

    fn verified(&self, file: Arc<dyn DiskFile>) -> Result<ChecksumReader> {
        let verified = ChecksumReader::verified(file, self.meta.bytes, self.meta.checksum);
        let verified = verified.map_err(|e| io_error("read data file", &self.path, e))?;
        verified.ok_or_else(|| damaged(&self.path, "content checksum mismatch"))
    }

    /// A reader that never returns corrupt bytes. A file without piece checksums is verified whole for it.
    fn reader(&self) -> Result<ChecksumReader> {
        if self.is_remote() {
            return ChecksumReader::of_remote(self.remote_reader()?, self.meta.bytes);
        }
        let (file, footer) = self.check()?;
        let stored = ChecksumReader::stored(Arc::clone(&file), self.meta.bytes, &footer);
        stored.map_err(|e| io_error("read data file", &self.path, e))?.map_or_else(|| self.verified(file), Ok)
    }

    /// Returns the file with its footer, page index and table index loaded. Blocks unless it is open.
    pub(crate) fn open(&self) -> Result<Arc<OpenFile>> {
        self.idle.store(0, Ordering::Relaxed);
        let mut open = self.open.lock();
        if let Some(file) = &*open {
            return Ok(Arc::clone(file));
        }
        if let Some(error) = self.damage() {
            return Err(error.clone());
        }
        let read = self.reader().and_then(|chunks| OpenFile::read(chunks, self));
        let file = Arc::new(self.damage.record(read)?);
        *open = Some(Arc::clone(&file));
        self.open_bytes.store(file.held_bytes(), Ordering::Relaxed);
        Ok(file)
    }

    /// Frees what [`open`](Self::open) has loaded, and the cached pages, once their readers are done. Blocks.
    pub(crate) fn close(&self) {
        let mut open = self.open.lock();
        let file = open.take();
        self.open_bytes.store(0, Ordering::Relaxed);
        drop(open);
        drop(file);
    }

    /// About the memory that [`close`](Self::close) would free, without cached pages.
    pub(crate) fn open_bytes(&self) -> usize {
        self.open_bytes.load(Ordering::Relaxed)
    }

    /// Returns how often it was called since the file was last used.
    pub(crate) fn count_idle(&self) -> u64 {
        self.idle.fetch_add(1, Ordering::Relaxed)
    }

    /// Whether it is open, so that [`open`](Self::open) is unlikely to block.
    pub(crate) fn is_open(&self) -> bool {
        self.open.try_lock().is_some_and(|open| open.is_some())
    }

    /// Marks the file for deletion after its last reader. The durable manifest must no longer list it.
    pub(crate) fn mark_obsolete(&self) {
        self.obsolete.store(true, Ordering::Relaxed);
    }

    /// Marks the file as given up.
    pub(crate) fn keep_aside(&self) {
        self.is_kept_aside.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_kept_aside(&self) -> bool {
        self.is_kept_aside.load(Ordering::Relaxed)
    }

    /// Durably links the file as `*.discarded`, unless it is missing. Blocks.
    pub(crate) fn link_aside(&self) -> Result<()> {
        let aside = self.dir().join(format!("{}.discarded", self.meta.local_name()));
        let linked = match self.disk.link(&self.path, &aside) {
            Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists) => Ok(()),
            linked => linked,
        };
        let synced = linked.and_then(|()| self.disk.sync_dir(self.dir()));
        synced.map_err(|e| io_error("link data file", &self.path, e))
    }

    /// Reads only the table index, also of a damaged file. It and the footer have checksums of their own. Blocks.
    pub(crate) fn salvage_table_index(&self) -> Result<TableIndex> {
        let (path, (file, footer)) = (&self.path, self.check()?);
        let metadata = self.decode_footer(&footer)?;
        let Section { offset, length, checksum, .. } = section_in(path, &metadata, table_index::KEY)?;
        let invalid = || damaged(path, "invalid table index");
        let length = usize::try_from(length.min(self.meta.bytes)).map_err(|_| invalid())?;
        let mut bytes = vec![0; length];
        file.read_at(&mut bytes, offset).map_err(|e| read_error(path, e))?;
        if u64::from(crc32fast::hash(&bytes)) != checksum {
            return Err(invalid());
        }
        TableIndex::decode(&bytes, usize::try_from(self.meta.tables).map_err(|_| invalid())?)
    }

    /// From now on, a missing file is not reported as corruption.
    pub(crate) fn mark_discarded(&self) {
        self.discarded.store(true, Ordering::Relaxed);
    }
}

impl Drop for DataFile {
    fn drop(&mut self) {
        // Close the file first, because an open handle keeps a deleted file alive.
        self.open.get_mut().take();
        let (mut local, is_obsolete) = (self.local.lock(), self.obsolete.load(Ordering::Relaxed));
        let is_unused =
            if self.is_remote() { is_obsolete } else { local.release(self.incarnation, is_obsolete) };
        if is_unused
            && let Err(error) = self.disk.remove(&self.path)
            && !self.discarded.load(Ordering::Relaxed)
        {
            // The next startup removes it as an orphan.
            tracing::warn!(path = %self.path.display(), %error, "cannot remove an obsolete data file");
        }
    }
}

/// A data file with its metadata and indexes.
#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) path: PathBuf,
    /// Caches this file's pages under `number`.
    pub(crate) cache: Arc<PageCache>,
    pub(crate) number: FileNumber,
    pub(crate) history: ReadHistory,
    /// With smaller files that overlap it.
    pub(crate) comparisons: Mutex<Comparisons>,
    chunks: ChecksumReader,
    damage: Arc<Damage>,
    loss: Arc<Loss>,
    pub(crate) metadata: ArrowReaderMetadata,
    pub(crate) tables: TableIndex,
    /// Leaf column of the Parquet schema by column id.
    leaves: HashMap<ColumnId, usize>,
    pub(crate) presence_leaf: Option<usize>,
    /// Data columns in file order, which is also the bit order of `_set`.
    pub(crate) column_ids: Vec<ColumnId>,
    /// Decoded bytes per row in the widest page, by leaf.
    row_bytes: Vec<u64>,
    /// The scaled columns, by their integer leaf.
    scaled: Vec<Option<ScaledColumn>>,
    /// The row after each row group.
    group_ends: Vec<u64>,
}

impl OpenFile {
    fn read(chunks: ChecksumReader, data: &DataFile) -> Result<Self> {
        let (path, meta, cache) = (data.path.as_path(), &data.meta, &data.cache);
        let options = ArrowReaderOptions::new().with_page_index_policy(PageIndexPolicy::Required);
        let metadata = ArrowReaderMetadata::load(&chunks, options).map_err(|e| {
            chunks.take_disk_error().map_or_else(|| parquet_error(path, e), |e| read_error(path, e))
        })?;
        let schema = metadata.parquet_schema();
        let (mut leaves, mut column_ids, mut presence_leaf) = (HashMap::new(), Vec::new(), None);
        for leaf in 0..schema.num_columns() {
            let info = schema.column(leaf).self_type().get_basic_info().clone();
            match info.has_id().then(|| info.id()) {
                Some(FIELD_TBNAME) => {}
                Some(FIELD_PRESENCE) => presence_leaf = Some(leaf),
                Some(id) if is_exceptions_field(id) => {}
                Some(id) => {
                    let id = u16::try_from(id)
                        .map(ColumnId)
                        .map_err(|_| damaged(path, format!("invalid field id {id}")))?;
                    leaves.insert(id, leaf);
                    column_ids.push(id);
                }
                None => return Err(damaged(path, format!("column {} has no field id", info.name()))),
            }
        }
        let tables = read_table_index(&chunks, path, &metadata, meta)?;
        let scaled = ScaledColumn::by_leaf(schema).ok_or_else(|| damaged(path, "invalid scaled column"))?;
        let typed_leaves =
            (0..).zip(&scaled).map(|(leaf, scaled)| scaled.map_or(leaf, |s| s.exceptions_leaf));
        let row_bytes =
            typed_leaves.map(|leaf| page_width::row_bytes_max(metadata.metadata(), leaf)).collect();
        let group_ends = metadata.metadata().row_groups().iter().scan(0_u64, |end, group| {
            *end = end.saturating_add(u64::try_from(group.num_rows()).unwrap_or_default());
            Some(*end)
        });
        let group_ends = group_ends.collect();
        Ok(Self {
            path: path.to_owned(),
            cache: Arc::clone(cache),
            number: cache.file(),
            history: ReadHistory::default(),
            comparisons: Mutex::default(),
            chunks,
            damage: Arc::clone(&data.damage),
            loss: Arc::clone(&data.loss),
            metadata,
            tables,
            leaves,
            presence_leaf,
            column_ids,
            row_bytes,
            scaled,
            group_ends,
        })
    }

    /// About the memory of its metadata, table index and checksums.
    fn held_bytes(&self) -> usize {
        let pieces = usize::try_from(self.chunks.len()).unwrap_or(usize::MAX) / PIECE_BYTES;
        size_of::<Self>()
            + self.metadata.metadata().memory_size()
            + self.tables.len() * size_of::<[u64; 4]>()
            + pieces * size_of::<u32>()
    }

    /// Reads and verifies the whole pieces that contain `bytes`, into `buffer`. Also returns their offset.
    pub(super) fn pieces(&self, bytes: &Range<u64>, buffer: BytesMut) -> Result<(u64, Bytes)> {
        let read =
            self.damage.record(self.chunks.pieces(bytes, buffer).map_err(|e| read_error(&self.path, e)));
        if !self.is_remote() {
            return read;
        }
        self.loss.record(Some(bytes.clone()), read).inspect(|_| self.loss.note_read(bytes))
    }

    /// Whether reads of its pages may wait for the cold store.
    pub(crate) fn is_remote(&self) -> bool {
        self.remote().is_some()
    }

    pub(super) fn remote(&self) -> Option<&RemoteReader> {
        self.chunks.remote()
    }

    /// Starts to fetch the blocks of the byte `ranges` that are not cached, in one round of parallel requests, and returns
    /// without waiting. Later reads share those requests and report their errors. Ranges may overlap and have any order.
    /// What exceeds the room for prefetching, at least 32 MiB for the node, is left out from the end of the list. Does nothing
    /// for a local file.
    pub(crate) fn prefetch(&self, ranges: &[Range<u64>]) {
        if let Some(remote) = self.remote() {
            remote.prefetch(ranges);
        }
    }

    /// Returns the block sums. Blocks on a cache miss. They are not pinned, because they are large for files with
    /// many tables.
    pub(crate) fn blocks(&self) -> Result<Arc<BlockSumsReader>> {
        if let Some(blocks) = self.cache.blocks(self.number) {
            return Ok(blocks);
        }
        let (count, columns) = self.block_counts()?;
        let (bytes, _) =
            self.damage.record(read_section(&self.chunks, &self.path, &self.metadata, block_sums::KEY))?;
        let blocks = BlockSumsReader::decode(&bytes, count, columns);
        let blocks = Arc::new(blocks.map_err(|e| damaged(&self.path, "invalid block sums").caused_by(e))?);
        self.cache.insert_blocks(self.number, &blocks);
        Ok(blocks)
    }

    /// The number of blocks and of columns per block.
    pub(crate) fn block_counts(&self) -> Result<(usize, usize)> {
        let section = section(&self.path, &self.metadata, block_sums::KEY)?;
        let count = |at: usize| section.extra.get(at).and_then(|n| usize::try_from(*n).ok());
        count(0).zip(count(1)).ok_or_else(|| damaged(&self.path, "invalid block count"))
    }

    /// Decoded bytes per row in the widest page of a leaf.
    pub(crate) fn row_bytes(&self, leaf: usize) -> u64 {
        self.row_bytes.get(leaf).copied().unwrap_or_default()
    }

    /// The logical type of a leaf. That of a scaled column is its float type.
    pub(crate) fn data_type(&self, leaf: usize) -> Option<&DataType> {
        let leaf = self.scaled(leaf).map_or(leaf, |scaled| scaled.exceptions_leaf);
        self.metadata.schema().fields().get(leaf).map(|field| field.data_type())
    }

    /// Whether the values of a leaf must be converted to be read as `wanted`.
    ///
    /// # Errors
    /// `Damaged` if the column cannot have had the leaf's type.
    pub(crate) fn needs_conversion(&self, leaf: usize, column: ColumnId, wanted: &DataType) -> Result<bool> {
        match self.data_type(leaf).filter(|stored| *stored != wanted) {
            Some(stored) if !are_related(stored, wanted) => Err(damaged(
                &self.path,
                format!("wrong column type: id={column} type={stored} expected={wanted}"),
            )),
            stored => Ok(stored.is_some()),
        }
    }

    /// How a leaf's integers become floats; `None` unless it is the integer leaf of a scaled column.
    pub(crate) fn scaled(&self, leaf: usize) -> Option<ScaledColumn> {
        *self.scaled.get(leaf)?
    }

    /// The number and the rows of the row group that contains `row`.
    pub(crate) fn row_group(&self, row: u64) -> Result<(usize, Range<u64>)> {
        let group = self.group_ends.partition_point(|end| *end <= row);
        let start = group.checked_sub(1).and_then(|before| self.group_ends.get(before));
        let end = self.group_ends.get(group);
        let end = end.ok_or_else(|| damaged(&self.path, "fewer rows than the table index lists"))?;
        Ok((group, start.copied().unwrap_or_default()..*end))
    }

    /// The page statistics of a column that is read as `data_type`. The file need not have the column.
    pub(crate) fn statistics(&self, column: ColumnId, data_type: &DataType) -> ColumnStatistics<'_> {
        let leaf = self.leaf(column);
        let scaled = leaf.and_then(|leaf| self.scaled(leaf));
        let stored = leaf.and_then(|leaf| self.data_type(leaf)).unwrap_or(data_type);
        ColumnStatistics::new(self.metadata.metadata(), column, stored, leaf, scaled)
            .converted(stored, data_type)
    }

    /// Leaf number of a column; `None` if the file has no such column.
    pub(crate) fn leaf(&self, id: ColumnId) -> Option<usize> {
        self.leaves.get(&id).copied()
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.cache.evict_file(self.number);
    }
}

/// The location of a section stored after the row groups.
struct Section {
    offset: u64,
    length: u64,
    checksum: u64,
    /// Section-specific values.
    extra: Vec<u64>,
}

/// The footer's entry under `key`.
fn section(path: &Path, metadata: &ArrowReaderMetadata, key: &str) -> Result<Section> {
    section_in(path, metadata.metadata(), key)
}

fn section_in(path: &Path, metadata: &ParquetMetaData, key: &str) -> Result<Section> {
    let missing = || damaged(path, format!("footer entry {key} is missing or invalid"));
    let pairs = metadata.file_metadata().key_value_metadata().ok_or_else(missing)?;
    let place = pairs.iter().find(|pair| pair.key == key).and_then(|pair| pair.value.as_deref());
    let numbers: Result<Vec<u64>, _> = place.ok_or_else(missing)?.split(',').map(str::parse).collect();
    match numbers.map_err(|_| missing())?.as_slice() {
        &[offset, length, checksum, ref extra @ ..] => {
            Ok(Section { offset, length, checksum, extra: extra.to_vec() })
        }
        _ => Err(missing()),
    }
}

/// Reads and verifies the section under `key`. Returns its bytes and its extra values.
fn read_section(
    chunks: &ChecksumReader,
    path: &Path,
    metadata: &ArrowReaderMetadata,
    key: &str,
) -> Result<(Bytes, Vec<u64>)> {
    let Section { offset, length, checksum, extra } = section(path, metadata, key)?;
    let outside = || damaged(path, format!("{key} extends past the end of the file"));
    if offset.checked_add(length).is_none_or(|end| end > chunks.len()) {
        return Err(outside());
    }
    let length = usize::try_from(length).map_err(|_| outside())?;
    let bytes = chunks.bytes(offset, length).map_err(|e| read_error(path, e))?;
    if u64::from(crc32fast::hash(&bytes)) != checksum {
        return Err(damaged(path, format!("{key} checksum mismatch")));
    }
    Ok((bytes, extra))
}

fn read_table_index(
    chunks: &ChecksumReader,
    path: &Path,
    metadata: &ArrowReaderMetadata,
    meta: &FileMeta,
) -> Result<TableIndex> {
    let (bytes, _) = read_section(chunks, path, metadata, table_index::KEY)?;
    let tables = usize::try_from(meta.tables).map_err(|_| damaged(path, "invalid table count"))?;
    let index =
        TableIndex::decode(&bytes, tables).map_err(|e| damaged(path, "invalid table index").caused_by(e))?;
    if index.rows() != meta.rows {
        return Err(damaged(
            path,
            format!("table index does not match the manifest: rows={} recorded={}", index.rows(), meta.rows),
        ));
    }
    Ok(index)
}

/// Classifies a Parquet read error as an I/O error or corruption.
pub(crate) fn parquet_error(path: &Path, error: ParquetError) -> Error {
    match error {
        ParquetError::External(source) => match source.downcast::<io::Error>() {
            Ok(io) => read_error(path, *io),
            Err(other) => damaged(path, other),
        },
        other => Error::with(Code::Damaged, format!("data file {}", path.display())).caused_by(other),
    }
}

/// A failed read is damage only if the file is short or fails a checksum. An internal error stays one.
fn read_error(path: &Path, error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => damaged(path, "unexpected end of file").caused_by(error),
        io::ErrorKind::InvalidData => damaged(path, error),
        _ => error.downcast::<Error>().unwrap_or_else(|error| io_error("read data file", path, error)),
    }
}
