//! Decodes the pages of one leaf column to Arrow arrays of the column's logical type.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayData;
use arrow_array::{Array, ArrayRef, BooleanArray, DictionaryArray, Int32Array, new_empty_array};
use arrow_buffer::{ArrowNativeType, BooleanBufferBuilder, Buffer, NullBuffer};
use arrow_schema::DataType;
use arrow_select::concat::concat;
use model::Result;
use parquet::basic::Type;

use super::array_builder::{nulls, primitive};
use super::chunk::{Chunk, ReadBuffer, len};
use super::data_file::OpenFile;
use super::decode::booleans;
use super::decode::header::Encoding;
use super::decode::nulls::{Validity, spread};
use super::decode::numbers::{self, Physical};
use super::decode::outliers::{Outliers, outliers_max};
use super::decode::page::Page;
use super::decode::text::TextPage;
use super::error::damaged;
use super::extent::Extent;
use super::sparse_block::{Block, SparseBlock};
use crate::cache::{Caching, Part};
use crate::rows::borrow_ticks;

/// Decoded rows, and their position in the file.
#[derive(Clone, Debug)]
pub(crate) struct Rows {
    pub(crate) range: Range<u64>,
    pub(super) array: ArrayRef,
}

/// Appends the values of a page that has no dictionary keys.
type PageDecoder<'a, T> = &'a dyn Fn(&Page, &mut Vec<T>) -> Option<()>;

/// Decodes one leaf. It keeps what the next call is likely to need again.
#[derive(Debug)]
pub(super) struct LeafDecoder {
    leaf: usize,
    data_type: DataType,
    caching: Caching,
    buffer: ReadBuffer,
    /// The last dictionary, with its row group.
    dictionary: Option<(usize, ArrayRef)>,
    /// The last text page without a dictionary, with its rows.
    text: Option<(Range<u64>, TextPage)>,
    /// Decodes the exceptions of a scaled column, once there are any.
    exceptions: Option<Box<Self>>,
}

impl LeafDecoder {
    pub(super) fn new(file: &OpenFile, leaf: usize, caching: Caching) -> Result<Self> {
        let data_type = file.data_type(leaf).cloned();
        let data_type = data_type.ok_or_else(|| damaged(&file.path, format!("column {leaf} is missing")))?;
        let buffer = ReadBuffer::default();
        Ok(Self { leaf, data_type, caching, buffer, dictionary: None, text: None, exceptions: None })
    }

    pub(super) fn set_caching(&mut self, caching: Caching) {
        self.caching = caching;
        self.exceptions = None;
    }

    /// Decodes `rows`, which must not be empty. The result contains at least the first of them. It may begin earlier
    /// and end later, because most pages are decoded whole.
    pub(super) fn decode(&mut self, file: &OpenFile, rows: Range<u64>) -> Result<Rows> {
        let chunk = Chunk::at(file, self.leaf, rows.start)?;
        let pages = chunk.pages_of(&rows);
        let decoded = match self.data_type {
            DataType::Utf8 | DataType::Binary => self.text(&chunk, pages, &rows)?,
            DataType::Boolean => self.booleans(&chunk, pages)?,
            _ => Rows {
                range: chunk.rows_of(&pages)?,
                array: self.numbers(&chunk, Extent::Pages(pages))?.into_array()?,
            },
        };
        let is_valid = decoded.range.contains(&rows.start) && decoded.array.len() == len(&decoded.range);
        is_valid.then_some(decoded).ok_or_else(|| chunk.invalid("page index"))
    }

    /// Decodes a whole block, to its compact form if it is sparse. `None` if that would decode pages that are not needed
    /// for `wanted`, or if [`Self::decode`] does as well.
    pub(super) fn decode_block(
        &mut self,
        file: &OpenFile,
        block: &Range<u64>,
        wanted: &Range<u64>,
    ) -> Result<Option<Block>> {
        if self.data_type == DataType::Boolean {
            return Ok(None);
        }
        let chunk = Chunk::at(file, self.leaf, block.start)?;
        let has_exceptions = match file.scaled(self.leaf) {
            Some(scaled) => !Chunk::at(file, scaled.exceptions_leaf, block.start)?.is_null(block),
            None => false,
        };
        let (pages, rows) = (chunk.pages_of(block), len(block));
        if chunk.rows_of(&pages)? != *block {
            // A chunk of only NULLs has a single page.
            return Ok((!has_exceptions && !pages.is_empty() && chunk.is_null(block)).then(|| {
                let (values, nulls) = (new_empty_array(&self.data_type), NullBuffer::new_null(rows));
                Block::Sparse(SparseBlock::new(values, Vec::new(), Some(nulls), rows))
            }));
        }
        if has_exceptions || chunk.pages_of(wanted) != pages {
            return Ok(None);
        }
        match self.data_type {
            DataType::Utf8 | DataType::Binary if chunk.has_only_keys() => {
                self.keys(&chunk, Extent::Block(pages), None).map(Some)
            }
            DataType::Utf8 | DataType::Binary => Ok(self.rare_text(&chunk, pages, rows)?.map(Block::Sparse)),
            _ => self.numbers(&chunk, Extent::Block(pages)).map(Some),
        }
    }

    /// Decodes the `pages` of a block of `rows` rows, if they have no dictionary and nearly all rows are NULL.
    fn rare_text(
        &mut self,
        chunk: &Chunk<'_>,
        pages: Range<usize>,
        rows: usize,
    ) -> Result<Option<SparseBlock>> {
        let counts = chunk.null_count(pages.clone()).zip(outliers_max(rows));
        if counts.is_none_or(|(null_count, count_max)| rows.saturating_sub(null_count) > count_max) {
            return Ok(None);
        }
        let (mut arrays, mut validity) = (Vec::new(), Validity::new(rows));
        for number in pages.clone() {
            let page = chunk.page(number..pages.end, &mut self.buffer)?;
            if page.encoding == Encoding::Dictionary {
                return Ok(None);
            }
            validity.push(page.rows, page.nulls.as_ref());
            let count = page.count();
            let text = TextPage::new(Page { rows: count, nulls: None, ..page }, chunk.text_bytes_max());
            let array = text.and_then(|mut text| text.array(0..count, &self.data_type));
            arrays.push(array.ok_or_else(|| chunk.invalid("values"))?);
        }
        let Some(validity) = nulls(validity.finish()) else { return Ok(None) };
        let arrays: Vec<&dyn Array> = arrays.iter().map(AsRef::as_ref).collect();
        let values = concat(&arrays).map_err(|e| chunk.invalid("values").caused_by(e))?;
        // The first value serves as the common one.
        let outliers: Option<Vec<u16>> =
            validity.valid_indices().skip(1).map(|row| u16::try_from(row).ok()).collect();
        Ok(outliers.map(|outliers| SparseBlock::new(values, outliers, Some(validity), rows)))
    }

    /// Decodes only `ranges`, which must be sorted, disjoint, not empty and in one row group. `None` if pages of the
    /// column's kind cannot be decoded in part.
    pub(super) fn decode_ranges(
        &mut self,
        file: &OpenFile,
        ranges: &[Range<u64>],
    ) -> Result<Option<ArrayRef>> {
        let Some(first) = ranges.first() else { return Ok(None) };
        let (chunk, extent) = (Chunk::at(file, self.leaf, first.start)?, Extent::Ranges { ranges, next: 0 });
        match file.metadata.parquet_schema().column(self.leaf).physical_type() {
            Type::INT32 | Type::INT64 | Type::FLOAT | Type::DOUBLE => {
                self.numbers(&chunk, extent)?.into_array().map(Some)
            }
            Type::BYTE_ARRAY if chunk.has_only_keys() => {
                self.keys(&chunk, extent, None)?.into_array().map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Chooses the conversion from the physical type to the logical one.
    #[expect(clippy::cast_possible_truncation, reason = "small integers are stored as INT32")]
    fn numbers(&mut self, chunk: &Chunk<'_>, extent: Extent<'_>) -> Result<Block> {
        let column = chunk.file.metadata.parquet_schema().column(self.leaf);
        let is_long = matches!(column.physical_type(), Type::INT64 | Type::DOUBLE);
        if let Some(scaled) = chunk.file.scaled(self.leaf) {
            let scale = scaled.scale;
            return match (scaled.is_double, is_long) {
                (true, true) => self.fixed(chunk, extent, &via::<i64, _>(|i, v| scale.extend_f64(i, v))),
                (true, false) => self.fixed(chunk, extent, &via::<i32, _>(|i, v| scale.extend_f64(i, v))),
                (false, true) => self.fixed(chunk, extent, &via::<i64, _>(|i, v| scale.extend_f32(i, v))),
                (false, false) => self.fixed(chunk, extent, &via::<i32, _>(|i, v| scale.extend_f32(i, v))),
            };
        }
        match (column.physical_type(), self.data_type.primitive_width()) {
            (Type::INT32, Some(1)) => self.fixed(chunk, extent, &mapped(|value: i32| value as i8)),
            (Type::INT32, Some(2)) => self.fixed(chunk, extent, &mapped(|value: i32| value as i16)),
            (Type::INT32 | Type::FLOAT, Some(4)) => self.fixed(chunk, extent, &direct::<i32>),
            (Type::INT64 | Type::DOUBLE, Some(8)) => self.fixed(chunk, extent, &direct::<i64>),
            (Type::INT32, Some(16)) => self.fixed(chunk, extent, &mapped::<i32, _>(i128::from)),
            (Type::INT64, Some(16)) => self.fixed(chunk, extent, &mapped::<i64, _>(i128::from)),
            (Type::FIXED_LEN_BYTE_ARRAY, Some(16)) => self.fixed(chunk, extent, &|page, values| {
                let width = usize::try_from(column.type_length()).ok()?;
                numbers::wide_decimals(page.encoding, &page.values, page.count(), width, values)
            }),
            _ => Err(chunk.invalid("column type")),
        }
    }

    /// Decodes pages of values that have the width of `T`.
    fn fixed<T: ArrowNativeType>(
        &mut self,
        chunk: &Chunk<'_>,
        extent: Extent<'_>,
        decode: PageDecoder<'_, T>,
    ) -> Result<Block> {
        let (rows, mut rest) = (extent.rows(chunk)?, extent.clone());
        let (mut values, mut validity) = (Vec::with_capacity(rows.next_multiple_of(8)), Validity::new(rows));
        let mut keys = Vec::new();
        while let Some(page) = rest.next_page(chunk, &mut self.buffer)? {
            validity.push(page.rows, page.nulls.as_ref());
            let outcome = match page.encoding {
                _ if page.count() == 0 => Some(()),
                Encoding::Dictionary => {
                    let dictionary = self.dictionary(chunk, &|page, data_type| {
                        let mut values = Vec::new();
                        decode(&page, &mut values)?;
                        primitive(data_type, values.len(), Buffer::from_vec(values), None)
                    })?;
                    keys.clear();
                    page.keys(&mut keys)
                        .and_then(|()| numbers::gather(dictionary.to_data().buffer(0), &keys, &mut values))
                }
                _ => decode(&page, &mut values),
            };
            outcome.ok_or_else(|| chunk.invalid("values"))?;
        }
        let mut validity = validity.finish();
        // Floats are compared only if they are scaled integers, so none is NaN or -0.0.
        if matches!(extent, Extent::Block(_))
            && let Some(found) = Outliers::find(&values, rows, validity.as_ref())
        {
            let values = primitive(&self.data_type, found.values.len(), Buffer::from_vec(found.values), None);
            let values = values.ok_or_else(|| chunk.invalid("values"))?;
            return Ok(Block::Sparse(SparseBlock::new(values, found.rows, nulls(validity), rows)));
        }
        if let Some(validity) = &mut validity {
            spread(&mut values, validity).ok_or_else(|| chunk.invalid("values"))?;
            self.visit_exceptions(chunk, &extent, &mut |start, exceptions| {
                fill_in(&exceptions.to_data(), start, &mut values, validity)
                    .ok_or_else(|| chunk.invalid("exceptions"))
            })?;
        }
        let array = primitive(&self.data_type, values.len(), Buffer::from_vec(values), nulls(validity));
        array.filter(|array| array.len() == rows).map(Block::Dense).ok_or_else(|| chunk.invalid("values"))
    }

    /// Visits the values of a scaled column that are not stored as integers, as arrays and their start in `extent`.
    fn visit_exceptions(
        &mut self,
        integers: &Chunk<'_>,
        extent: &Extent<'_>,
        visit: &mut dyn FnMut(usize, ArrayRef) -> Result<()>,
    ) -> Result<()> {
        let file = integers.file;
        let Some(leaf) = file.scaled(self.leaf).map(|scaled| scaled.exceptions_leaf) else { return Ok(()) };
        let chunk = Chunk::at(file, leaf, integers.rows.start)?;
        let rows = match extent {
            Extent::Pages(pages) | Extent::Block(pages) => integers.rows_of(pages)?,
            Extent::Ranges { ranges, .. } => {
                if !ranges.iter().all(|rows| chunk.is_null(rows)) {
                    visit(0, self.exceptions(file, leaf)?.numbers(&chunk, extent.clone())?.into_array()?)?;
                }
                return Ok(());
            }
        };
        for page in chunk.pages_of(&rows) {
            let page = chunk.rows_of(&(page..page + 1))?;
            let shared = page.start.max(rows.start)..page.end.min(rows.end);
            if !shared.is_empty() && !chunk.is_null(&shared) {
                let decoded = self.exceptions(file, leaf)?.decode(file, shared.clone())?;
                visit(len(&(rows.start..shared.start)), decoded.slice(&shared))?;
            }
        }
        Ok(())
    }

    fn exceptions(&mut self, file: &OpenFile, leaf: usize) -> Result<&mut Self> {
        let decoder = match self.exceptions.take() {
            Some(decoder) => decoder,
            None => Box::new(Self::new(file, leaf, self.caching)?),
        };
        Ok(self.exceptions.insert(decoder).as_mut())
    }

    fn booleans(&mut self, chunk: &Chunk<'_>, pages: Range<usize>) -> Result<Rows> {
        let range = chunk.rows_of(&pages)?;
        let (mut values, mut validity) = (BooleanBufferBuilder::new(len(&range)), Validity::new(len(&range)));
        for number in pages.clone() {
            let page = chunk.page(number..pages.end, &mut self.buffer)?;
            validity.push(page.rows, page.nulls.as_ref());
            booleans::decode(&page, &mut values).ok_or_else(|| chunk.invalid("values"))?;
        }
        Ok(Rows { range, array: Arc::new(BooleanArray::new(values.build(), nulls(validity.finish()))) })
    }

    /// Decodes pages of keys, or the part of `rows` that is in one page without a dictionary.
    fn text(&mut self, chunk: &Chunk<'_>, pages: Range<usize>, rows: &Range<u64>) -> Result<Rows> {
        let (range, text) = match &mut self.text {
            Some(held) if held.0.contains(&rows.start) => held,
            held => {
                *held = None;
                let pages = if chunk.has_only_keys() { pages } else { pages.start..pages.start + 1 };
                let page = chunk.page(pages.clone(), &mut self.buffer)?;
                if page.encoding == Encoding::Dictionary {
                    let range = chunk.rows_of(&pages)?;
                    let array = self.keys(chunk, Extent::Pages(pages.start + 1..pages.end), Some(page))?;
                    return Ok(Rows { range, array: array.into_array()? });
                }
                let text = TextPage::new(page, chunk.text_bytes_max());
                let range = chunk.rows_of(&(pages.start..pages.start + 1))?;
                held.insert((range, text.ok_or_else(|| chunk.invalid("values"))?))
            }
        };
        let end = rows.end.min(range.end);
        let array = text.array(len(&(range.start..rows.start))..len(&(range.start..end)), &self.data_type);
        Ok(Rows { range: rows.start..end, array: array.ok_or_else(|| chunk.invalid("values"))? })
    }

    /// Decodes `first`, if any, and then `extent` to dictionary keys.
    fn keys(&mut self, chunk: &Chunk<'_>, mut extent: Extent<'_>, mut first: Option<Page>) -> Result<Block> {
        let rows = first.as_ref().map_or(0, |page| page.rows) + extent.rows(chunk)?;
        let (mut keys, mut validity) = (Vec::with_capacity(rows.next_multiple_of(8)), Validity::new(rows));
        while let Some(page) =
            first.take().map_or_else(|| extent.next_page(chunk, &mut self.buffer), |page| Ok(Some(page)))?
        {
            validity.push(page.rows, page.nulls.as_ref());
            let is_valid = page.encoding == Encoding::Dictionary
                && (page.count() == 0 || page.keys(&mut keys).is_some());
            if !is_valid {
                return Err(chunk.invalid("dictionary keys"));
            }
        }
        let validity = validity.finish();
        if matches!(extent, Extent::Block(_))
            && let Some(found) = Outliers::find(&keys, rows, validity.as_ref())
        {
            let values = self.dictionary_array(chunk, found.values, None)?;
            return Ok(Block::Sparse(SparseBlock::new(values, found.rows, nulls(validity), rows)));
        }
        if let Some(validity) = &validity {
            spread(&mut keys, validity).ok_or_else(|| chunk.invalid("dictionary keys"))?;
        }
        self.dictionary_array(chunk, keys, nulls(validity)).map(Block::Dense)
    }

    fn dictionary_array(
        &mut self,
        chunk: &Chunk<'_>,
        keys: Vec<i32>,
        nulls: Option<NullBuffer>,
    ) -> Result<ArrayRef> {
        let keys = Int32Array::try_new(keys.into(), nulls);
        let values = self.text_dictionary(chunk)?;
        let array = keys.and_then(|keys| DictionaryArray::try_new(keys, values));
        Ok(Arc::new(array.map_err(|e| chunk.invalid("dictionary keys").caused_by(e))?))
    }

    /// The dictionary of a text or binary chunk. Consecutive calls for one chunk return the same `Arc`.
    pub(super) fn text_dictionary(&mut self, chunk: &Chunk<'_>) -> Result<ArrayRef> {
        self.dictionary(chunk, &|page, data_type| {
            let rows = 0..page.rows;
            TextPage::new(page, usize::MAX)?.array(rows, data_type)
        })
    }

    fn dictionary(
        &mut self,
        chunk: &Chunk<'_>,
        decode: &dyn Fn(Page, &DataType) -> Option<ArrayRef>,
    ) -> Result<ArrayRef> {
        if let Some((_, values)) = self.dictionary.as_ref().filter(|(group, _)| *group == chunk.group) {
            return Ok(Arc::clone(values));
        }
        let (file, part) = (chunk.file, Part::Dictionary { leaf: self.leaf, group: chunk.group });
        let values = match file.cache.array(file.number, part, self.caching) {
            Some(values) => values,
            None => {
                let values = decode(chunk.dictionary_page()?, &self.data_type);
                let values = values.ok_or_else(|| chunk.invalid("dictionary"))?;
                if self.caching == Caching::Fill {
                    file.cache.insert_array(file.number, part, Arc::clone(&values));
                }
                values
            }
        };
        self.dictionary = Some((chunk.group, Arc::clone(&values)));
        Ok(values)
    }
}

impl Rows {
    /// The timestamps of `rows`; `None` if some are not here, or if the column has another type.
    pub(crate) fn ticks(&self, rows: &Range<u64>) -> Option<&[i64]> {
        let start = usize::try_from(rows.start.checked_sub(self.range.start)?).ok()?;
        borrow_ticks(self.array.as_ref())?.get(start..start + len(rows))
    }

    /// The part of `rows` that is here, without a copy. `rows` must begin here.
    pub(super) fn slice(&self, rows: &Range<u64>) -> ArrayRef {
        let rows = rows.start..rows.end.min(self.range.end);
        if rows == self.range {
            return Arc::clone(&self.array);
        }
        self.array.slice(len(&(self.range.start..rows.start)), len(&rows))
    }
}

/// Overwrites the rows from `start` on in which `exceptions` has a value. `None` if one lies outside `values`.
fn fill_in<T: ArrowNativeType>(
    exceptions: &ArrayData,
    start: usize,
    values: &mut [T],
    validity: &mut BooleanBufferBuilder,
) -> Option<()> {
    let stored = exceptions.buffer::<T>(0);
    let set = |at: usize| -> Option<()> {
        *values.get_mut(start + at)? = *stored.get(at)?;
        validity.set_bit(start + at, true);
        Some(())
    };
    match exceptions.nulls() {
        Some(nulls) => nulls.valid_indices().try_for_each(set),
        None => (0..exceptions.len()).try_for_each(set),
    }
}

/// Decodes values that need no conversion.
fn direct<P: Physical>(page: &Page, values: &mut Vec<P>) -> Option<()> {
    match &page.selection {
        Some(selection) => numbers::decode_selected(page.encoding, &page.values, selection, values),
        None => numbers::decode(page.encoding, &page.values, page.count(), values),
    }
}

/// Decodes values of the physical type `P`, and has `extend` convert them.
fn via<P: Physical, T>(extend: impl Fn(&[P], &mut Vec<T>)) -> impl Fn(&Page, &mut Vec<T>) -> Option<()> {
    move |page, values| {
        let mut stored = Vec::new();
        direct(page, &mut stored)?;
        extend(&stored, values);
        Some(())
    }
}

fn mapped<P: Physical, T>(convert: impl Fn(P) -> T) -> impl Fn(&Page, &mut Vec<T>) -> Option<()> {
    via(move |stored: &[P], values: &mut Vec<T>| values.extend(stored.iter().map(|value| convert(*value))))
}
