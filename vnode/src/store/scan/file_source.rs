//! A data file as one input of a merge: decodes the selected columns of the selected tables and nothing else.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef};
use arrow_buffer::ScalarBuffer;
use model::{ColumnId, Result, TableUid, Version};
use proto::keys::RowKeys;
use query::source::{BlockSum, RowFilter, Summand, TimeRange};

use super::plan::SourceRange;
use super::row_filter::{FilteredRows, RowFilterEvaluator};
use super::row_ranges::{intersect, select};
use crate::store::file::{
    DataFile, Decoded, OpenFile, ReadOptions, RowRange, RowReader, are_cached, damaged, trim_to_time,
};
use crate::store::format::block_sums_reader::BlockSumsReader;
use crate::store::format::page_prune::pages_in;
use crate::store::rows::{ColumnMask, Presence, Projection, Rank, RowSet, Segment, Widths, ticks_of};

/// A file's block sums are decoded all at once. With fewer selected rows per block than this, reading the rows is
/// cheaper.
const ROWS_PER_BLOCK_MIN: u64 = 16;

/// Blocks that are answered from block sums instead of being read.
#[derive(Debug, Default)]
pub(crate) struct AggregatedBlocks {
    pub(crate) tables: Vec<TableUid>,
    /// Row count of each block.
    pub(crate) rows: Vec<u64>,
    pub(crate) times: Vec<TimeRange>,
    /// Indexed by summand, then by block.
    pub(crate) sums: Vec<Vec<BlockSum>>,
}

impl AggregatedBlocks {
    fn push(&mut self, table: TableUid, rows: u64, time: TimeRange, sums: &[BlockSum]) {
        self.tables.push(table);
        self.rows.push(rows);
        self.times.push(time);
        self.sums.iter_mut().zip(sums).for_each(|(of, sum)| of.push(*sum));
    }

    /// Keeps the blocks of the tables for which `keep` returns true.
    pub(crate) fn retain(&mut self, keep: impl Fn(TableUid) -> bool) {
        let kept: Vec<bool> = self.tables.iter().map(|table| keep(*table)).collect();
        if kept.iter().all(|kept| *kept) {
            return;
        }
        retain(&mut self.tables, &kept);
        retain(&mut self.rows, &kept);
        retain(&mut self.times, &kept);
        self.sums.iter_mut().for_each(|sums| retain(sums, &kept));
    }
}

fn retain<T>(values: &mut Vec<T>, kept: &[bool]) {
    let mut kept = kept.iter();
    values.retain(|_| kept.next().is_some_and(|kept| *kept));
}

/// Walks the selected tables of one file in uid order.
#[derive(Debug)]
pub(crate) struct FileSource {
    file: Arc<OpenFile>,
    version: Version,
    rank: Rank,
    range: SourceRange,
    leaves: Leaves,
    selected: VecDeque<RowRange>,
    /// The selected pages also contain rows outside the time range.
    needs_time_filter: bool,
    row_filter: Option<RowFilterEvaluator>,
    /// Rows that the row filter has yet to evaluate.
    unfiltered: VecDeque<RowRange>,
    /// Timestamps of the remaining selected rows, if the row filter decoded them.
    times: Option<ArrayRef>,
    reader: Option<RowReader>,
    current: Option<(Arc<RowSet>, usize)>,
    ready: VecDeque<Segment>,
    read_options: ReadOptions,
}

/// How much of a file is decoded at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DecodeLimit {
    /// Maximum rows.
    pub(crate) rows: usize,
    /// Approximate maximum bytes. At least one row is decoded.
    pub(crate) bytes: usize,
}

/// The leaf columns to decode, in file order.
#[derive(Debug, Default)]
struct Leaves {
    all: Vec<usize>,
    ticks: Option<usize>,
    /// The second column of a composite key.
    key: Option<usize>,
    presence: Option<usize>,
}

impl FileSource {
    /// Returns `None` if the file has no selected rows. `is_only_source` means that no other source overlaps the
    /// range, so keys need not be compared. Opens the file if needed, but decodes no rows.
    pub(crate) fn open(
        data: &DataFile,
        range: SourceRange,
        is_only_source: bool,
        chunk: DecodeLimit,
    ) -> Result<Option<Self>> {
        let file = data.open()?;
        let version = data.meta.last_version;
        let (mut selected, whole) = select(&file, &range);
        if selected.is_empty() {
            return Ok(None);
        }
        if !whole {
            selected = pages_in(&file.metadata, file.leaf(ColumnId::TIMESTAMP), range.time)
                .map(|pages| intersect(&selected, &pages))
                .unwrap_or(selected);
        }
        let need_ticks = !is_only_source || !whole || !range.deletions.none_after(version);
        let key = range.projection.key.column().filter(|_| !is_only_source);
        let key =
            key.map(|id| file.leaf(id).ok_or_else(|| damaged(&file.path, "composite key column is missing")));
        let mut leaves =
            Leaves::of(&file, &range.projection, need_ticks, !is_only_source && data.meta.partial);
        leaves.read_key(key.transpose()?);
        let row_bytes = leaves.all.iter().map(|leaf| file.row_bytes(*leaf)).fold(0, u64::saturating_add);
        let fitting = usize::try_from(chunk.bytes as u64 / row_bytes.max(1)).unwrap_or(usize::MAX);
        Ok(Some(Self {
            file,
            version,
            rank: Rank { generation: data.meta.generation, seq: 0 },
            range,
            leaves,
            selected: selected.into(),
            needs_time_filter: !whole,
            row_filter: None,
            unfiltered: VecDeque::new(),
            times: None,
            reader: None,
            current: None,
            ready: VecDeque::new(),
            read_options: ReadOptions { batch_rows: chunk.rows.min(fitting).max(1), use_cache: false },
        }))
    }

    /// Memory needed by [`Self::take_summed`]; `None` if block sums cannot be used or reading the rows is cheaper.
    pub(crate) fn summing_bytes(&self) -> Result<Option<usize>> {
        let (blocks, columns) = self.file.block_counts()?;
        let rows: u64 = self.selected.iter().map(|range| range.rows.end - range.rows.start).sum();
        let worth_it = rows / ROWS_PER_BLOCK_MIN >= blocks as u64 && blocks > 0;
        let possible = self.range.deletions.none_after(self.version) && self.reader.is_none();
        // One copy for the decoded sums and one for the result.
        Ok((worth_it && possible).then(|| BlockSumsReader::bytes(blocks, columns).saturating_mul(2)))
    }

    /// Whether [`Self::take_summed`] can run without I/O.
    pub(crate) fn has_cached_sums(&self) -> bool {
        self.file.cache.blocks(self.file.number).is_some()
    }

    /// Removes the blocks that block sums can answer from the selection, and returns their sums in the order of
    /// `summands`. Requires that this is the only source and that [`Self::summing_bytes`] returned a size. With
    /// `newest`, rows before a table's last usable block are skipped.
    pub(crate) fn take_summed(&mut self, summands: &[Summand], newest: bool) -> Result<AggregatedBlocks> {
        let file = Arc::clone(&self.file);
        let blocks = file.blocks()?;
        // A column that the file does not have is NULL throughout.
        let places: Vec<Option<Option<usize>>> = summands
            .iter()
            .map(|Summand { column: id, .. }| match blocks.columns.iter().position(|other| other == id) {
                Some(place) => Some(Some(place)),
                None if file.leaf(*id).is_none() => Some(None),
                None => None,
            })
            .collect();
        let Some(places) = places.into_iter().collect::<Option<Vec<_>>>() else {
            return Ok(AggregatedBlocks::default());
        };
        let mut taken =
            AggregatedBlocks { sums: vec![Vec::new(); places.len()], ..AggregatedBlocks::default() };
        let (mut sums, mut next, mut rest) = (Vec::with_capacity(places.len()), 0, VecDeque::new());
        let range = self.range.time;
        // Fills `sums` for a block; returns false if the block cannot be used.
        let sum_up = |block: usize, selected: &Range<u64>, sums: &mut Vec<BlockSum>| {
            let (rows, time) = (blocks.rows(block), blocks.time(block));
            if rows.start < selected.start || time.intersect(range) != time {
                return false;
            }
            sums.clear();
            sums.extend(places.iter().map(|place| place.map_or(BlockSum::EMPTY, |at| blocks.sum(block, at))));
            let serves = |(sum, summand): (&BlockSum, &Summand)| {
                sum.is_known() && (sum.count == rows.end - rows.start || !summand.in_every_row)
            };
            sums.iter().zip(summands).all(serves)
        };
        for RowRange { table, rows } in std::mem::take(&mut self.selected) {
            let mut start = rows.start;
            let mut end = next;
            while end < blocks.len() && blocks.rows(end).end <= rows.end {
                end += 1;
            }
            if newest && let Some(last) = (next..end).rev().find(|block| sum_up(*block, &rows, &mut sums)) {
                (start, next) = (blocks.rows(last).start, last);
            }
            for block in next..end {
                if !sum_up(block, &rows, &mut sums) {
                    continue;
                }
                let of_block = blocks.rows(block);
                if start < of_block.start {
                    rest.push_back(RowRange { table, rows: start..of_block.start });
                }
                start = of_block.end;
                taken.push(table, of_block.end - of_block.start, blocks.time(block), &sums);
            }
            next = end;
            if start < rows.end {
                rest.push_back(RowRange { table, rows: start..rows.end });
            }
        }
        self.selected = rest;
        Ok(taken)
    }

    /// Bytes of buffered decoded rows.
    pub(crate) fn held_bytes(&self) -> usize {
        let times = self.times.as_ref().map_or(0, |times| times.len() * size_of::<i64>());
        self.current.as_ref().map_or(0, |(rows, _)| rows.owned_bytes()) + times
    }

    /// Reads through the page cache if the selection is small enough to be admitted.
    pub(crate) fn enable_page_cache(&mut self) {
        let leaves = self.leaves.all.iter();
        let row_bytes = leaves.map(|leaf| self.file.row_bytes(*leaf)).fold(0, u64::saturating_add);
        self.read_options.use_cache = self.file.cache.admits(self.rows().saturating_mul(row_bytes));
    }

    /// Upper bound on the remaining rows.
    fn rows(&self) -> u64 {
        self.selected.iter().chain(&self.unfiltered).map(RowRange::len).fold(0, u64::saturating_add)
    }

    /// Number of rows to read, if it is at most `rows_max` and all of them are cached.
    pub(crate) fn cached_rows(&self, rows_max: u64) -> Option<u64> {
        let count = Some(self.rows()).filter(|rows| self.read_options.use_cache && *rows <= rows_max)?;
        let rows: Vec<_> =
            self.selected.iter().chain(&self.unfiltered).map(|range| range.rows.clone()).collect();
        let ticks = self.file.leaf(ColumnId::TIMESTAMP).filter(|_| self.needs_time_filter);
        let mut leaves = self.leaves.all.iter().copied().chain(ticks);
        leaves.all(|leaf| are_cached(&self.file, leaf, &rows)).then_some(count)
    }

    /// Skips rows that fail `filters`, if that saves decoding. Valid only for the sole source of a merge:
    /// otherwise, skipping a row could expose an older version of it.
    pub(crate) fn push_down_filters(&mut self, filters: &[RowFilter]) {
        // Cached pages are trimmed by binary search instead.
        let time = (self.needs_time_filter && !self.read_options.use_cache).then_some(self.range.time);
        self.row_filter =
            RowFilterEvaluator::new(&self.file, time, filters, &self.leaves.all, self.read_options.use_cache);
        if self.row_filter.is_some() {
            self.unfiltered = std::mem::take(&mut self.selected);
        }
    }

    /// Filters more rows once the selected ranges are consumed.
    fn refill_ranges(&mut self) -> Result<()> {
        if self.needs_time_filter
            && self.read_options.use_cache
            && let Some(leaf) = self.file.leaf(ColumnId::TIMESTAMP)
        {
            for rows in [&mut self.selected, &mut self.unfiltered] {
                *rows = trim_to_time(&self.file, leaf, std::mem::take(rows), self.range.time)?;
            }
            self.needs_time_filter = false;
        }
        while self.selected.is_empty() && !self.unfiltered.is_empty() {
            (self.reader, self.current, self.times) = (None, None, None);
            let Some(row_filter) = &mut self.row_filter else {
                self.selected = std::mem::take(&mut self.unfiltered);
                return Ok(());
            };
            FilteredRows { rows: self.selected, times: self.times } =
                row_filter.next(&self.file, &mut self.unfiltered)?;
            if !row_filter.is_effective() {
                self.row_filter = None;
            }
        }
        Ok(())
    }

    /// The next table that may have rows.
    pub(crate) fn peek(&mut self) -> Result<Option<TableUid>> {
        self.refill_ranges()?;
        Ok(self.selected.front().map(|range| range.table))
    }

    /// The next rows of `table`; `None` once there are no more.
    pub(crate) fn next_segment(&mut self, table: TableUid) -> Result<Option<Segment>> {
        loop {
            if let Some(segment) = self.ready.pop_front() {
                return Ok(Some(segment));
            }
            if self.peek()? != Some(table) {
                return Ok(None);
            }
            let (rows, offset) = match self.current.take() {
                Some((rows, offset)) if offset < rows.len => (rows, offset),
                _ => (Arc::new(self.next_set()?), 0),
            };
            let Some(range) = self.selected.front_mut() else { return Ok(None) };
            let left = usize::try_from(range.rows.end - range.rows.start).unwrap_or(usize::MAX);
            let end = rows.len.min(offset.saturating_add(left));
            range.rows.start += (end - offset) as u64;
            if range.rows.is_empty() {
                self.selected.pop_front();
            }
            self.current = Some((Arc::clone(&rows), end));
            let segment = Segment { rows, start: offset, end, rank: self.rank };
            if self.leaves.ticks.is_none() {
                return Ok(Some(segment));
            }
            let time = self.range.time;
            if let Some(segment) = segment.clip(time.first, time.last_inclusive) {
                let mut kept = Vec::new();
                self.range.deletions.cut(table, self.version, segment, &mut kept);
                self.ready.extend(kept);
            }
        }
    }

    fn next_set(&mut self) -> Result<RowSet> {
        if self.leaves.all.is_empty() {
            return Ok(self.counted_set());
        }
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => {
                let has_times = self.times.is_some();
                let is_left = |leaf: &usize| !has_times || Some(*leaf) != self.file.leaf(ColumnId::TIMESTAMP);
                let leaves: Vec<usize> = self.leaves.all.iter().copied().filter(is_left).collect();
                RowReader::new(&self.file, &leaves, self.selected.make_contiguous(), self.read_options)?
            }
        };
        let batch =
            reader.next().ok_or_else(|| damaged(&self.file.path, "fewer rows than the table index lists"))?;
        self.reader = Some(reader);
        let Decoded { mut columns, rows } = batch?;
        if let Some(times) = self.times.take() {
            let leaf = self.file.leaf(ColumnId::TIMESTAMP);
            let place = leaf.and_then(|leaf| self.leaves.all.binary_search(&leaf).ok());
            let place = place.filter(|place| *place <= columns.len() && rows <= times.len());
            let place = place.ok_or_else(|| damaged(&self.file.path, "more rows than timestamps"))?;
            columns.insert(place, times.slice(0, rows));
            self.times = Some(times.slice(rows, times.len() - rows));
        }
        self.row_set(&columns, rows)
    }

    /// A row set without columns, for scans that only count rows.
    fn counted_set(&self) -> RowSet {
        let rows: u64 =
            self.selected.iter().take(self.read_options.batch_rows).map(|w| w.rows.end - w.rows.start).sum();
        RowSet {
            len: usize::try_from(rows).unwrap_or(usize::MAX).min(self.read_options.batch_rows),
            ticks: ScalarBuffer::default(),
            keys: RowKeys::None,
            columns: vec![None; self.range.projection.columns.len()],
            presence: Presence::Complete,
            widths: Widths::default(),
        }
    }

    /// Builds a row set from the decoded leaves.
    fn row_set(&self, read: &[ArrayRef], len: usize) -> Result<RowSet> {
        let column = |leaf: usize| {
            let at = self.leaves.all.binary_search(&leaf).ok()?;
            read.get(at).cloned()
        };
        let mut columns = Vec::with_capacity(self.range.projection.columns.len());
        for projected in &self.range.projection.columns {
            let array = self.file.leaf(projected.id).and_then(column);
            if let Some(array) = array.as_ref().filter(|array| *array.data_type() != projected.data_type) {
                let what = format!(
                    "wrong column type: id={} type={} expected={}",
                    projected.id,
                    array.data_type(),
                    projected.data_type
                );
                return Err(damaged(&self.file.path, what));
            }
            columns.push(array);
        }
        let ticks = match self.leaves.ticks {
            None => ScalarBuffer::default(),
            Some(leaf) => column(leaf)
                .and_then(|array| ticks_of(&array))
                .ok_or_else(|| damaged(&self.file.path, "timestamp column is missing or invalid"))?,
        };
        let keys = match self.leaves.key {
            None => RowKeys::None,
            Some(leaf) => column(leaf)
                .and_then(|array| RowKeys::of(&array))
                .ok_or_else(|| damaged(&self.file.path, "composite key column has the wrong type"))?,
        };
        let presence = match self.leaves.presence.and_then(column) {
            None => Presence::Complete,
            Some(array) => self.presence(&array),
        };
        let widths = Widths::of(read.iter(), true);
        Ok(RowSet { len, ticks, keys, columns, presence, widths })
    }

    fn presence(&self, array: &dyn Array) -> Presence {
        let Some(sets) = array.as_binary_opt::<i32>() else { return Presence::Complete };
        let mut patterns: Vec<Option<ColumnMask>> = vec![None];
        let mut numbers: HashMap<&[u8], u16> = HashMap::new();
        let index = (0..sets.len())
            .map(|row| {
                if sets.is_null(row) {
                    return 0;
                }
                let bytes = sets.value(row);
                *numbers.entry(bytes).or_insert_with(|| {
                    patterns.push(Some(self.pattern(bytes)));
                    // A batch has fewer than `u16::MAX` rows.
                    u16::try_from(patterns.len() - 1).unwrap_or_default()
                })
            })
            .collect();
        Presence::Rows { index, patterns }
    }

    /// Converts a `_set` value to a mask over the projected columns.
    fn pattern(&self, bytes: &[u8]) -> ColumnMask {
        let columns = &self.range.projection.columns;
        columns
            .iter()
            .map(|projected| {
                let bit = self.file.column_ids.iter().position(|id| *id == projected.id);
                bit.is_some_and(|bit| bytes.get(bit / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1))
            })
            .collect()
    }
}

impl Leaves {
    fn of(file: &OpenFile, projection: &Projection, need_ticks: bool, need_presence: bool) -> Self {
        let ticks = need_ticks.then(|| file.leaf(ColumnId::TIMESTAMP)).flatten();
        let presence = if need_presence { file.presence_leaf } else { None };
        let columns = projection.columns.iter().filter_map(|projected| file.leaf(projected.id));
        let mut all: Vec<usize> = columns.chain(ticks).chain(presence).collect();
        all.sort_unstable();
        all.dedup();
        Self { all, ticks, key: None, presence }
    }

    fn read_key(&mut self, key: Option<usize>) {
        self.key = key;
        self.all.extend(key);
        self.all.sort_unstable();
        self.all.dedup();
    }
}
