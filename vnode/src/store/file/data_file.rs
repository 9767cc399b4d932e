//! One data file: opened when it is first read, removed when nobody reads it any more.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::{Code, ColumnId, Error, Result};
use parking_lot::Mutex;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::errors::ParquetError;
use parquet::file::metadata::PageIndexPolicy;
use parquet::file::reader::Length as _;
use wal::disk::{Access, Disk};

use super::checksum_reader::ChecksumReader;
use super::error::{damaged, io_error};
use crate::store::cache::{FileNumber, PageCache};
use crate::store::format::block_sums_reader::BlockSumsReader;
use crate::store::format::schema::{FIELD_PRESENCE, FIELD_TBNAME};
use crate::store::format::table_index::{self, TableIndex};
use crate::store::format::{block_sums, page_width};
use crate::store::manifest::FileMeta;

/// Compares a file in `dir` with what a manifest says of it, length, footer and all of its content. Blocks for long.
///
/// # Errors
/// `Damaged` with what is wrong, or the disk's.
pub fn verify_file(disk: &Arc<dyn Disk>, dir: &Path, meta: &FileMeta) -> Result<()> {
    DataFile::new(Arc::clone(disk), dir, meta.clone(), &Arc::new(PageCache::new(0))).verify().map(drop)
}

/// A file that the manifest names, or named until a moment ago.
#[derive(Debug)]
pub(crate) struct DataFile {
    pub(crate) meta: FileMeta,
    path: PathBuf,
    disk: Arc<dyn Disk>,
    cache: Arc<PageCache>,
    open: Mutex<Option<Arc<OpenFile>>>,
    /// What is wrong with its content, once somebody found out. It does not get better: nobody reads it again.
    damage: OnceLock<Error>,
    obsolete: AtomicBool,
    /// Its shard is dropped, and the folder goes with all that is in it, whoever reads.
    discarded: AtomicBool,
}

impl DataFile {
    /// `cache` keeps what is read of it.
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path, meta: FileMeta, cache: &Arc<PageCache>) -> Self {
        let path = dir.join(&meta.name);
        Self {
            meta,
            path,
            disk,
            cache: Arc::clone(cache),
            open: Mutex::new(None),
            damage: OnceLock::new(),
            obsolete: AtomicBool::new(false),
            discarded: AtomicBool::new(false),
        }
    }

    /// Looks whether the file is there, as long as it was, with the footer it had: what can be told without reading it
    /// whole.
    pub(crate) fn check(&self) -> Result<()> {
        let file = self.disk.open(&self.path, Access::Read).map_err(|e| match e.kind() {
            io::ErrorKind::NotFound if self.discarded.load(Ordering::Relaxed) => {
                Error::of(Code::DatabaseDropping)
            }
            io::ErrorKind::NotFound => damaged(&self.path, "missing"),
            _ => io_error("opening", &self.path, e),
        })?;
        let bytes = file.len().map_err(|e| io_error("reading", &self.path, e))?;
        if bytes != self.meta.bytes {
            return Err(damaged(&self.path, format!("length={bytes} recorded={}", self.meta.bytes)));
        }
        let mut footer = vec![0; self.meta.footer_bytes as usize];
        let start = bytes
            .checked_sub(footer.len() as u64)
            .ok_or_else(|| damaged(&self.path, "footer longer than the file"))?;
        file.read_at(&mut footer, start).map_err(|e| io_error("reading", &self.path, e))?;
        if crc32fast::hash(&footer) != self.meta.footer_checksum {
            return Err(damaged(&self.path, "footer fails its checksum"));
        }
        Ok(())
    }

    /// As [`check`](Self::check), but damage is only noted: it takes out the file's time range and nothing else.
    pub(crate) fn check_at_start(&self) -> Result<()> {
        self.record_damage(self.check()).or_else(|e| if e.code() == Code::Damaged { Ok(()) } else { Err(e) })
    }

    /// What is known to be wrong with it.
    pub(crate) fn damage(&self) -> Option<&Error> {
        self.damage.get()
    }

    fn record_damage<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|error| {
            if error.code() != Code::Damaged {
                return error;
            }
            let (first, last) = (self.meta.first_tick, self.meta.last_tick_inclusive);
            let error = self.damage.get_or_init(|| {
                tracing::error!(path = %self.path.display(), first, last, %error, "a data file is damaged: its time range cannot be read");
                Error::text(Code::Damaged, format!("{}; no rows from {first} to {last} (ticks) can be read", error.message()))
                    .hint("restore the file from a copy and start again; other times are not concerned")
            });
            error.clone()
        })
    }

    /// Reads the whole file and compares its checksum.
    pub(crate) fn verify(&self) -> Result<ChecksumReader> {
        self.check()?;
        let file =
            self.disk.open(&self.path, Access::Read).map_err(|e| io_error("opening", &self.path, e))?;
        let verified = ChecksumReader::verified(file, self.meta.bytes, self.meta.checksum);
        let verified = verified.map_err(|e| io_error("reading", &self.path, e))?;
        verified.ok_or_else(|| damaged(&self.path, "content fails its checksum"))
    }

    /// Finds out whether it is still what was written, and remembers if not.
    pub(crate) fn reverify(&self) {
        // What is wrong is told by `damage`.
        let _ = self.record_damage(self.verify());
    }

    /// The file with its footer, page index and table index read. Blocks on the disk the first time, when all of it is
    /// compared with its checksum: a damaged file is named, and never read as if it were whole.
    pub(crate) fn open(&self) -> Result<Arc<OpenFile>> {
        let mut open = self.open.lock();
        if let Some(file) = &*open {
            return Ok(Arc::clone(file));
        }
        if let Some(error) = self.damage() {
            return Err(error.clone());
        }
        let read =
            self.verify().and_then(|chunks| OpenFile::read(chunks, &self.path, &self.meta, &self.cache));
        let file = Arc::new(self.record_damage(read)?);
        *open = Some(Arc::clone(&file));
        Ok(file)
    }

    /// Whether it was read before, so that [`open`](Self::open) does not block.
    pub(crate) fn is_open(&self) -> bool {
        self.open.try_lock().is_some_and(|open| open.is_some())
    }

    /// The manifest that is now durable does not name it: it goes once the last reader has let go of it.
    pub(crate) fn mark_obsolete(&self) {
        self.obsolete.store(true, Ordering::Relaxed);
    }

    /// That it is missing is no damage from now on.
    pub(crate) fn mark_discarded(&self) {
        self.discarded.store(true, Ordering::Relaxed);
    }
}

impl Drop for DataFile {
    fn drop(&mut self) {
        // Closed first, or the disk would keep the removed file readable for this handle.
        self.open.get_mut().take();
        if self.obsolete.load(Ordering::Relaxed)
            && let Err(error) = self.disk.remove(&self.path)
            && !self.discarded.load(Ordering::Relaxed)
        {
            // The next start removes what no manifest names.
            tracing::warn!(path = %self.path.display(), %error, "cannot remove an obsolete data file");
        }
    }
}

/// What reading needs of a file.
#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) path: PathBuf,
    /// Keeps its pages under its number.
    pub(crate) cache: Arc<PageCache>,
    pub(crate) number: FileNumber,
    pub(crate) chunks: ChecksumReader,
    pub(crate) metadata: ArrowReaderMetadata,
    pub(crate) tables: TableIndex,
    /// Leaf column of the Parquet schema by column id.
    leaves: HashMap<ColumnId, usize>,
    pub(crate) presence_leaf: Option<usize>,
    /// Data columns in file order: what the bits of `_set` stand for.
    pub(crate) column_ids: Vec<ColumnId>,
    /// By leaf: bytes of a row where rows are widest, decoded.
    row_bytes: Vec<u64>,
}

impl OpenFile {
    fn read(chunks: ChecksumReader, path: &Path, meta: &FileMeta, cache: &Arc<PageCache>) -> Result<Self> {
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
                Some(id) => {
                    let id = u16::try_from(id)
                        .map(ColumnId)
                        .map_err(|_| damaged(path, format!("field id {id}")))?;
                    leaves.insert(id, leaf);
                    column_ids.push(id);
                }
                None => return Err(damaged(path, format!("column {} has no field id", info.name()))),
            }
        }
        let tables = read_table_index(&chunks, path, &metadata, meta)?;
        let row_bytes = (0..schema.num_columns())
            .map(|leaf| page_width::row_bytes_max(metadata.metadata(), leaf))
            .collect();
        Ok(Self {
            path: path.to_owned(),
            cache: Arc::clone(cache),
            number: cache.file(),
            chunks,
            metadata,
            tables,
            leaves,
            presence_leaf,
            column_ids,
            row_bytes,
        })
    }

    /// What blocks of rows come to. Blocks on the disk where the cache has not kept it: with many tables in the file it is
    /// large.
    pub(crate) fn blocks(&self) -> Result<Arc<BlockSumsReader>> {
        if let Some(blocks) = self.cache.blocks(self.number) {
            return Ok(blocks);
        }
        let (count, columns) = self.block_counts()?;
        let (bytes, _) = read_section(&self.chunks, &self.path, &self.metadata, block_sums::KEY)?;
        let blocks = BlockSumsReader::decode(&bytes, count, columns);
        let blocks = Arc::new(blocks.map_err(|e| damaged(&self.path, "block sums").caused_by(e))?);
        if self.cache.admits(blocks.held_bytes() as u64) {
            self.cache.insert_blocks(self.number, &blocks);
        }
        Ok(blocks)
    }

    /// Blocks that are summed up, and columns of each.
    pub(crate) fn block_counts(&self) -> Result<(usize, usize)> {
        let section = section(&self.path, &self.metadata, block_sums::KEY)?;
        let count = |at: usize| section.extra.get(at).and_then(|n| usize::try_from(*n).ok());
        count(0).zip(count(1)).ok_or_else(|| damaged(&self.path, "number of blocks"))
    }

    /// Bytes that a row of this leaf takes decoded, where rows are widest.
    pub(crate) fn row_bytes(&self, leaf: usize) -> u64 {
        self.row_bytes.get(leaf).copied().unwrap_or_default()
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

/// Where something lies behind the row groups, as the footer has it.
struct Section {
    offset: u64,
    length: u64,
    checksum: u64,
    /// Numbers of its own.
    extra: Vec<u64>,
}

/// The footer's entry under `key`.
fn section(path: &Path, metadata: &ArrowReaderMetadata, key: &str) -> Result<Section> {
    let missing = || damaged(path, format!("no usable {key} in the footer"));
    let pairs = metadata.metadata().file_metadata().key_value_metadata().ok_or_else(missing)?;
    let place = pairs.iter().find(|pair| pair.key == key).and_then(|pair| pair.value.as_deref());
    let numbers: Result<Vec<u64>, _> = place.ok_or_else(missing)?.split(',').map(str::parse).collect();
    match numbers.map_err(|_| missing())?.as_slice() {
        &[offset, length, checksum, ref extra @ ..] => {
            Ok(Section { offset, length, checksum, extra: extra.to_vec() })
        }
        _ => Err(missing()),
    }
}

/// What lies behind the row groups under `key`: its bytes, and the further numbers of its entry.
fn read_section(
    chunks: &ChecksumReader,
    path: &Path,
    metadata: &ArrowReaderMetadata,
    key: &str,
) -> Result<(Bytes, Vec<u64>)> {
    let Section { offset, length, checksum, extra } = section(path, metadata, key)?;
    let outside = || damaged(path, format!("{key} lies outside of the file"));
    if offset.checked_add(length).is_none_or(|end| end > chunks.len()) {
        return Err(outside());
    }
    let length = usize::try_from(length).map_err(|_| outside())?;
    let bytes = chunks.bytes(offset, length).map_err(|e| read_error(path, e))?;
    if u64::from(crc32fast::hash(&bytes)) != checksum {
        return Err(damaged(path, format!("{key} fails its checksum")));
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
    let tables = usize::try_from(meta.tables).map_err(|_| damaged(path, "number of tables"))?;
    let index = TableIndex::decode(&bytes, tables).map_err(|e| damaged(path, "table index").caused_by(e))?;
    if index.rows() != meta.rows {
        return Err(damaged(path, format!("table index rows={} recorded={}", index.rows(), meta.rows)));
    }
    Ok(index)
}

/// An error of the Parquet crate on reading: the disk's or the content's.
pub(crate) fn parquet_error(path: &Path, error: ParquetError) -> Error {
    match error {
        ParquetError::External(source) => match source.downcast::<io::Error>() {
            Ok(io) => read_error(path, *io),
            Err(other) => damaged(path, other),
        },
        other => Error::with(Code::Damaged, format!("data file {}", path.display())).caused_by(other),
    }
}

/// A failed read is damage only if the file is short or fails a checksum.
pub(crate) fn read_error(path: &Path, error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => damaged(path, "ends early").caused_by(error),
        io::ErrorKind::InvalidData => damaged(path, error),
        _ => io_error("reading", path, error),
    }
}
