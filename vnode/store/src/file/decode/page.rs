//! Decompresses a page, and separates its definition levels from its values.

use std::cell::RefCell;
use std::ops::Range;

use arrow_buffer::{BooleanBufferBuilder, NullBuffer};
use bytes::Bytes;
use zstd::zstd_safe::DCtx;

use super::header::{Encoding, Header, Kind};
use super::hybrid;

thread_local! {
    /// Creating a context costs about as much as decompressing a page.
    static ZSTD: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// What the file's metadata says about the pages of a column chunk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkFormat {
    pub(crate) is_compressed: bool,
    pub(crate) is_nullable: bool,
    /// The uncompressed size of the chunk. It bounds what a corrupt page header can allocate.
    pub(crate) bytes_max: usize,
}

/// A decompressed page.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) encoding: Encoding,
    pub(crate) rows: usize,
    /// `None` if no row is NULL.
    pub(crate) nulls: Option<NullBuffer>,
    /// The encoded values of the rows that are not NULL.
    pub(crate) values: Bytes,
    /// Set if `rows` and `nulls` describe only some rows of the page.
    pub(crate) selection: Option<Selection>,
}

/// Some of the values that a page stores.
#[derive(Debug)]
pub(crate) struct Selection {
    /// The number of stored values.
    pub(super) stored: usize,
    /// The positions of the selected ones, ascending.
    pub(super) ranges: Vec<Range<usize>>,
}

impl Page {
    /// Opens a data page that must have `rows` rows, or a dictionary page if `rows` is `None`.
    pub(crate) fn open(stored: &Bytes, format: ChunkFormat, rows: Option<usize>) -> Option<Self> {
        let mut rest = stored.as_ref();
        let header = Header::parse(&mut rest)?;
        if (header.kind != Kind::Dictionary).then_some(header.rows) != rows
            || header.compressed_bytes != rest.len()
            || header.uncompressed_bytes > format.bytes_max
        {
            return None;
        }
        let (levels_bytes, is_compressed) = match header.kind {
            Kind::DataV2 { levels_bytes, is_compressed } => (levels_bytes, is_compressed),
            Kind::DataV1 | Kind::Dictionary => (0, true),
        };
        let mut levels = rest.split_off(..levels_bytes)?;
        let body = match format.is_compressed && is_compressed {
            true => decompress(rest, header.uncompressed_bytes.checked_sub(levels_bytes)?)?,
            false => stored.slice_ref(rest),
        };
        let mut values = body.as_ref();
        if format.is_nullable && header.kind == Kind::DataV1 {
            levels = hybrid::length_prefixed(&mut values)?;
        }
        let has_levels = format.is_nullable && header.kind != Kind::Dictionary;
        let nulls = match has_levels && !hybrid::is_all_set(levels, header.rows) {
            true => Some(NullBuffer::new(hybrid::bits(levels, header.rows)?)),
            false => None,
        };
        let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
        let values = body.slice_ref(values);
        Some(Self { encoding: header.encoding, rows: header.rows, nulls, values, selection: None })
    }

    /// Narrows the page to sorted, disjoint `ranges` of its rows.
    pub(crate) fn select(mut self, mut ranges: Vec<Range<usize>>) -> Self {
        let stored = self.count();
        self.rows = ranges.iter().map(Range::len).sum();
        if let Some(nulls) = self.nulls.take() {
            let (bits, offset) = (nulls.buffer(), nulls.offset());
            let count = |rows: Range<usize>| bits.count_set_bits_offset(offset + rows.start, rows.len());
            let (mut validity, mut row, mut value) = (BooleanBufferBuilder::new(self.rows), 0, 0);
            for range in &mut ranges {
                validity.append_packed_range(offset + range.start..offset + range.end, bits.as_slice());
                let first = value + count(row..range.start);
                (row, value) = (range.end, first + count(range.clone()));
                *range = first..value;
            }
            self.nulls = Some(NullBuffer::new(validity.build())).filter(|nulls| nulls.null_count() > 0);
        }
        self.selection = Some(Selection { stored, ranges });
        self
    }

    /// Appends the dictionary keys of the rows that are not NULL.
    pub(crate) fn keys(&self, keys: &mut Vec<i32>) -> Option<()> {
        match &self.selection {
            Some(selection) => hybrid::selected_keys(&self.values, &selection.ranges, keys),
            None => hybrid::keys(&self.values, self.count(), keys),
        }
    }

    /// The number of rows that are not NULL.
    pub(crate) fn count(&self) -> usize {
        self.rows - self.nulls.as_ref().map_or(0, NullBuffer::null_count)
    }
}

fn decompress(compressed: &[u8], length: usize) -> Option<Bytes> {
    let mut bytes = Vec::with_capacity(length);
    if length > 0 {
        ZSTD.with_borrow_mut(|context| context.decompress(&mut bytes, compressed)).ok()?;
    }
    (bytes.len() == length).then(|| bytes.into())
}
