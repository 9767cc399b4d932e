//! Collects the pages of one column chunk, and writes them with their statistics and page index.

use arrow_buffer::{BooleanBufferBuilder, NullBuffer};
use bytes::Bytes;
use parquet::basic::{Compression, Encoding, PageType, ZstdLevel};
use parquet::column::page::{CompressedPage, Page, PageWriter as _};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{
    ColumnChunkMetaData, ColumnIndexBuilder, OffsetIndexBuilder, PageEncodingStats,
};
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;

use super::bit_packing::{levels, null_levels};
use super::compression::{Body, Compressor};
use super::selector::Encoded;

/// Rows per data page, which is the least that a point query decodes per column.
pub(crate) const PAGE_ROWS: usize = 4_096;
/// A chunk continues without its dictionary once that is larger than this.
pub(super) const DICTIONARY_BYTES_MAX: usize = 1 << 20;

/// The rows of a page, without their values.
pub(super) struct PageRows {
    rows: usize,
    /// Rows that are not NULL.
    pub(super) values: usize,
    levels: Body,
}

/// What a page's entry in the page index says about its values.
#[derive(Default)]
pub(super) struct PageSummary {
    /// Minimum and maximum in the plain encoding. `None` if all values are NULL or NaN, or bounds are not kept.
    pub(super) bounds: Option<(Vec<u8>, Vec<u8>)>,
    /// Total length of the values, if they are text or binary.
    pub(super) text_bytes: Option<usize>,
}

struct DataPage {
    rows: usize,
    values: usize,
    encoding: Encoding,
    body: Body,
    summary: PageSummary,
}

/// A finished column chunk.
pub(super) struct ClosedChunk {
    pub(super) bytes: Bytes,
    pub(super) close: ColumnCloseResult,
}

/// A column chunk that is being written.
pub(super) struct Chunk {
    column: ColumnDescPtr,
    /// Which rows of the open page have a value.
    validity: BooleanBufferBuilder,
    rows: usize,
    nulls: usize,
    pages: Vec<DataPage>,
    held_bytes: usize,
}

impl Chunk {
    pub(super) fn new(column: ColumnDescPtr) -> Self {
        let validity = BooleanBufferBuilder::new(0);
        Self { column, validity, rows: 0, nulls: 0, pages: Vec::new(), held_bytes: 0 }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub(super) fn null_count(&self) -> u64 {
        self.nulls as u64
    }

    /// Adds rows to the open page. Returns whether it is full.
    pub(super) fn add_rows(&mut self, rows: usize, nulls: Option<&NullBuffer>) -> bool {
        match nulls {
            Some(nulls) => self.validity.append_buffer(nulls.inner()),
            None => self.validity.append_n(rows, true),
        }
        self.rows += rows;
        self.rows.is_multiple_of(PAGE_ROWS)
    }

    /// Ends the open page; `None` if it has no rows. The caller must [`push`](Self::push) the pages in order.
    pub(super) fn end_page(&mut self, compressor: &mut Compressor) -> Result<Option<PageRows>> {
        let validity = self.validity.finish();
        let (rows, values) = (validity.len(), validity.count_set_bits());
        self.nulls += rows - values;
        let is_nullable = self.column.max_def_level() > 0;
        if !is_nullable && values < rows {
            return Err(ParquetError::General(format!("column {} must not be NULL", self.column.name())));
        }
        let levels = if is_nullable { compressor.numbers(levels(&validity))? } else { Body::default() };
        Ok((rows > 0).then_some(PageRows { rows, values, levels }))
    }

    pub(super) fn push(&mut self, page: PageRows, encoded: &Encoded, summary: PageSummary) {
        let body = page.levels.followed_by(&encoded.body);
        self.held_bytes += body.bytes.capacity() + size_of::<DataPage>();
        let (rows, values, encoding) = (page.rows, page.values, encoded.encoding);
        self.pages.push(DataPage { rows, values, encoding, body, summary });
    }

    /// If every row is NULL, replaces the pages by a single one.
    pub(super) fn merge_null_pages(&mut self) {
        if self.nulls == self.rows {
            let (rows, body, summary) =
                (self.rows, Body::raw(null_levels(self.rows)), PageSummary::default());
            self.pages = vec![DataPage { rows, values: 0, encoding: Encoding::PLAIN, body, summary }];
        }
    }

    /// `dictionary` has the plain entries and their number.
    pub(super) fn close(
        self,
        dictionary: Option<(Body, usize)>,
        statistics: Statistics,
    ) -> Result<ClosedChunk> {
        let bodies = self.pages.iter().map(|page| &page.body);
        let is_compressed =
            bodies.chain(dictionary.iter().map(|(body, _)| body)).any(|body| body.is_compressed);
        let stored = |body: Body| Bytes::from(if is_compressed { body.framed().bytes } else { body.bytes });
        let mut sink = TrackedWrite::new(Vec::with_capacity(self.held_bytes));
        let mut writer = SerializedPageWriter::new(&mut sink);
        let mut metadata = ColumnChunkMetaData::builder(self.column.clone());
        let (mut counts, mut uncompressed_bytes, mut data_offset) = (Vec::new(), 0, 0);
        if let Some((body, entries)) = dictionary {
            let (size, num_values, encoding) =
                (body.uncompressed_bytes, u32::try_from(entries)?, Encoding::PLAIN);
            let page = Page::DictionaryPage { buf: stored(body), num_values, encoding, is_sorted: false };
            let written = writer.write_page(CompressedPage::new(page, size))?;
            (uncompressed_bytes, data_offset) = (written.uncompressed_size, written.compressed_size);
            count_page(&mut counts, PageType::DICTIONARY_PAGE, encoding);
            metadata = metadata.set_dictionary_page_offset(Some(0));
        }
        let mut index = PageIndex::new(&self.column);
        for DataPage { rows, values, encoding, body, summary } in self.pages {
            let size = body.uncompressed_bytes;
            let page = Page::DataPage {
                buf: stored(body),
                num_values: u32::try_from(rows)?,
                encoding,
                def_level_encoding: Encoding::RLE,
                rep_level_encoding: Encoding::RLE,
                statistics: None,
            };
            let written = writer.write_page(CompressedPage::new(page, size))?;
            uncompressed_bytes += written.uncompressed_size;
            count_page(&mut counts, PageType::DATA_PAGE, encoding);
            index
                .offsets
                .append_offset_and_size(written.offset.try_into()?, written.compressed_size.try_into()?);
            index.add(rows, values, summary)?;
        }
        let bytes = Bytes::from(sink.into_inner()?);
        let metadata = metadata
            .set_compression(match is_compressed {
                true => Compression::ZSTD(ZstdLevel::default()),
                false => Compression::UNCOMPRESSED,
            })
            .set_encodings(counts.iter().map(|count| count.encoding).chain([Encoding::RLE]).collect())
            .set_page_encoding_stats(counts)
            .set_num_values(self.rows.try_into()?)
            .set_total_compressed_size(bytes.len().try_into()?)
            .set_total_uncompressed_size(uncompressed_bytes.try_into()?)
            .set_data_page_offset(data_offset.try_into()?)
            .set_unencoded_byte_array_data_bytes(index.text_bytes)
            .set_statistics(statistics);
        let close = ColumnCloseResult {
            bytes_written: bytes.len() as u64,
            rows_written: self.rows as u64,
            metadata: metadata.build()?,
            bloom_filter: None,
            column_index: index.bounds.valid().then(|| index.bounds.build()).transpose()?,
            offset_index: Some(index.offsets.build()),
        };
        Ok(ClosedChunk { bytes, close })
    }
}

fn count_page(counts: &mut Vec<PageEncodingStats>, page_type: PageType, encoding: Encoding) {
    match counts.iter_mut().find(|count| count.page_type == page_type && count.encoding == encoding) {
        Some(count) => count.count += 1,
        None => counts.push(PageEncodingStats { page_type, encoding, count: 1 }),
    }
}

/// Parquet's column index and offset index of a chunk.
struct PageIndex {
    bounds: ColumnIndexBuilder,
    offsets: OffsetIndexBuilder,
    text_bytes: Option<i64>,
}

impl PageIndex {
    fn new(column: &ColumnDescPtr) -> Self {
        let bounds = ColumnIndexBuilder::new(column.physical_type());
        Self { bounds, offsets: OffsetIndexBuilder::new(), text_bytes: None }
    }

    fn add(&mut self, rows: usize, values: usize, summary: PageSummary) -> Result<()> {
        let text_bytes = summary.text_bytes.map(i64::try_from).transpose()?;
        self.text_bytes = text_bytes.map(|bytes| bytes + self.text_bytes.unwrap_or(0));
        self.offsets.append_row_count(rows.try_into()?);
        self.offsets.append_unencoded_byte_array_data_bytes(text_bytes);
        let nulls = i64::try_from(rows - values)?;
        match summary.bounds {
            Some((min, max)) => self.bounds.append(false, min, max, nulls),
            None if values == 0 => self.bounds.append(true, Vec::new(), Vec::new(), nulls),
            // The column index cannot describe a page of values without bounds, such as NaN.
            None => self.bounds.to_invalid(),
        }
        Ok(())
    }
}
