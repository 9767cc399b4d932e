//! Decides whether a memtable is read in chunks, and provides a chunk's pages through the page cache.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{Array as _, ArrayRef};
use arrow_buffer::ScalarBuffer;
use arrow_schema::DataType;
use model::invariant::Invariant as _;
use model::{ColumnId, Result, TableUid};
use query::memory::QueryMemory;
use query::source::BlockSum;

use super::gather::BlockColumns;
use super::layout::{Layout, PAGE_ROWS, Page, Piece, Span};
use crate::cache::{CachedValue, Caching, Part};
use crate::file::materialize;
use crate::format::block_sums::sum;
use crate::memtable::{Chunk, Memtable, OwnerSummary};
use crate::rows::{KeyKind, Rank, ReadColumn, Selection, ticks_of};
use crate::scan::dictionary::{value_type, values_of};
use crate::scan::plan::SourceRange;

/// Pages of wider rows would be too large. The memtable's blocks are then read in place.
const ROW_BYTES_MAX: usize = 512;
/// The longest number as text, which a column has if it was converted.
const CONVERTED_BYTES: usize = 28;
/// For less than 1/n of the tables, the memtable's index is faster than regrouping all.
const TABLES_DIVISOR: usize = 32;

/// The rows that a scan needs of one chunk.
#[derive(Debug)]
pub(in crate::scan) struct ChunkRows {
    memtable: Arc<Memtable>,
    chunk: Chunk,
    pub(super) range: SourceRange,
    /// An upper bound on the size of a projected row.
    pub(super) row_bytes: usize,
    /// Tables to leave out, ascending.
    excluded: Arc<[TableUid]>,
}

/// The chunks with a memtable's rows in `range`; `None` if it should be read by blocks.
pub(in crate::scan) fn chunks_of(
    (memtable, seq_end): &(Arc<Memtable>, u64),
    range: &SourceRange,
) -> Option<Vec<ChunkRows>> {
    let summary = memtable.summary(range.owner)?;
    let is_selective = matches!(&range.selection, Selection::Listed(tables, _) if tables.len() * TABLES_DIVISOR < summary.tables);
    if !has_room_for_layouts(memtable, &summary) {
        return None;
    }
    // A chunk knows neither the second part of a key nor the version of a row.
    if is_selective
        || range.projection.key != KeyKind::None
        || !range.deletions.none_after(summary.first_version)
    {
        return None;
    }
    let width = |ReadColumn { id, data_type }: &ReadColumn| match data_type {
        DataType::Utf8 | DataType::Binary => memtable.longest_value(range.owner, *id).max(CONVERTED_BYTES),
        fixed => fixed.primitive_width().unwrap_or(1),
    };
    let row_bytes: usize = range.projection.columns.iter().map(width).sum();
    let rows = |chunk| ChunkRows {
        memtable: Arc::clone(memtable),
        chunk,
        range: range.clone(),
        row_bytes,
        excluded: Arc::default(),
    };
    (row_bytes <= ROW_BYTES_MAX)
        .then(|| memtable.chunks(range.owner, *seq_end, range.time).into_iter().map(rows).collect())
}

/// No query reserves memory for layouts, so the cache must have room for them.
pub(in crate::scan) fn has_room_for_layouts(memtable: &Memtable, summary: &OwnerSummary) -> bool {
    (summary.slices * size_of::<Piece>()) as u64 <= memtable.cache_bytes_max()
}

impl ChunkRows {
    /// Whether what is regrouped serves later scans too.
    pub(in crate::scan) fn is_sealed(&self) -> bool {
        self.chunk.is_sealed
    }

    /// An upper bound on the size of a projected page.
    pub(in crate::scan) fn page_bytes(&self) -> usize {
        self.row_bytes * PAGE_ROWS.get()
    }

    /// Leaves out the ascending `tables`.
    pub(in crate::scan) fn without(self, tables: &Arc<[TableUid]>) -> Self {
        Self { excluded: Arc::clone(tables), ..self }
    }

    pub(super) fn rank(&self) -> Rank {
        Rank { generation: self.memtable.generation, seq: self.chunk.seqs().0 }
    }

    fn needs(&self, Span { table, time, .. }: &Span) -> bool {
        let is_selected = match &self.range.selection {
            Selection::All(_) => true,
            Selection::Listed(tables, _) => tables.binary_search(table).is_ok(),
        };
        is_selected
            && !time.intersect(self.range.time).is_empty()
            && !self.range.deletions.is_dropped(*table)
            && self.excluded.binary_search(table).is_err()
    }

    fn cached<T: Send + Sync + 'static>(&self, part: Part) -> Option<Arc<T>> {
        let (cache, number) = self.is_sealed().then(|| self.memtable.cache())?;
        cache.value(number, part)?.downcast().ok()
    }

    /// Records that a scan copies a page of a column, and returns whether an earlier one did.
    fn record_read(&self, column: ColumnId, page: usize, memory: &QueryMemory) -> bool {
        let part = Part::ChunkRead { seqs: self.chunk.seqs(), column, page };
        let is_repeated = self.cached::<()>(part).is_some();
        if !is_repeated {
            self.keep(part, Arc::new(()), 0, memory);
        }
        is_repeated
    }

    /// Caches a value if the query's allowance has room.
    fn keep(&self, part: Part, value: CachedValue, bytes: usize, memory: &QueryMemory) {
        let (cache, number) = self.memtable.cache();
        if self.is_sealed() && memory.admit_to_cache(bytes as u64, cache.fill_bytes_max()) {
            cache.insert_value(number, part, value, bytes);
        }
    }
}

/// Identifies a [`Span`] of the layout.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpanIndex {
    pub(super) page: usize,
    pub(super) span: usize,
}

/// Reads the pages of a chunk.
#[derive(Debug)]
pub(super) struct ChunkReader {
    pub(super) rows: ChunkRows,
    pub(super) layout: Arc<Layout>,
    memory: QueryMemory,
    /// The projection, followed by the timestamp if that is not in it.
    columns: Vec<Column>,
    ticks_at: usize,
}

#[derive(Debug)]
struct Column {
    read: ReadColumn,
    /// Set by the first page that is not cached.
    blocks: Option<BlockColumns>,
    /// The page that was read last, and its values.
    current: Option<(usize, ArrayRef)>,
}

/// The sums of one column for each span of a page.
#[derive(Debug)]
pub(super) struct PageSums {
    data_type: DataType,
    pub(super) spans: Vec<BlockSum>,
}

impl ChunkReader {
    /// Regroups the chunk, unless its layout is cached.
    pub(super) fn open(rows: ChunkRows, memory: &QueryMemory) -> Result<Self> {
        let part = Part::ChunkLayout { seqs: rows.chunk.seqs() };
        let layout = match rows.cached::<Layout>(part) {
            Some(layout) => layout,
            None => {
                let layout =
                    Arc::new(Layout::of(&rows.chunk, &rows.memtable.table_numbers(rows.range.owner))?);
                rows.keep(part, Arc::clone(&layout) as _, layout.bytes(), memory);
                layout
            }
        };
        let ticks = rows.chunk.blocks().next().and_then(|block| block.column(ColumnId::TIMESTAMP));
        let mut projection = rows.range.projection.as_ref().clone();
        let ticks_at = projection
            .add(ColumnId::TIMESTAMP, ticks.invariant("a chunk has timestamps")?.data_type().clone());
        let columns = projection.columns.into_iter().map(|read| Column { read, blocks: None, current: None });
        Ok(Self { rows, layout, memory: memory.clone(), columns: columns.collect(), ticks_at })
    }

    /// The spans that the scan needs, by table and time.
    pub(super) fn needed_spans(&self) -> Vec<SpanIndex> {
        let mut needed = Vec::new();
        for (page, Page { spans, .. }) in self.layout.pages.iter().enumerate() {
            let spans = spans.iter().enumerate().filter(|(_, span)| self.rows.needs(span));
            needed.extend(spans.map(|(span, _)| SpanIndex { page, span }));
        }
        needed
    }

    pub(super) fn span(&self, index: SpanIndex) -> Result<&Span> {
        self.layout
            .pages
            .get(index.page)
            .and_then(|page| page.spans.get(index.span))
            .invariant("a span is in the layout")
    }

    /// The table of a span, and those of its rows that are in the time range.
    pub(super) fn visible(&mut self, index: SpanIndex) -> Result<(TableUid, Range<usize>)> {
        let (Span { table, rows, time }, wanted) = (self.span(index)?.clone(), self.rows.range.time);
        if time.intersect(wanted) == time {
            return Ok((table, rows));
        }
        let ticks = self.ticks(index.page)?;
        let ticks = ticks.get(rows.clone()).invariant("a span lies within its page")?;
        let start = ticks.partition_point(|tick| *tick < wanted.first);
        let end = ticks.partition_point(|tick| *tick <= wanted.last_inclusive).max(start);
        Ok((table, rows.start + start..rows.start + end))
    }

    pub(super) fn ticks(&mut self, page: usize) -> Result<ScalarBuffer<i64>> {
        ticks_of(&self.column(page, self.ticks_at)?).invariant("a chunk has timestamps")
    }

    /// One page of the column at an index of the projection. Text may be a dictionary.
    pub(super) fn column(&mut self, page: usize, at: usize) -> Result<ArrayRef> {
        self.read(page, at, Caching::Fill)
    }

    fn read(&mut self, page: usize, at: usize, caching: Caching) -> Result<ArrayRef> {
        let Column { read, blocks, current } =
            self.columns.get_mut(at).invariant("a scan reads only its projection")?;
        if let Some((_, array)) = current.as_ref().filter(|(current, _)| *current == page) {
            return Ok(Arc::clone(array));
        }
        let part = Part::ChunkColumn { seqs: self.rows.chunk.seqs(), column: read.id, page };
        // A cached page has the column's type of that time.
        let cached = self.rows.cached::<ArrayRef>(part);
        let array = match cached.filter(|array| *value_type(array.data_type()) == read.data_type) {
            Some(array) => ArrayRef::clone(&array),
            None => {
                let blocks = match blocks {
                    Some(blocks) => blocks,
                    None => {
                        let convert = self.rows.range.projection.conversion();
                        blocks.insert(BlockColumns::of(&self.rows.chunk, read.id, &read.data_type, convert)?)
                    }
                };
                let laid_out = self.layout.pages.get(page).invariant("a page is in the layout")?;
                let array = blocks.gather(self.layout.pieces(laid_out)?, laid_out.rows)?;
                let bytes = array.get_array_memory_size();
                // Touching new memory costs more than copying a page again, unless that means encoding it.
                let is_kept = caching == Caching::Fill
                    && (values_of(&array).is_some()
                        || self.rows.memtable.cache().0.admits_first_read(bytes as u64)
                        || self.rows.record_read(read.id, page, &self.memory));
                if is_kept {
                    self.rows.keep(part, Arc::new(Arc::clone(&array)), bytes, &self.memory);
                }
                array
            }
        };
        *current = Some((page, Arc::clone(&array)));
        Ok(array)
    }

    /// As [`Self::column`], without a dictionary.
    pub(super) fn plain_column(&mut self, page: usize, at: usize) -> Result<ArrayRef> {
        materialize(&self.column(page, at)?)
    }

    /// The sums of one page of the numeric column at an index of the projection.
    pub(super) fn sums(&mut self, page: usize, at: usize) -> Result<Arc<PageSums>> {
        let ReadColumn { id, data_type } =
            &self.columns.get(at).invariant("a scan reads only its projection")?.read;
        let part = Part::ChunkSums { seqs: self.rows.chunk.seqs(), column: *id, page };
        if let Some(sums) = self.rows.cached::<PageSums>(part).filter(|sums| sums.data_type == *data_type) {
            return Ok(sums);
        }
        let array = self.read(page, at, Caching::Read)?;
        let spans = self.layout.pages.get(page).invariant("a page is in the layout")?.spans.iter();
        let spans = spans.map(|span| sum(&array.slice(span.rows.start, span.rows.len()))).collect();
        let sums = Arc::new(PageSums { data_type: array.data_type().clone(), spans });
        self.rows.keep(part, Arc::clone(&sums) as _, size_of_val(sums.spans.as_slice()), &self.memory);
        Ok(sums)
    }
}
