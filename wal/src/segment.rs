//! A segment as readers see it: an append-only file, readable up to a published end. Offsets are those of the plain
//! file, also after compression.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::content::{Content, WeakContent};
use crate::cursor::{Block, Cursor, Start};
use crate::disk::{Disk, DiskFile, read_file, write_all_at};
use crate::error::{Fault, ReadError, Result, WalError};
use crate::format::FORMAT_VERSION;
use crate::format::index::{self, IndexFile};
use crate::format::segment::{HEADER_BYTES, SegmentHeader, file_name};
use crate::index::Index;
use crate::{Options, SchemaKey, Version};

/// Schema blocks are small, so they need little read-ahead.
const SCHEMA_READ_BYTES: usize = 4096;

/// An idle segment may keep an index of this size in memory.
const INDEX_KEPT_BYTES: usize = 4096;

/// The failure count of a segment that compression found damaged.
const DAMAGED: u32 = u32::MAX;

pub(crate) struct Segment {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    pub(crate) header: SegmentHeader,
    pub(crate) seed: u32,
    index_bytes: u64,
    read_bytes: usize,
    /// False for the inspection tools, which write nothing, not even a missing index.
    stores_index: bool,
    /// Offset after the last block that readers may see. Appends raise it, and a truncation lowers it.
    end: AtomicU64,
    /// Loaded on demand, so that an idle segment uses no memory for it.
    index: RwLock<Option<Index>>,
    /// Whether the index was used since the last `unload_unused_index`.
    index_used: AtomicBool,
    /// Open only while a reader or the writer holds it, so that an idle segment uses no handle.
    file: Mutex<Option<WeakContent>>,
    /// The size of the file if it is compressed, otherwise 0.
    compressed_bytes: AtomicU64,
    compression_failures: AtomicU32,
    /// Whether it is to be compressed even if it already is.
    is_rewrite_due: AtomicBool,
}

impl Segment {
    /// A segment whose index is loaded when it is needed.
    pub(crate) fn new(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        header: SegmentHeader,
        end: u64,
        options: &Options,
    ) -> Self {
        Self {
            disk: Arc::clone(disk),
            path: dir.join(file_name(header.first)),
            header,
            seed: options.seed(&header),
            index_bytes: options.index_bytes,
            read_bytes: options.read_bytes,
            stores_index: true,
            end: AtomicU64::new(end),
            index: RwLock::new(None),
            index_used: AtomicBool::new(false),
            file: Mutex::new(None),
            compressed_bytes: AtomicU64::new(0),
            compression_failures: AtomicU32::new(0),
            is_rewrite_due: AtomicBool::new(false),
        }
    }

    /// Prevents the segment from writing its index file.
    pub(crate) fn read_only(mut self) -> Self {
        self.stores_index = false;
        self
    }

    pub(crate) fn first(&self) -> Version {
        self.header.first
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    pub(crate) fn publish_end(&self, end: u64) {
        self.end.store(end, Ordering::Release);
    }

    /// Its size on disk, without any bytes after the end of a plain file.
    pub(crate) fn stored_bytes(&self) -> u64 {
        match self.compressed_bytes.load(Ordering::Acquire) {
            0 => self.end(),
            bytes => bytes,
        }
    }

    pub(crate) fn is_compressed(&self) -> bool {
        self.compressed_bytes.load(Ordering::Acquire) > 0
    }

    /// Notes that its file is compressed. New readers open that file, so that the space of the plain one is freed soon.
    pub(crate) fn set_compressed(&self, file_bytes: u64) {
        self.compressed_bytes.store(file_bytes, Ordering::Release);
        self.is_rewrite_due.store(false, Ordering::Relaxed);
        *self.file.lock() = None;
        *self.index.write() = None;
    }

    pub(crate) fn request_rewrite(&self) {
        self.is_rewrite_due.store(true, Ordering::Relaxed);
    }

    /// How often its compression has failed. `None` if it needs none, or is damaged.
    pub(crate) fn compression_failures(&self) -> Option<u32> {
        let failures = self.compression_failures.load(Ordering::Relaxed);
        let is_needed = !self.is_compressed() || self.is_rewrite_due.load(Ordering::Relaxed);
        (is_needed && failures != DAMAGED).then_some(failures)
    }

    pub(crate) fn note_compression_failure(&self, is_damaged: bool) {
        let failures = self.compression_failures().filter(|_| !is_damaged);
        self.compression_failures.store(failures.map_or(DAMAGED, |failures| failures + 1), Ordering::Relaxed);
    }

    /// Whether its index is in memory.
    pub(crate) fn has_index(&self) -> bool {
        self.index.read().is_some()
    }

    pub(crate) fn set_index(&self, index: Index) {
        *self.index.write() = Some(index);
    }

    /// Lets readers use the writer's handle. It holds a compressed file only to close it after a truncation.
    pub(crate) fn share_file(&self, file: &Arc<dyn DiskFile>) {
        if !self.is_compressed() {
            self.share(&Content::Plain(Arc::clone(file)));
        }
    }

    /// Lets readers use a handle that is already open.
    pub(crate) fn share(&self, content: &Content) {
        self.note_kind(content);
        *self.file.lock() = Some(content.downgrade());
    }

    fn note_kind(&self, content: &Content) {
        if let Some(bytes) = content.compressed_bytes() {
            self.compressed_bytes.store(bytes, Ordering::Release);
        }
    }

    /// The file, opened if necessary. Fails with `NotFound` if the segment has been deleted, or replaced by another of
    /// the same name.
    pub(crate) fn file(&self) -> Result<Content> {
        let mut known = self.file.lock();
        if let Some(file) = known.as_ref().and_then(WeakContent::upgrade) {
            return Ok(file);
        }
        let (file, header) = Content::open(&*self.disk, &self.path, self.first())?;
        if header != self.header {
            let gone = std::io::ErrorKind::NotFound.into();
            return Err(WalError::io("open segment", &self.path)(gone));
        }
        self.note_kind(&file);
        *known = Some(file.downgrade());
        Ok(file)
    }

    /// The start of the segment.
    pub(crate) fn start(&self) -> Start {
        Start { offset: HEADER_BYTES as u64, version: Some(self.first()), chain: Some(self.seed), bytes: 0 }
    }

    /// The nearest indexed position at or before `version`.
    pub(crate) fn start_near(&self, version: Version) -> Result<Start> {
        // The first record of a compressed segment does not depend on the pieces of its schemas.
        if version <= self.first() && !self.is_compressed() {
            return Ok(self.start());
        }
        let entry = self.with_index(|index| index.floor(version))?;
        let Some((entry, next)) = entry else { return Ok(self.start()) };
        let bytes = next.map_or(0, |next| next.offset.saturating_sub(entry.offset));
        Ok(Start { offset: entry.offset, version: Some(entry.version), chain: None, bytes })
    }

    /// The first indexed position after `offset`.
    pub(crate) fn start_after(&self, offset: u64) -> Result<Option<Start>> {
        let entry = self.with_index(|index| index.after_offset(offset))?;
        Ok(entry.map(|entry| Start {
            offset: entry.offset,
            version: Some(entry.version),
            chain: None,
            bytes: 0,
        }))
    }

    /// The last indexed version whose record is older than `time_ns`, or the segment's first version.
    pub(crate) fn version_before_time(&self, time_ns: i64) -> Result<Version> {
        let entry = self.with_index(|index| index.before_time(time_ns))?;
        Ok(entry.map_or(self.first(), |e| e.version))
    }

    pub(crate) fn cursor(&self, at: Start) -> Result<Cursor> {
        Ok(Cursor::new(self.file()?, self.seed, at, self.read_bytes))
    }

    /// Bytes of the schema block under `key`.
    pub(crate) fn schema(&self, key: SchemaKey) -> Result<Option<Bytes>> {
        let Some(offset) = self.with_index(|index| index.schema_offset(key))? else { return Ok(None) };
        let file = self.file()?;
        // Use the file size and not the published end, so that a record that was truncated meanwhile still finds its
        // schema.
        let limit = file.len().map_err(WalError::io("read segment", &self.path))?;
        let mut cursor = Cursor::new(
            file,
            self.seed,
            Start { offset, version: None, chain: None, bytes: 0 },
            SCHEMA_READ_BYTES,
        );
        let found = cursor.block(limit).and_then(|block| match block {
            Some(block) if block.schema_key() == Some(key) => cursor.body(&block, limit),
            _ => Err(ReadError::Invalid(Fault::Magic)),
        });
        found.map(Some).map_err(|error| self.read_error(error, offset, self.first()))
    }

    pub(crate) fn schema_keys(&self) -> Result<Vec<SchemaKey>> {
        self.with_index(Index::schema_keys)
    }

    /// Runs `read` on the index, loading or rebuilding it first if necessary.
    pub(crate) fn with_index<T>(&self, read: impl FnOnce(&Index) -> T) -> Result<T> {
        self.index_used.store(true, Ordering::Relaxed);
        if let Some(index) = &*self.index.read() {
            return Ok(read(index));
        }
        loop {
            let end = self.end();
            let loaded = match self.load_index(end)? {
                Some(index) => index,
                None => {
                    let index = self.build_index(end)?;
                    self.store_index(&index, end);
                    index
                }
            };
            let mut known = self.index.write();
            // Appends update only an installed index. If the end moved while this one was loading, it is stale.
            if known.is_some() || self.end() == end {
                return Ok(read(known.get_or_insert(loaded)));
            }
        }
    }

    /// Unloads the index of an idle segment, unless it is small. The next use loads it again.
    pub(crate) fn unload_large_index(&self) {
        if self.index.read().as_ref().is_some_and(|index| index.bytes() > INDEX_KEPT_BYTES) {
            self.close_index();
        }
    }

    /// Unloads the index of a closed segment if it was not used since the last call.
    pub(crate) fn unload_unused_index(&self) {
        if !self.index_used.swap(false, Ordering::Relaxed) && self.index.read().is_some() {
            *self.index.write() = None;
        }
    }

    /// Adds appended blocks to the index. Call it before they are published.
    pub(crate) fn index_blocks(&self, blocks: &[Block]) {
        let mut index = self.index.write();
        if let Some(index) = &mut *index {
            blocks.iter().for_each(|block| index.add(block, self.index_bytes));
        }
    }

    /// Removes the index entries at and after `end`.
    pub(crate) fn truncate_index(&self, end: u64) {
        if let Some(index) = &mut *self.index.write() {
            index.truncate(end);
        }
    }

    /// Writes the index file of a closed segment and unloads the index. After a failure it is rebuilt when needed.
    pub(crate) fn close_index(&self) {
        let index = self.index.write().take();
        if let Some(index) = index {
            self.store_index(&index, self.end());
        }
    }

    pub(crate) fn index_path(&self) -> PathBuf {
        self.path.with_file_name(index::file_name(self.first()))
    }

    fn load_index(&self, end: u64) -> Result<Option<Index>> {
        let path = self.index_path();
        let content = read_file(&*self.disk, &path).map_err(WalError::io("read index", &path))?;
        let is_own = |file: &IndexFile| file.salt == self.header.salt && file.is_within_segment(self.first());
        let stored = content.as_deref().and_then(IndexFile::decode);
        if let Some(file) = stored.filter(|file| file.end == end && is_own(file)) {
            return Ok(Some(Index::from_file(file)));
        }
        if !self.is_compressed() {
            return Ok(None);
        }
        let contained = self.file()?.index().map_err(WalError::io("read index", &self.path))?;
        Ok(contained.filter(|file| file.end >= end && is_own(file)).map(|file| {
            let mut index = Index::from_file(file);
            // A truncation may have followed the compression.
            index.truncate(end);
            index
        }))
    }

    fn build_index(&self, end: u64) -> Result<Index> {
        let mut cursor = self.cursor(self.start())?;
        let mut index = Index::default();
        let mut version = self.first();
        loop {
            let offset = cursor.offset();
            let block = match cursor.block(end) {
                // Without a writer, `end` may lie behind zeros or a torn tail. Whoever reads the records reports damage.
                Err(ReadError::Invalid(_)) if !self.stores_index => None,
                block => block.map_err(|error| self.read_error(error, offset, version))?,
            };
            let Some(block) = block else { return Ok(index) };
            index.add(&block, self.index_bytes);
            cursor.skip(&block);
            version = block.header.version.next();
        }
    }

    /// Writes without syncing. An index that a crash damaged fails its checksum and is rebuilt.
    fn store_index(&self, index: &Index, end: u64) {
        if !self.stores_index {
            return;
        }
        let path = self.index_path();
        let content = index.to_file(self.header.salt, end).encode();
        let written = self
            .disk
            .create(&path)
            .and_then(|file| write_all_at(&*file, &mut [std::io::IoSlice::new(&content)], 0));
        if let Err(error) = written {
            tracing::debug!(file = %path.display(), %error, "cannot write the index, will rebuild it when needed");
        }
    }

    /// The error for a cursor that failed at `offset`, where `version` was expected.
    pub(crate) fn read_error(&self, error: ReadError, offset: u64, version: Version) -> WalError {
        error.at("read segment", &self.path, offset, version)
    }

    pub(crate) fn unknown_kind(&self, block: &Block, kind: u8) -> WalError {
        WalError::UnknownKind {
            file: self.path.clone(),
            offset: block.offset,
            version: block.header.version,
            kind,
            format: FORMAT_VERSION,
        }
    }
}

impl fmt::Debug for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Segment").field("path", &self.path).field("end", &self.end()).finish_non_exhaustive()
    }
}
