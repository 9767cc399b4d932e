//! Reads the text columns of Parquet as views into their dictionaries and pages.
//!
//! A view has a fixed size, so such a column can be decoded a block at a time however far its dictionary expands. Its text
//! is copied once, into the block.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, StringViewArray};
use arrow::datatypes::{DataType as Arrow, Field, Schema};
use arrow::error::ArrowError;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::basic::Encoding;

use super::record::Kind;
use super::span::Span;

/// Views keep their pages in memory. So a row group may take this much for each row of a column, on average.
const ROW_BYTES_MAX: i64 = 256;
/// A smaller row group may take as much as one with this many rows.
const GROUP_ROWS_MIN: i64 = 128;
/// A text up to this length is in its view.
const INLINE_BYTES: usize = 12;

/// The same file with views for the text columns whose pages are small. Each root of its schema must have a field.
pub(super) fn with_views(metadata: &ArrowReaderMetadata) -> Option<ArrowReaderMetadata> {
    let (fields, schema) = (metadata.schema().fields(), metadata.parquet_schema());
    let mut is_viewed = Vec::from_iter(fields.iter().map(|field| *field.data_type() == Arrow::Utf8));
    for group in metadata.metadata().row_groups() {
        let bytes_max = group.num_rows().max(GROUP_ROWS_MIN).saturating_mul(ROW_BYTES_MAX);
        for (leaf, chunk) in group.columns().iter().enumerate().take(schema.num_columns()) {
            // The decoder expands shared prefixes.
            let has_prefixes = chunk.encodings().any(|encoding| encoding == Encoding::DELTA_BYTE_ARRAY);
            *is_viewed.get_mut(schema.get_column_root_idx(leaf))? &=
                !has_prefixes && chunk.uncompressed_size() <= bytes_max;
        }
    }
    let fields = Vec::from_iter(fields.iter().zip(is_viewed).map(|(field, is_viewed)| {
        let field = Field::clone(field);
        if is_viewed { field.with_data_type(Arrow::Utf8View) } else { field }
    }));
    let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields)));
    ArrowReaderMetadata::try_new(Arc::clone(metadata.metadata()), options).ok()
}

/// About the length of the text that the views among `columns` have in `rows`.
pub(super) fn text_bytes(columns: &[ArrayRef], rows: &Range<usize>) -> usize {
    let views = columns.iter().filter_map(|array| array.as_string_view_opt()?.views().get(rows.clone()));
    views.map(|views| views.iter().map(|view| len(*view)).sum::<usize>()).sum()
}

/// Sets each span of `cells` and adds to the length of its row. Stops at a row that gets too long and returns it.
pub(super) fn copy<'a>(
    array: &StringViewArray,
    cells: impl Iterator<Item = (&'a mut Span, &'a mut usize)>,
    text: &mut String,
    bytes_max: usize,
) -> Result<Option<usize>, ArrowError> {
    let invalid = || ArrowError::ParseError("invalid text".into());
    let (base, nulls) = (text.len(), array.nulls());
    let mut bytes = Vec::<u8>::with_capacity((array.len() + 1) * INLINE_BYTES);
    for (row, ((span, row_bytes), &view)) in cells.zip(array.views().iter()).enumerate() {
        if nulls.is_some_and(|nulls| nulls.is_null(row)) {
            continue;
        }
        let start = bytes.len();
        *row_bytes += len(view);
        if *row_bytes > bytes_max {
            return Ok(Some(row));
        }
        append(array, view, &mut bytes).ok_or_else(invalid)?;
        *span = Span::new(base + start, base + bytes.len(), Kind::String);
    }
    text.push_str(std::str::from_utf8(&bytes).map_err(|_| invalid())?);
    Ok(None)
}

/// Appends the text of a view of `array`. `None` if the view is invalid.
#[inline(always)]
pub(super) fn append(array: &StringViewArray, view: u128, bytes: &mut Vec<u8>) -> Option<()> {
    if len(view) <= INLINE_BYTES {
        let end = bytes.len() + len(view);
        // Copying a fixed number of bytes is faster than a call of `memcpy`.
        bytes.extend_from_slice(&(view >> 32).to_le_bytes());
        bytes.truncate(end);
    } else {
        let (buffer, offset) = (array.data_buffers().get(word(view, 2))?, word(view, 3));
        bytes.extend_from_slice(buffer.as_slice().get(offset..offset + len(view))?);
    }
    Some(())
}

/// The length of a view's text.
#[inline(always)]
pub(super) fn len(view: u128) -> usize {
    word(view, 0)
}

/// The words of a view are the length and, for a long text, its first bytes, its buffer and its offset there.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "the other words are dropped")]
fn word(view: u128, index: u32) -> usize {
    (view >> (32 * index)) as u32 as usize
}
