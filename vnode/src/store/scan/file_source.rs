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

use super::error::damaged;
use super::file::{DataFile, OpenFile};
use super::mem_source::SourceRange;
use super::page_prune::pages_in;
use super::projection::Projection;
use super::reader::{Decoded, Reading, RowReader, are_kept, cut_time};
use super::rows::{Pattern, Presence, Rank, RowSet, Segment, Widths, ticks_of};
use super::sieve::{Sieve, Sifted};
use super::stored_blocks::StoredBlocks;
use super::wanted::{Wanted, intersect, select};

/// Block sums of a file are decoded all together. Where fewer rows than so many a block are wanted, reading them costs less.
const ROWS_PER_BLOCK_MIN: u64 = 16;

/// Blocks that are not read, each of one table.
#[derive(Debug, Default)]
pub(super) struct TakenBlocks {
    pub(super) tables: Vec<TableUid>,
    /// Rows of each.
    pub(super) rows: Vec<u64>,
    pub(super) times: Vec<TimeRange>,
    /// By summand, of each block.
    pub(super) sums: Vec<Vec<BlockSum>>,
}

impl TakenBlocks {
    fn push(&mut self, table: TableUid, rows: u64, time: TimeRange, sums: &[BlockSum]) {
        self.tables.push(table);
        self.rows.push(rows);
        self.times.push(time);
        self.sums.iter_mut().zip(sums).for_each(|(of, sum)| of.push(*sum));
    }

    /// Without those of tables that `keep` says no to.
    pub(super) fn retain(&mut self, keep: impl Fn(TableUid) -> bool) {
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
pub(super) struct FileSource {
    file: Arc<OpenFile>,
    version: Version,
    rank: Rank,
    range: SourceRange,
    leaves: Leaves,
    wanted: VecDeque<Wanted>,
    /// Some of the rows in the time range are not: pages have others beside them.
    cuts_time: bool,
    sieve: Option<Sieve>,
    /// Rows of which the sieve is to say whether they are wanted.
    unsifted: VecDeque<Wanted>,
    /// Times of the wanted rows that are still to be read, where the sieve has read them.
    times: Option<ArrayRef>,
    reader: Option<RowReader>,
    current: Option<(Arc<RowSet>, usize)>,
    ready: VecDeque<Segment>,
    reading: Reading,
}

/// How much of a file is decoded at once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chunk {
    /// Rows at most.
    pub(super) rows: usize,
    /// Bytes about at most, but one row at least.
    pub(super) bytes: usize,
}

/// Leaf columns that are decoded, ascending: the order in which they come.
#[derive(Debug, Default)]
struct Leaves {
    all: Vec<usize>,
    ticks: Option<usize>,
    /// Of a composite key.
    key: Option<usize>,
    presence: Option<usize>,
}

impl FileSource {
    /// `alone` says that no other source holds rows of this range, so that rows need not be compared. `None` if the
    /// file has nothing that is wanted. Reads footer and index the first time, no rows.
    pub(super) fn open(
        data: &DataFile,
        range: SourceRange,
        alone: bool,
        chunk: Chunk,
    ) -> Result<Option<Self>> {
        let file = data.open()?;
        let version = data.meta.last_version;
        let (mut wanted, whole) = select(&file, &range);
        if wanted.is_empty() {
            return Ok(None);
        }
        if !whole {
            wanted = pages_in(&file.metadata, file.leaf(ColumnId::TIMESTAMP), range.time)
                .map(|pages| intersect(&wanted, &pages))
                .unwrap_or(wanted);
        }
        let need_ticks = !alone || !whole || !range.deletions.none_after(version);
        let key = range.projection.key.column().filter(|_| !alone);
        let key = key.map(|id| file.leaf(id).ok_or_else(|| damaged(&file.path, "no column of the key")));
        let mut leaves = Leaves::of(&file, &range.projection, need_ticks, !alone && data.meta.partial);
        leaves.read_key(key.transpose()?);
        let row_bytes = leaves.all.iter().map(|leaf| file.row_bytes(*leaf)).fold(0, u64::saturating_add);
        let fitting = usize::try_from(chunk.bytes as u64 / row_bytes.max(1)).unwrap_or(usize::MAX);
        Ok(Some(Self {
            file,
            version,
            rank: Rank { generation: data.meta.generation, seq: 0 },
            range,
            leaves,
            wanted: wanted.into(),
            cuts_time: !whole,
            sieve: None,
            unsifted: VecDeque::new(),
            times: None,
            reader: None,
            current: None,
            ready: VecDeque::new(),
            reading: Reading { batch_rows: chunk.rows.min(fitting).max(1), is_kept: false },
        }))
    }

    /// Bytes that summing up may take (see [`Self::take_summed`]); `None` where reading the rows costs less, or there is no
    /// way around it.
    pub(super) fn summing_bytes(&self) -> Result<Option<usize>> {
        let (blocks, columns) = self.file.block_counts()?;
        let rows: u64 = self.wanted.iter().map(|wanted| wanted.rows.end - wanted.rows.start).sum();
        let worth_it = rows / ROWS_PER_BLOCK_MIN >= blocks as u64 && blocks > 0;
        let possible = self.range.deletions.none_after(self.version) && self.reader.is_none();
        // Once as they are decoded, and once those that are taken.
        Ok((worth_it && possible).then(|| StoredBlocks::bytes(blocks, columns).saturating_mul(2)))
    }

    /// Whether [`Self::take_summed`] needs no disk.
    pub(super) fn has_sums_at_hand(&self) -> bool {
        self.file.cache.blocks(self.file.number).is_some()
    }

    /// Takes the rows of blocks out of which nothing is wanted but what `summands` come to, and gives these blocks with
    /// their tables, each with the sums of `summands` in their order. For a source that is alone, and has said what it takes.
    /// Where each table's `newest` values are all that is asked for, what lies before a block that has them is left out.
    pub(super) fn take_summed(&mut self, summands: &[Summand], newest: bool) -> Result<TakenBlocks> {
        let file = Arc::clone(&self.file);
        let blocks = file.blocks()?;
        // A column that the file does not have is NULL throughout.
        let places: Vec<Option<Option<usize>>> = summands
            .iter()
            .map(|Summand { column: id, .. }| match blocks.columns.iter().position(|held| held == id) {
                Some(place) => Some(Some(place)),
                None if file.leaf(*id).is_none() => Some(None),
                None => None,
            })
            .collect();
        let Some(places) = places.into_iter().collect::<Option<Vec<_>>>() else {
            return Ok(TakenBlocks::default());
        };
        let mut taken = TakenBlocks { sums: vec![Vec::new(); places.len()], ..TakenBlocks::default() };
        let (mut sums, mut next, mut rest) = (Vec::with_capacity(places.len()), 0, VecDeque::new());
        let range = self.range.time;
        // Puts what a block comes to into `sums`; false if it is of no use.
        let sum_up = |block: usize, wanted: &Range<u64>, sums: &mut Vec<BlockSum>| {
            let (rows, time) = (blocks.rows(block), blocks.time(block));
            if rows.start < wanted.start || time.intersect(range) != time {
                return false;
            }
            sums.clear();
            sums.extend(places.iter().map(|place| place.map_or(BlockSum::EMPTY, |at| blocks.sum(block, at))));
            let serves = |(sum, summand): (&BlockSum, &Summand)| {
                sum.is_known() && (sum.count == rows.end - rows.start || !summand.in_every_row)
            };
            sums.iter().zip(summands).all(serves)
        };
        for Wanted { table, rows } in std::mem::take(&mut self.wanted) {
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
                    rest.push_back(Wanted { table, rows: start..of_block.start });
                }
                start = of_block.end;
                taken.push(table, of_block.end - of_block.start, blocks.time(block), &sums);
            }
            next = end;
            if start < rows.end {
                rest.push_back(Wanted { table, rows: start..rows.end });
            }
        }
        self.wanted = rest;
        Ok(taken)
    }

    /// Bytes of rows that are decoded and not yet given.
    pub(super) fn held_bytes(&self) -> usize {
        let times = self.times.as_ref().map_or(0, |times| times.len() * size_of::<i64>());
        self.current.as_ref().map_or(0, |(rows, _)| rows.owned_bytes()) + times
    }

    /// From here on pages that are read stay in the cache, unless they are too many.
    pub(super) fn keep(&mut self) {
        let leaves = self.leaves.all.iter();
        let row_bytes = leaves.map(|leaf| self.file.row_bytes(*leaf)).fold(0, u64::saturating_add);
        self.reading.is_kept = self.file.cache.has_room(self.rows().saturating_mul(row_bytes));
    }

    /// Rows that it may give at most.
    fn rows(&self) -> u64 {
        self.wanted.iter().chain(&self.unsifted).map(Wanted::len).fold(0, u64::saturating_add)
    }

    /// How many rows it has to look at, if these are no more than `rows_max` and all kept.
    pub(super) fn rows_at_hand(&self, rows_max: u64) -> Option<u64> {
        let count = Some(self.rows()).filter(|rows| self.reading.is_kept && *rows <= rows_max)?;
        let rows: Vec<_> =
            self.wanted.iter().chain(&self.unsifted).map(|wanted| wanted.rows.clone()).collect();
        let ticks = self.file.leaf(ColumnId::TIMESTAMP).filter(|_| self.cuts_time);
        let mut leaves = self.leaves.all.iter().copied().chain(ticks);
        leaves.all(|leaf| are_kept(&self.file, leaf, &rows)).then_some(count)
    }

    /// From here on rows are only given if `filters` may say yes to them, where finding that out first saves reading the
    /// others. For a source that is alone: what is written over must not show through.
    pub(super) fn sift(&mut self, filters: &[RowFilter]) {
        // In pages that are kept the time is looked up.
        let time = (self.cuts_time && !self.reading.is_kept).then_some(self.range.time);
        self.sieve = Sieve::new(&self.file, time, filters, &self.leaves.all, self.reading.is_kept);
        if self.sieve.is_some() {
            self.unsifted = std::mem::take(&mut self.wanted);
        }
    }

    /// Looks at further rows once those that are wanted have been read.
    fn sift_more(&mut self) -> Result<()> {
        if self.cuts_time
            && self.reading.is_kept
            && let Some(leaf) = self.file.leaf(ColumnId::TIMESTAMP)
        {
            for rows in [&mut self.wanted, &mut self.unsifted] {
                *rows = cut_time(&self.file, leaf, std::mem::take(rows), self.range.time)?;
            }
            self.cuts_time = false;
        }
        while self.wanted.is_empty() && !self.unsifted.is_empty() {
            (self.reader, self.current, self.times) = (None, None, None);
            let Some(sieve) = &mut self.sieve else {
                self.wanted = std::mem::take(&mut self.unsifted);
                return Ok(());
            };
            Sifted { rows: self.wanted, times: self.times } = sieve.next(&self.file, &mut self.unsifted)?;
            if !sieve.is_worth_it() {
                self.sieve = None;
            }
        }
        Ok(())
    }

    /// The next table that may have rows.
    pub(super) fn peek(&mut self) -> Result<Option<TableUid>> {
        self.sift_more()?;
        Ok(self.wanted.front().map(|wanted| wanted.table))
    }

    /// The next rows of `table`; `None` once there are no more.
    pub(super) fn next_segment(&mut self, table: TableUid) -> Result<Option<Segment>> {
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
            let Some(wanted) = self.wanted.front_mut() else { return Ok(None) };
            let left = usize::try_from(wanted.rows.end - wanted.rows.start).unwrap_or(usize::MAX);
            let end = rows.len.min(offset.saturating_add(left));
            wanted.rows.start += (end - offset) as u64;
            if wanted.rows.is_empty() {
                self.wanted.pop_front();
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
                RowReader::new(&self.file, &leaves, self.wanted.make_contiguous(), self.reading)?
            }
        };
        let batch =
            reader.next().ok_or_else(|| damaged(&self.file.path, "fewer rows than its index says"))?;
        self.reader = Some(reader);
        let Decoded { mut columns, rows } = batch?;
        if let Some(times) = self.times.take() {
            let leaf = self.file.leaf(ColumnId::TIMESTAMP);
            let place = leaf.and_then(|leaf| self.leaves.all.binary_search(&leaf).ok());
            let place = place.filter(|place| *place <= columns.len() && rows <= times.len());
            let place = place.ok_or_else(|| damaged(&self.file.path, "more rows than times"))?;
            columns.insert(place, times.slice(0, rows));
            self.times = Some(times.slice(rows, times.len() - rows));
        }
        self.row_set(&columns, rows)
    }

    /// Rows of which nothing but their number is asked.
    fn counted_set(&self) -> RowSet {
        let rows: u64 =
            self.wanted.iter().take(self.reading.batch_rows).map(|w| w.rows.end - w.rows.start).sum();
        RowSet {
            len: usize::try_from(rows).unwrap_or(usize::MAX).min(self.reading.batch_rows),
            ticks: ScalarBuffer::default(),
            keys: RowKeys::None,
            columns: vec![None; self.range.projection.columns.len()],
            presence: Presence::Complete,
            widths: Widths::default(),
        }
    }

    /// Rows of which `read` has all leaf columns.
    fn row_set(&self, read: &[ArrayRef], len: usize) -> Result<RowSet> {
        let column = |leaf: usize| {
            let at = self.leaves.all.binary_search(&leaf).ok()?;
            read.get(at).cloned()
        };
        let mut columns = Vec::with_capacity(self.range.projection.columns.len());
        for wanted in &self.range.projection.columns {
            let array = self.file.leaf(wanted.id).and_then(column);
            if let Some(array) = array.as_ref().filter(|array| *array.data_type() != wanted.data_type) {
                let what = format!(
                    "column id={} type={} expected={}",
                    wanted.id,
                    array.data_type(),
                    wanted.data_type
                );
                return Err(damaged(&self.file.path, what));
            }
            columns.push(array);
        }
        let ticks = match self.leaves.ticks {
            None => ScalarBuffer::default(),
            Some(leaf) => column(leaf)
                .and_then(|array| ticks_of(&array))
                .ok_or_else(|| damaged(&self.file.path, "no timestamps"))?,
        };
        let keys = match self.leaves.key {
            None => RowKeys::None,
            Some(leaf) => column(leaf)
                .and_then(|array| RowKeys::of(&array))
                .ok_or_else(|| damaged(&self.file.path, "a key of another type"))?,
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
        let mut patterns: Vec<Option<Pattern>> = vec![None];
        let mut numbers: HashMap<&[u8], u16> = HashMap::new();
        let index = (0..sets.len())
            .map(|row| {
                if sets.is_null(row) {
                    return 0;
                }
                let bytes = sets.value(row);
                *numbers.entry(bytes).or_insert_with(|| {
                    patterns.push(Some(self.pattern(bytes)));
                    // A batch has fewer rows than this can count.
                    u16::try_from(patterns.len() - 1).unwrap_or_default()
                })
            })
            .collect();
        Presence::Rows { index, patterns }
    }

    /// What the bits of `_set` mean for the columns that are read.
    fn pattern(&self, bytes: &[u8]) -> Pattern {
        let columns = &self.range.projection.columns;
        columns
            .iter()
            .map(|wanted| {
                let bit = self.file.column_ids.iter().position(|id| *id == wanted.id);
                bit.is_some_and(|bit| bytes.get(bit / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1))
            })
            .collect()
    }
}

impl Leaves {
    fn of(file: &OpenFile, projection: &Projection, need_ticks: bool, need_presence: bool) -> Self {
        let ticks = need_ticks.then(|| file.leaf(ColumnId::TIMESTAMP)).flatten();
        let presence = if need_presence { file.presence_leaf } else { None };
        let columns = projection.columns.iter().filter_map(|wanted| file.leaf(wanted.id));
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
