//! Locates the pages of a column chunk through the offset index, and reads them.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use model::{Error, Result};
use parquet::basic::{Compression, Encoding};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::page_index::offset_index::PageLocation;

use super::data_file::OpenFile;
use super::decode::page::{ChunkFormat, Page};
use super::error::damaged;

/// Sequential reads grow up to this size beyond the pages that they need.
const READ_AHEAD_BYTES_MAX: u64 = 64 << 10;
/// A larger read buffer is freed after its use.
const REUSED_BYTES_MAX: usize = 256 << 10;

/// The pages of one leaf in one row group. Rows are numbered within the file.
#[derive(Debug)]
pub(super) struct Chunk<'a> {
    pub(super) file: &'a OpenFile,
    pub(super) leaf: usize,
    pub(super) group: usize,
    pub(super) rows: Range<u64>,
    metadata: &'a ColumnChunkMetaData,
    pages: &'a [PageLocation],
}

/// The verified bytes of the last read from a file.
#[derive(Debug, Default)]
pub(super) struct ReadBuffer {
    start: u64,
    bytes: Bytes,
}

impl ReadBuffer {
    fn get(&self, range: &Range<u64>) -> Option<Bytes> {
        let at = |offset: u64| usize::try_from(offset.checked_sub(self.start)?).ok();
        Some(self.bytes.slice_ref(self.bytes.get(at(range.start)?..at(range.end)?)?))
    }

    /// Empties the buffer, and returns its memory unless a page still uses it. That saves clearing new memory.
    fn take_memory(&mut self) -> BytesMut {
        let memory = std::mem::take(self).bytes.try_into_mut().ok();
        memory.filter(|memory| memory.capacity() <= REUSED_BYTES_MAX).unwrap_or_default()
    }
}

impl<'a> Chunk<'a> {
    /// The chunk of `leaf` that contains `row`.
    pub(super) fn at(file: &'a OpenFile, leaf: usize, row: u64) -> Result<Self> {
        let (group, rows) = file.row_group(row)?;
        let metadata = file.metadata.metadata();
        let chunk = metadata.row_groups().get(group).and_then(|group| group.columns().get(leaf));
        let pages = metadata.offset_index().and_then(|index| index.get(group)?.get(leaf));
        let (metadata, pages) =
            chunk.zip(pages).ok_or_else(|| damaged(&file.path, "page index is missing"))?;
        Ok(Self { file, leaf, group, rows, metadata, pages: pages.page_locations() })
    }

    /// The error for pages that cannot be decoded.
    pub(super) fn invalid(&self, what: &str) -> Error {
        let column = self.metadata.column_descr().name();
        damaged(&self.file.path, format!("invalid {what}: column={column} row_group={}", self.group))
    }

    /// The numbers of the pages that contain `rows`, up to the end of the chunk.
    pub(super) fn pages_of(&self, rows: &Range<u64>) -> Range<usize> {
        let begun = |row: u64| self.pages.partition_point(|page| self.first_row(page) <= row);
        begun(rows.start).saturating_sub(1)..begun(rows.end.saturating_sub(1))
    }

    fn first_row(&self, page: &PageLocation) -> u64 {
        self.rows.start.saturating_add(page.first_row_index.cast_unsigned())
    }

    /// The rows of consecutive pages.
    pub(super) fn rows_of(&self, pages: &Range<usize>) -> Result<Range<u64>> {
        let start = |page: usize| self.pages.get(page).map_or(self.rows.end, |page| self.first_row(page));
        let rows = start(pages.start)..start(pages.end);
        let is_valid = rows.start <= rows.end && rows.end <= self.rows.end;
        is_valid.then_some(rows).ok_or_else(|| self.invalid("page index"))
    }

    /// Whether every data page is dictionary-encoded. A writer abandons a dictionary that grows too large.
    pub(super) fn has_only_keys(&self) -> bool {
        self.metadata.page_encoding_stats_mask().is_some_and(|mask| mask.is_only(Encoding::RLE_DICTIONARY))
    }

    /// Whether the statistics show that all of `rows` are NULL.
    pub(super) fn is_null(&self, rows: &Range<u64>) -> bool {
        let nulls = self.metadata.statistics().and_then(|statistics| statistics.null_count_opt());
        if nulls == Some(self.rows.end - self.rows.start) {
            return true;
        }
        let index = self.file.metadata.metadata().column_index();
        match index.and_then(|index| index.get(self.group)?.get(self.leaf)) {
            None | Some(ColumnIndexMetaData::NONE) => false,
            Some(index) => {
                self.pages_of(rows).all(|page| (page as u64) < index.num_pages() && index.is_null_page(page))
            }
        }
    }

    /// The number of NULLs in `pages`, if the statistics have it.
    pub(super) fn null_count(&self, pages: Range<usize>) -> Option<usize> {
        let index = self.file.metadata.metadata().column_index()?.get(self.group)?.get(self.leaf)?;
        let counts = index.null_counts()?.get(pages)?;
        counts.iter().try_fold(0_usize, |all, count| all.checked_add(usize::try_from(*count).ok()?))
    }

    /// An upper bound on the decoded size of text values.
    pub(super) fn text_bytes_max(&self) -> usize {
        let bytes = self.metadata.unencoded_byte_array_data_bytes();
        bytes.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX)
    }

    /// Where the dictionary page is stored; empty if there is none.
    pub(super) fn dictionary_bytes(&self) -> Range<u64> {
        let end = self.metadata.data_page_offset();
        self.metadata.dictionary_page_offset().unwrap_or(end).cast_unsigned()..end.cast_unsigned()
    }

    /// Where the data pages that contain `rows` are stored.
    pub(super) fn bytes_of(&self, rows: &Range<u64>) -> Option<Range<u64>> {
        let pages = self.pages.get(self.pages_of(rows))?;
        let (first, last) = pages.first().zip(pages.last())?;
        let end = u64::try_from(last.offset).ok()? + u64::try_from(last.compressed_page_size).ok()?;
        Some(u64::try_from(first.offset).ok()?..end)
    }

    /// Reads the dictionary page.
    pub(super) fn dictionary_page(&self) -> Result<Page> {
        let bytes = self.dictionary_bytes();
        let stored = self.read(&bytes, BytesMut::new())?.get(&bytes);
        let page = stored.and_then(|stored| Page::open(&stored, self.format()?, None));
        page.ok_or_else(|| self.invalid("dictionary page"))
    }

    /// Reads data page `pages.start`. A read from the file also fetches the rest of `pages` into `buffer`.
    pub(super) fn page(&self, pages: Range<usize>, buffer: &mut ReadBuffer) -> Result<Page> {
        let bytes_of = |page: usize| {
            let page = self.pages.get(page)?;
            let start = u64::try_from(page.offset).ok()?;
            Some(start..start + u64::try_from(page.compressed_page_size).ok()?)
        };
        let bytes = bytes_of(pages.start).ok_or_else(|| self.invalid("page index"))?;
        let mut stored = buffer.get(&bytes);
        if stored.is_none() {
            let end_of = |next: usize| bytes_of(next.saturating_sub(1)).map_or(bytes.end, |last| last.end);
            let buffered = buffer.bytes.len() as u64;
            let is_sequential = (buffer.start..=buffer.start + buffered).contains(&bytes.start);
            let ahead = if is_sequential { buffered.min(READ_AHEAD_BYTES_MAX) } else { 0 };
            let mut end = end_of(pages.end).saturating_add(ahead).min(end_of(self.pages.len()));
            if self.file.is_remote() {
                // The next block of the cold tier may not be needed, and would cost a request.
                end = end.min(end_of(pages.end).next_multiple_of(READ_AHEAD_BYTES_MAX));
            }
            *buffer = self.read(&(bytes.start..end), buffer.take_memory())?;
            stored = buffer.get(&bytes);
        }
        let rows = len(&self.rows_of(&(pages.start..pages.start + 1))?);
        let page = stored.and_then(|stored| Page::open(&stored, self.format()?, Some(rows)));
        page.ok_or_else(|| self.invalid("data page"))
    }

    fn read(&self, bytes: &Range<u64>, memory: BytesMut) -> Result<ReadBuffer> {
        let (start, bytes) = self.file.pieces(bytes, memory)?;
        Ok(ReadBuffer { start, bytes })
    }

    fn format(&self) -> Option<ChunkFormat> {
        let is_compressed = match self.metadata.compression() {
            Compression::UNCOMPRESSED => false,
            Compression::ZSTD(_) => true,
            _ => return None,
        };
        let is_nullable = self.metadata.column_descr().max_def_level() > 0;
        let bytes_max = usize::try_from(self.metadata.uncompressed_size()).ok()?;
        Some(ChunkFormat { is_compressed, is_nullable, bytes_max })
    }
}

/// The number of rows in a range.
pub(super) fn len(rows: &Range<u64>) -> usize {
    usize::try_from(rows.end.saturating_sub(rows.start)).unwrap_or(usize::MAX)
}
