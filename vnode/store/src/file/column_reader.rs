//! Reads any rows of one column of a data file, in blocks and through the page cache.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::{Array as _, ArrayRef, NullArray, new_empty_array};
use arrow_schema::DataType;
use model::Result;

use super::chunk::{Chunk, len};
use super::data_file::OpenFile;
use super::dictionary::{copy_runs, copy_together};
use super::leaf_decoder::{LeafDecoder, Rows};
use super::sparse_block::{Block, SparseBlock};
use crate::cache::{Caching, Part};

/// Narrow columns are decoded and cached in blocks of this many rows, counted from the start of their row group.
pub(crate) const BLOCK_ROWS: u64 = 8_192;
/// Wide columns have fewer rows per block, so that a block has at most about this size.
const BLOCK_BYTES: u64 = 1 << 20;
/// A read keeps slices of at most this many blocks before it copies them, because a slice pins its whole block.
const PINNED_BLOCKS_MAX: usize = 8;
/// A sparse block up to this size is cached without admission. Only one with wide texts is larger.
const SMALL_SPARSE_BYTES_MAX: usize = 16 << 10;

/// Decides whether a reader may fill the cache.
pub(crate) trait Admission: fmt::Debug + Send + Sync {
    fn caching(&self, file: &OpenFile, leaf: usize) -> Caching;
}

/// Reads a leaf as arrays of its logical type. Dictionary-encoded text and binary pages come as
/// `Dictionary(Int32, _)`, with one shared array of values for each row group.
#[derive(Debug)]
pub(crate) struct ColumnReader {
    file: Arc<OpenFile>,
    leaf: usize,
    caching: Caching,
    /// Replaces `caching` at the first cache miss.
    admission: Option<Arc<dyn Admission>>,
    decoder: LeafDecoder,
    /// The rows that served the last read.
    held: Option<Rows>,
    /// The last pages that were decoded to fill a block, if they extend beyond it.
    surplus: Option<Rows>,
    /// The last sparse block with its first row, [`without_dictionary`].
    sparse: Option<(u64, SparseBlock)>,
    has_filled: bool,
}

/// Some rows of a sparse block.
#[derive(Debug)]
pub(crate) struct SparseRows {
    pub(crate) block: SparseBlock,
    pub(crate) rows: Range<usize>,
}

/// How [`ColumnReader::gather`] gets the rows of its current block.
#[derive(Clone, Copy)]
enum Gathering {
    /// From the last array.
    Copy,
    Decode,
    /// The block is sparse, and all its rows were expanded at once.
    Done,
}

/// The rows that [`ColumnReader::gather`] has found so far.
#[derive(Default)]
struct Gathered {
    arrays: Vec<ArrayRef>,
    /// Each is an index into `arrays`, and rows of that array.
    runs: Vec<(usize, Range<usize>)>,
    /// Rows of the file that follow the runs and are not decoded yet.
    pending: Vec<Range<u64>>,
}

impl ColumnReader {
    /// Does no I/O.
    pub(crate) fn new(file: &Arc<OpenFile>, leaf: usize, caching: Caching) -> Result<Self> {
        let decoder = LeafDecoder::new(file, leaf, caching)?;
        let file = Arc::clone(file);
        Ok(Self {
            file,
            leaf,
            caching,
            admission: None,
            decoder,
            held: None,
            surplus: None,
            sparse: None,
            has_filled: false,
        })
    }

    /// A reader that asks `admission` at its first cache miss. Deciding takes a lookup for each block, which a warm scan
    /// then saves.
    pub(crate) fn with_admission(
        file: &Arc<OpenFile>,
        leaf: usize,
        admission: Arc<dyn Admission>,
    ) -> Result<Self> {
        let mut reader = Self::new(file, leaf, Caching::Read)?;
        reader.admission = Some(admission);
        Ok(reader)
    }

    pub(crate) const fn leaf(&self) -> usize {
        self.leaf
    }

    fn decide_caching(&mut self) {
        if let Some(admission) = self.admission.take() {
            self.caching = admission.caching(&self.file, self.leaf);
            self.decoder.set_caching(self.caching);
        }
    }

    /// The end of the block that holds `row`. Reads within a block return slices of it.
    pub(crate) fn block_end(&self, row: u64) -> u64 {
        // Past the end of the file, `read` reports the error.
        block_of(&self.file, self.leaf, row).map_or(u64::MAX, |block| block.end)
    }

    /// Reads any rows, in any order of calls. Blocks unless they are cached.
    pub(crate) fn read(&mut self, rows: Range<u64>) -> Result<ArrayRef> {
        self.read_ranges(std::slice::from_ref(&rows))
    }

    /// Reads the rows of all `ranges` into one array.
    pub(crate) fn read_ranges(&mut self, ranges: &[Range<u64>]) -> Result<ArrayRef> {
        let (mut copies, mut slices, mut pinned) = (Vec::new(), Vec::new(), 0);
        for mut rows in ranges.iter().cloned() {
            while !rows.is_empty() {
                let held = match self.held.take().filter(|held| held.range.contains(&rows.start)) {
                    Some(held) => held,
                    None => {
                        if pinned == PINNED_BLOCKS_MAX {
                            copies.push(copy_together(&std::mem::take(&mut slices))?);
                            pinned = 0;
                        }
                        pinned += 1;
                        self.load(&rows)?
                    }
                };
                slices.push(held.slice(&rows));
                rows.start = held.range.end;
                self.held = Some(held);
            }
        }
        copies.append(&mut slices);
        match copies.as_slice() {
            [] => Ok(new_empty_array(self.file.data_type(self.leaf).unwrap_or(&DataType::Null))),
            [array] => Ok(Arc::clone(array)),
            arrays => copy_together(arrays),
        }
    }

    /// `rows` in their compact form, if they lie in one sparse block. Otherwise it may decode their block for the next read.
    pub(crate) fn read_sparse(&mut self, rows: &Range<u64>) -> Result<Option<SparseRows>> {
        let range = block_of(&self.file, self.leaf, rows.start)?;
        if rows.is_empty() || rows.end > range.end {
            return Ok(None);
        }
        let is_known = self.sparse.as_ref().is_some_and(|(start, _)| *start == range.start);
        if !is_known && self.held.as_ref().is_some_and(|held| held.range.contains(&rows.start)) {
            return Ok(None);
        }
        match self.whole_block(&range, Some(rows))? {
            Some(Block::Sparse(block)) => {
                let values = self.with_dictionary(Arc::clone(block.values()), range.start)?;
                Ok(Some(SparseRows { block: block.with_values(values), rows: within(&range, rows) }))
            }
            Some(Block::Dense(array)) => {
                self.held = Some(Rows { array: self.with_dictionary(array, range.start)?, range });
                Ok(None)
            }
            None => Ok(None),
        }
    }

    /// Whether the reader is known to decode rows without caching them.
    pub(crate) fn is_uncached(&self) -> bool {
        self.admission.is_none() && self.caching != Caching::Fill
    }

    /// Returns at least the rows of `span` that are in the block of `row`. For columns of fixed width.
    pub(crate) fn read_block(&mut self, row: u64, span: &Range<u64>) -> Result<Rows> {
        let block = block_of(&self.file, self.leaf, row)?;
        let rows = span.start.max(block.start)..span.end.min(block.end);
        let held =
            self.held.take().filter(|held| held.range.start <= rows.start && rows.end <= held.range.end);
        let held = held.map_or_else(|| self.load(&rows), Ok)?;
        Ok(self.held.insert(held).clone())
    }

    /// As [`Self::read_ranges`], but faster for short, sorted and disjoint ranges of one row group. It holds all their
    /// cached blocks at once, and decodes only the wanted rows of the others.
    pub(crate) fn gather(&mut self, ranges: &[Range<u64>]) -> Result<ArrayRef> {
        let Some((first, last)) = ranges.first().zip(ranges.last()) else { return self.read_ranges(ranges) };
        if self.file.row_group(first.start)?.1.end < last.end {
            return self.read_ranges(ranges);
        }
        let (mut gathered, mut block, mut gathering) = (Gathered::default(), 0..0, Gathering::Decode);
        for (at, mut rows) in ranges.iter().cloned().enumerate() {
            while !rows.is_empty() {
                if !block.contains(&rows.start) {
                    (block, gathering) =
                        self.enter_block(rows.start, ranges.split_at(at).1, &mut gathered)?;
                }
                match gathering {
                    Gathering::Copy => gathered.runs.push((gathered.arrays.len() - 1, within(&block, &rows))),
                    Gathering::Decode => gathered.pending.push(rows.start..rows.end.min(block.end)),
                    Gathering::Done => {}
                }
                rows.start = block.end;
            }
        }
        self.decode_pending(&mut gathered)?;
        match copy_runs(&gathered.arrays, &gathered.runs)? {
            Some(array) => self.with_dictionary(array, first.start),
            None => self.read_ranges(ranges),
        }
    }

    /// Begins to gather from the block of `row`, which is the next row of the remaining `ranges`. Returns the block's rows.
    fn enter_block(
        &mut self,
        row: u64,
        ranges: &[Range<u64>],
        gathered: &mut Gathered,
    ) -> Result<(Range<u64>, Gathering)> {
        let mut block = block_of(&self.file, self.leaf, row)?;
        let found = match self.held.as_ref().filter(|held| held.range.contains(&row)) {
            Some(held) => {
                block = held.range.clone();
                Some(Block::Dense(Arc::clone(&held.array)))
            }
            None => self.whole_block(&block, None)?,
        };
        let Some(found) = found else { return Ok((block, Gathering::Decode)) };
        self.decode_pending(gathered)?;
        match found {
            Block::Dense(array) => {
                gathered.arrays.push(array);
                Ok((block, Gathering::Copy))
            }
            Block::Sparse(sparse) => {
                let parts =
                    ranges.iter().take_while(|rows| rows.start < block.end).filter(|rows| !rows.is_empty());
                let parts: Vec<_> =
                    parts.map(|rows| within(&block, &(rows.start.max(row)..rows.end))).collect();
                let array = sparse.expand(&parts)?;
                gathered.runs.push((gathered.arrays.len(), 0..array.len()));
                gathered.arrays.push(array);
                Ok((block, Gathering::Done))
            }
        }
    }

    fn decode_pending(&mut self, gathered: &mut Gathered) -> Result<()> {
        if !gathered.pending.is_empty() {
            let ranges = std::mem::take(&mut gathered.pending);
            let array = self.decoder.decode_ranges(&self.file, &ranges)?;
            let array = array.map_or_else(|| self.read_ranges(&ranges), Ok)?;
            gathered.runs.push((gathered.arrays.len(), 0..array.len()));
            gathered.arrays.push(array);
        }
        Ok(())
    }

    /// Returns rows that include the first of `rows`.
    fn load(&mut self, rows: &Range<u64>) -> Result<Rows> {
        let block = block_of(&self.file, self.leaf, rows.start)?;
        let wanted = rows.start..rows.end.min(block.end);
        let Rows { array, range } = match self.whole_block(&block, Some(&wanted))? {
            Some(Block::Dense(array)) => Rows { array, range: block },
            Some(Block::Sparse(sparse)) => {
                Rows { array: sparse.expand(&[within(&block, &wanted)])?, range: wanted }
            }
            None => self.decoder.decode(&self.file, wanted)?,
        };
        Ok(Rows { array: self.with_dictionary(array, range.start)?, range })
    }

    /// The block, if it is cached, may be added to the cache, or costs no more to decode than the rows `wanted`. Dictionary
    /// keys may come [`without_dictionary`].
    fn whole_block(&mut self, block: &Range<u64>, wanted: Option<&Range<u64>>) -> Result<Option<Block>> {
        if self.caching == Caching::Bypass {
            return Ok(None);
        }
        if let Some((_, sparse)) = self.sparse.as_ref().filter(|(start, _)| *start == block.start) {
            return Ok(Some(Block::Sparse(sparse.clone())));
        }
        let (number, part) = (self.file.number, Part::Block { leaf: self.leaf, first_row: block.start });
        if let Some(array) = self.file.cache.array(number, part, self.caching) {
            return Ok(Some(Block::Dense(array)));
        }
        let cached =
            self.file.cache.value(number, part).and_then(|value| value.downcast::<SparseBlock>().ok());
        let found = match cached {
            Some(sparse) => Some(Block::Sparse(SparseBlock::clone(&sparse))),
            None => self.decode_block(block, wanted, part)?,
        };
        if let Some(Block::Sparse(sparse)) = &found {
            self.sparse = Some((block.start, sparse.clone()));
        }
        Ok(found)
    }

    /// As [`Self::whole_block`], after a cache miss. A small sparse block is always cached.
    fn decode_block(
        &mut self,
        block: &Range<u64>,
        wanted: Option<&Range<u64>>,
        part: Part,
    ) -> Result<Option<Block>> {
        self.decide_caching();
        let fills = self.caching == Caching::Fill;
        let Some(wanted) = (if fills { Some(block) } else { wanted }) else { return Ok(None) };
        let array = match self.decoder.decode_block(&self.file, block, wanted)? {
            Some(Block::Sparse(sparse)) => {
                let values = without_dictionary(sparse.values());
                let sparse = sparse.with_values(values);
                let bytes = sparse.held_bytes();
                if fills || bytes <= SMALL_SPARSE_BYTES_MAX {
                    self.file.cache.insert_value(self.file.number, part, Arc::new(sparse.clone()), bytes);
                    // `uncached_bytes` has estimated the size of a dense block, so the cache's clock must be corrected.
                    let has_keys = sparse.values().as_dictionary_opt::<Int32Type>().is_some();
                    let row_bytes =
                        if has_keys { size_of::<i32>() as u64 } else { self.file.row_bytes(self.leaf) };
                    let estimate = (block.end - block.start).saturating_mul(row_bytes);
                    self.file.cache.record_excess(estimate.saturating_sub(bytes as u64));
                }
                return Ok(Some(Block::Sparse(sparse)));
            }
            Some(Block::Dense(array)) => array,
            None if fills => self.copy_block(block)?,
            None => return Ok(None),
        };
        if fills {
            self.file.cache.insert_array(self.file.number, part, without_dictionary(&array));
            self.has_filled = true;
        }
        Ok(Some(Block::Dense(array)))
    }

    /// Decodes a block into buffers that hold nothing else.
    fn copy_block(&mut self, block: &Range<u64>) -> Result<ArrayRef> {
        let (mut slices, mut rest) = (Vec::new(), block.clone());
        while !rest.is_empty() {
            let rows = match self.surplus.take().filter(|rows| rows.range.contains(&rest.start)) {
                Some(rows) => rows,
                None => self.decoder.decode(&self.file, rest.clone())?,
            };
            if rows.range == *block {
                return Ok(rows.array);
            }
            slices.push(rows.slice(&rest));
            rest.start = rows.range.end;
            self.surplus = Some(rows).filter(|rows| rows.range.end > block.end);
        }
        copy_together(&slices)
    }

    /// Reverses [`without_dictionary`] for keys from the row group of `row`.
    fn with_dictionary(&mut self, array: ArrayRef, row: u64) -> Result<ArrayRef> {
        let Some(keys) = array.as_dictionary_opt::<Int32Type>() else { return Ok(array) };
        if self.admission.is_some() {
            let part = Part::Dictionary { leaf: self.leaf, group: self.file.row_group(row)?.0 };
            if !self.file.cache.contains(self.file.number, part) {
                self.decide_caching();
            }
        }
        let chunk = Chunk::at(&self.file, self.leaf, row)?;
        let values = self.decoder.text_dictionary(&chunk)?;
        if values.len() != keys.values().len() {
            return Err(chunk.invalid("dictionary"));
        }
        Ok(Arc::new(keys.with_values(values)))
    }
}

impl Drop for ColumnReader {
    fn drop(&mut self) {
        if self.has_filled {
            self.file.cache.update_gauge();
        }
    }
}

/// The positions in `block` of those of `rows` that lie there.
fn within(block: &Range<u64>, rows: &Range<u64>) -> Range<usize> {
    let position = |row: u64| len(&(block.start..row.min(block.end)));
    position(rows.start)..position(rows.end)
}

/// The form in which a block is cached. A dictionary is an entry of its own, and blocks must not keep it alive after
/// its eviction. A placeholder of the same length takes no memory, and saves checking the keys on each hit.
fn without_dictionary(array: &ArrayRef) -> ArrayRef {
    match array.as_dictionary_opt::<Int32Type>() {
        Some(keys) => Arc::new(keys.with_values(Arc::new(NullArray::new(keys.values().len())))),
        None => Arc::clone(array),
    }
}

/// The rows of the block that holds `row`.
pub(super) fn block_of(file: &OpenFile, leaf: usize, row: u64) -> Result<Range<u64>> {
    let (_, group) = file.row_group(row)?;
    // With powers of two, the blocks of all columns end together.
    let rows = 1 << (BLOCK_BYTES / file.row_bytes(leaf).max(1)).clamp(1, BLOCK_ROWS).ilog2();
    let start = group.start + ((row - group.start) & !(rows - 1));
    Ok(start..group.end.min(start.saturating_add(rows)))
}

/// Estimates what reading the sorted `ranges` of a leaf with [`Caching::Fill`] would add to the cache. Zero means
/// that the read needs no I/O. The count stops once it exceeds what a query may add, because one wide value can give
/// a file as many blocks as rows.
pub(crate) fn uncached_bytes(file: &OpenFile, leaf: usize, ranges: &[Range<u64>]) -> u64 {
    let is_text = matches!(file.data_type(leaf), Some(DataType::Utf8 | DataType::Binary));
    let (mut bytes, mut next, mut group_end, mut row_bytes) = (0_u64, 0, 0, file.row_bytes(leaf));
    for rows in ranges {
        next = rows.start.max(next);
        while next < rows.end {
            let Ok(block) = block_of(file, leaf, next) else { return u64::MAX };
            if is_text && next >= group_end {
                let Ok(chunk) = Chunk::at(file, leaf, next) else { return u64::MAX };
                let dictionary = chunk.dictionary_bytes();
                let part = Part::Dictionary { leaf, group: chunk.group };
                if chunk.has_only_keys() && !file.cache.contains(file.number, part) {
                    bytes = bytes.saturating_add(dictionary.end.saturating_sub(dictionary.start));
                }
                row_bytes =
                    if chunk.has_only_keys() { size_of::<i32>() as u64 } else { file.row_bytes(leaf) };
                group_end = chunk.rows.end;
            }
            if !file.cache.contains(file.number, Part::Block { leaf, first_row: block.start }) {
                bytes = bytes.saturating_add((block.end - block.start).saturating_mul(row_bytes));
            }
            if bytes > file.cache.fill_bytes_max() {
                return bytes;
            }
            next = block.end;
        }
    }
    bytes
}
