//! Writes one data file.

use std::io::{self, IoSlice, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow_array::ArrayRef;
use arrow_schema::SchemaRef;
use model::invariant::{self, Invariant as _};
use model::{Result, TableUid, Version};
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use wal::disk::{Disk, DiskFile};

use super::data_file::parquet_error;
use super::error::io_error;
use crate::format::block_sums::{self, BlockSumsWriter};
use crate::format::encode::{Layout, RowGroupEncoder};
use crate::format::nan_free::NanFreeColumns;
use crate::format::piece_checksums::PieceChecksums;
use crate::format::scaling::Scalings;
use crate::format::table_index::{self, TableIndex};
use crate::manifest::FileMeta;
use crate::rows::Run;

/// Rows after which a row group is closed.
const ROW_GROUP_ROWS: usize = 1 << 20;
/// Encoded bytes after which a row group is closed. It is buffered in memory until then.
const ROW_GROUP_BYTES: usize = 128 << 20;
/// The same if its rows take [`LARGE_ROW_BYTES`] on average. They gain nothing from a larger group.
const LARGE_ROWS_GROUP_BYTES: usize = 16 << 20;
const LARGE_ROW_BYTES: usize = 64 << 10;
/// A row group that is closed for its bytes ends with a batch, or at a multiple of this many rows.
const ROW_GROUP_STEP_ROWS: usize = 8_192;
/// The last bytes of a file: footer length and magic.
const TAIL_BYTES: usize = 8;

/// The properties of a file that are known before it is written.
#[derive(Clone, Debug)]
pub(crate) struct FileSpec {
    pub(crate) name: String,
    pub(crate) owner: TableUid,
    pub(crate) bucket: i64,
    pub(crate) generation: u64,
    pub(crate) first_version: Version,
    pub(crate) last_version: Version,
    /// zstd level.
    pub(crate) level: i32,
}

/// Writes a file under a temporary name and renames it when complete.
pub(crate) struct FileWriter {
    disk: Arc<dyn Disk>,
    spec: FileSpec,
    temporary: Temporary,
    path: PathBuf,
    layout: Layout,
    file: SerializedFileWriter<Sink>,
    group: Option<RowGroupEncoder>,
    tables: TableIndex,
    blocks: BlockSumsWriter,
    nan_free: NanFreeColumns,
    partial: bool,
}

/// Deletes an unfinished file on drop, so that it does not use up a full disk.
pub(super) struct Temporary {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    pub(super) is_renamed: bool,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.is_renamed
            && let Err(error) = self.disk.remove(&self.path)
        {
            // The next start removes it.
            tracing::debug!(path = %self.path.display(), %error, "cannot remove an unfinished data file");
        }
    }
}

impl FileWriter {
    pub(crate) fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        spec: FileSpec,
        schema: &SchemaRef,
        scalings: &Scalings,
    ) -> Result<Self> {
        let path = dir.join(&spec.name);
        let temporary = dir.join(format!("{}.tmp", spec.name));
        let file = disk.create(&temporary).map_err(|e| io_error("create data file", &temporary, e))?;
        let temporary = Temporary { disk: Arc::clone(&disk), path: temporary, is_renamed: false };
        let sink = Sink::new(file);
        let parquet = || -> std::result::Result<_, ParquetError> {
            let layout = Layout::new(Arc::clone(schema), scalings)?;
            let created_by = concat!("tidemark version ", env!("CARGO_PKG_VERSION")).to_owned();
            let properties = WriterProperties::builder().set_created_by(created_by).build();
            Ok((SerializedFileWriter::new(sink, layout.root(), Arc::new(properties))?, layout))
        };
        let (file, layout) = parquet().map_err(|e| parquet_error(&temporary.path, e))?;
        let (tables, blocks) = (TableIndex::default(), BlockSumsWriter::new(schema));
        Ok(Self {
            disk,
            spec,
            temporary,
            path,
            layout,
            file,
            group: None,
            tables,
            blocks,
            nan_free: NanFreeColumns::new(schema),
            partial: false,
        })
    }

    /// Appends rows, which must continue the order by table and time. `columns` must match the schema.
    pub(crate) fn write(
        &mut self,
        columns: &[ArrayRef],
        ticks: &[i64],
        runs: &[Run],
        partial: bool,
    ) -> Result<()> {
        let is_whole = runs.last().map_or(0, |run| run.end) == ticks.len()
            && columns.iter().all(|column| column.len() == ticks.len());
        invariant::ensure(is_whole, "the runs and the columns of a batch have all its rows")?;
        self.partial |= partial;
        let mut start = 0;
        for run in runs {
            let times = ticks.get(start..run.end).invariant("a run lies within its batch")?;
            if let Some((first, last)) = times.first().zip(times.last()) {
                self.tables.push(run.table, (run.end - start) as u64, *first, *last);
            }
            start = run.end;
        }
        self.blocks.push(columns, ticks, runs)?;
        self.nan_free.push(columns);
        self.write_columns(columns, ticks.len()).map_err(|e| self.error(e))
    }

    /// Bytes buffered for the open row group.
    pub(crate) fn held_bytes(&self) -> usize {
        self.group.as_ref().map_or(0, RowGroupEncoder::held_bytes)
    }

    fn write_columns(&mut self, columns: &[ArrayRef], rows: usize) -> std::result::Result<(), ParquetError> {
        let mut done = 0;
        while done < rows {
            let mut group = match self.group.take() {
                Some(group) => group,
                None => RowGroupEncoder::new(&self.layout, columns, self.spec.level)?,
            };
            done += group.write(columns, done)?;
            let is_large = (done == rows || group.rows().is_multiple_of(ROW_GROUP_STEP_ROWS))
                && group.held_bytes()
                    >= group
                        .rows()
                        .saturating_mul(LARGE_ROW_BYTES)
                        .clamp(LARGE_ROWS_GROUP_BYTES, ROW_GROUP_BYTES);
            if group.rows() >= ROW_GROUP_ROWS || is_large {
                group.close(&mut self.file)?;
            } else {
                self.group = Some(group);
            }
        }
        Ok(())
    }

    fn error(&self, error: ParquetError) -> model::Error {
        match error {
            ParquetError::External(source) => match source.downcast::<io::Error>() {
                Ok(io) => io_error("write data file", &self.temporary.path, *io),
                Err(other) => model::Error::internal(other),
            },
            other => {
                model::Error::internal(format!("cannot encode data file {}", self.temporary.path.display()))
                    .caused_by(other)
            }
        }
    }

    /// Appends a section after the row groups, and records `offset,length,crc32` followed by `more` under the
    /// footer key `key`.
    fn append(&mut self, key: &str, bytes: &[u8], more: &str) -> Result<()> {
        let offset = self.file.bytes_written();
        self.file.write_all(bytes).map_err(|e| io_error("write data file", &self.temporary.path, e))?;
        let place = format!("{offset},{},{}{more}", bytes.len(), crc32fast::hash(bytes));
        self.file.append_key_value_metadata(KeyValue::new(key.to_owned(), place));
        Ok(())
    }

    /// Completes, syncs and renames the file. The caller must sync the directory.
    pub(crate) fn finish(mut self) -> Result<FileMeta> {
        if let Some(group) = self.group.take() {
            group.close(&mut self.file).map_err(|e| self.error(e))?;
        }
        let index = self.tables.encode()?;
        self.append(table_index::KEY, &index, "")?;
        let blocks = std::mem::take(&mut self.blocks).finish();
        let counts = format!(",{},{}", blocks.blocks.len(), blocks.columns.len());
        self.append(block_sums::KEY, &blocks.encode()?, &counts)?;
        self.file.append_key_value_metadata(self.nan_free.footer_entry());
        self.file.inner_mut().tail = Some(Vec::new());
        self.file.finish().map_err(|e| self.error(e))?;
        // The sink's tail is complete only after buffered bytes have reached it.
        self.file.flush().map_err(|e| io_error("write data file", &self.temporary.path, e))?;
        let (bytes, checksum, footer) = self
            .file
            .inner_mut()
            .complete()
            .map_err(|e| io_error("write data file", &self.temporary.path, e))?;
        self.disk
            .rename(&self.temporary.path, &self.path)
            .map_err(|e| io_error("rename data file", &self.temporary.path, e))?;
        self.temporary.is_renamed = true;
        let time = self.tables.time();
        Ok(FileMeta {
            name: self.spec.name,
            owner: self.spec.owner,
            bucket: self.spec.bucket,
            generation: self.spec.generation,
            rows: self.tables.rows(),
            tables: self.tables.len() as u64,
            first_table: self.tables.first_table(),
            last_table: self.tables.last_table(),
            first_version: self.spec.first_version,
            last_version: self.spec.last_version,
            first_tick: time.first,
            last_tick_inclusive: time.last_inclusive,
            partial: self.partial,
            bytes,
            checksum,
            footer_bytes: footer.0,
            footer_checksum: footer.1,
            remote: None,
        })
    }
}

/// A buffered writer that tracks the file's length and checksums.
struct Sink {
    file: Arc<dyn DiskFile>,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
    checksum: crc32fast::Hasher,
    pieces: PieceChecksums,
    /// Holds back the page index and the footer, because the piece checksums go between them.
    tail: Option<Vec<u8>>,
}

const SINK_BYTES: usize = 1 << 20;
/// Sync after this many bytes, because a WAL fsync waits for the writes queued before it.
const UNSYNCED_BYTES: u64 = 32 << 20;

impl Sink {
    fn new(file: Arc<dyn DiskFile>) -> Self {
        let buffer = Vec::with_capacity(SINK_BYTES);
        let (checksum, pieces) = Default::default();
        Self { file, buffer, written: 0, synced: 0, checksum, pieces, tail: None }
    }

    fn drain(&mut self) -> io::Result<()> {
        let mut rest = self.buffer.as_slice();
        while !rest.is_empty() {
            let taken = self.file.write_at(&[IoSlice::new(rest)], self.written)?;
            if taken == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.written += taken as u64;
            rest = rest.get(taken..).unwrap_or_default();
        }
        self.buffer.clear();
        if self.written - self.synced >= UNSYNCED_BYTES {
            self.file.sync()?;
            self.synced = self.written;
        }
        Ok(())
    }

    /// Writes the tail and syncs. Returns the length and checksum of the file and of its footer.
    fn complete(&mut self) -> io::Result<(u64, u32, (u32, u32))> {
        let tail = self.tail.take().unwrap_or_default();
        let [a, b, c, d, ..] = tail.last_chunk::<TAIL_BYTES>().copied().unwrap_or_default();
        let footer_bytes = u32::from_le_bytes([a, b, c, d]).saturating_add(8);
        let footer_start = tail.len().checked_sub(footer_bytes as usize);
        let (page_index, footer) = tail.split_at(footer_start.ok_or_else(|| io::Error::other("no footer"))?);
        self.write_all(page_index)?;
        let checksums = std::mem::take(&mut self.pieces).finish();
        self.write_all(&checksums)?;
        self.write_all(footer)?;
        self.drain()?;
        self.file.sync()?;
        let checksum = self.checksum.clone().finalize();
        Ok((self.written, checksum, (footer_bytes, crc32fast::hash(footer))))
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(tail) = &mut self.tail {
            return tail.write(bytes);
        }
        self.checksum.update(bytes);
        self.pieces.update(bytes);
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= SINK_BYTES {
            self.drain()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.drain()
    }
}
