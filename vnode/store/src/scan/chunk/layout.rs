//! The order of a chunk's rows by table and time, and its division into pages.

use std::cmp::Reverse;
use std::ops::Range;

use model::invariant::Invariant as _;
use model::{Result, TableUid};
use query::source::TimeRange;

use crate::memtable::{Chunk, MemBlock, TableNumbers};
use crate::scan::plan::BATCH_ROWS;
use crate::threshold::Threshold;

/// The most rows of a page. Lower in tests, so that small data sets have several.
pub(super) const PAGE_ROWS: Threshold<usize> = Threshold { normal: BATCH_ROWS, in_tests: BATCH_ROWS / 64 };

/// Consecutive rows of one block and table.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Piece {
    /// An index into the chunk's blocks.
    block: u32,
    start: u32,
    len: u32,
}

impl Piece {
    fn new(block: usize, rows: Range<usize>) -> Self {
        Self { block: narrow(block), start: narrow(rows.start), len: narrow(rows.len()) }
    }

    pub(super) const fn block(self) -> usize {
        self.block as usize
    }

    pub(super) const fn rows(self) -> Range<usize> {
        self.start as usize..self.start as usize + self.len as usize
    }

    #[inline]
    fn ticks<'a>(self, blocks: &[&'a MemBlock]) -> Result<&'a [i64]> {
        let ticks = blocks.get(self.block()).copied().and_then(|block| block.ticks.get(self.rows()));
        ticks.invariant("a piece lies within its block")
    }

    /// From the first to the last timestamp.
    #[inline]
    fn time(self, blocks: &[&MemBlock]) -> Result<TimeRange> {
        let ticks = self.ticks(blocks)?;
        let (first, last) = ticks.first().zip(ticks.last()).invariant("a piece has rows")?;
        Ok(TimeRange { first: *first, last_inclusive: *last })
    }
}

/// The rows of one table in a page. Their timestamps ascend strictly.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) table: TableUid,
    /// Relative to the page.
    pub(super) rows: Range<usize>,
    pub(super) time: TimeRange,
}

/// Rows that are copied and cached together.
#[derive(Debug, Default)]
pub(super) struct Page {
    pieces: Range<usize>,
    pub(super) spans: Vec<Span>,
    pub(super) rows: usize,
}

impl Page {
    /// Appends as many of a table's `pieces` as fit, and returns the others. An empty page takes at least one.
    fn fill<'a>(
        &mut self,
        table: TableUid,
        pieces: &'a [Piece],
        blocks: &[&MemBlock],
    ) -> Result<&'a [Piece]> {
        let (start, mut count) = (self.rows, 0);
        while let Some(piece) =
            pieces.get(count).filter(|next| self.rows + next.rows().len() <= PAGE_ROWS.get())
        {
            self.rows += piece.rows().len();
            count += 1;
        }
        self.pieces.end += count;
        let (taken, rest) = pieces.split_at(count);
        if let Some((first, last)) = taken.first().zip(taken.last()) {
            let time = TimeRange {
                first: first.time(blocks)?.first,
                last_inclusive: last.time(blocks)?.last_inclusive,
            };
            self.spans.push(Span { table, rows: start..self.rows, time });
        }
        Ok(rest)
    }
}

/// A chunk's rows by table and time. Of rows with the same timestamp it has only the newest.
#[derive(Debug)]
pub(super) struct Layout {
    pieces: Vec<Piece>,
    pub(super) pages: Vec<Page>,
}

impl Layout {
    pub(super) fn of(chunk: &Chunk, numbers: &TableNumbers) -> Result<Self> {
        let blocks: Vec<&MemBlock> = chunk.blocks().collect();
        let (mut pieces, mut tables) =
            by_table(&blocks, numbers).invariant("each table of a chunk has a number")?;
        if !numbers.is_sorted {
            pieces = by_time(&pieces, &mut tables, &blocks)?;
        }
        let (mut pages, mut page) = (Vec::new(), Page::default());
        for (table, range) in tables {
            let mut rest = pieces.get(range).invariant("a table lies within the pieces")?;
            loop {
                rest = page.fill(table, rest, &blocks)?;
                if rest.is_empty() {
                    break;
                }
                let next = Page { pieces: page.pieces.end..page.pieces.end, ..Page::default() };
                pages.push(std::mem::replace(&mut page, next));
            }
        }
        pages.push(page);
        Ok(Self { pieces, pages })
    }

    pub(super) fn pieces(&self, page: &Page) -> Result<&[Piece]> {
        self.pieces.get(page.pieces.clone()).invariant("a page lies within the pieces")
    }

    pub(super) fn bytes(&self) -> usize {
        let spans: usize = self.pages.iter().map(|page| page.spans.capacity()).sum();
        self.pieces.capacity() * size_of::<Piece>()
            + self.pages.capacity() * size_of::<Page>()
            + spans * size_of::<Span>()
    }
}

/// Tables by ascending uid, each with its range of pieces.
type TableRanges = Vec<(TableUid, Range<usize>)>;

/// A counting sort. Returns pieces of at most a page, and the range of them that each table has, by ascending uid. A
/// table's pieces stay in apply order. `None` if `numbers` lacks a table.
fn by_table(blocks: &[&MemBlock], numbers: &TableNumbers) -> Option<(Vec<Piece>, TableRanges)> {
    let mut next = vec![0_u32; numbers.end()];
    for block in blocks {
        block.try_for_each_run(|table, rows| {
            *next.get_mut(table)? += narrow(rows.len().div_ceil(PAGE_ROWS.get()));
            Some(())
        })?;
    }
    let (mut tables, mut end) = (Vec::new(), 0);
    for (table, number) in numbers.ascending() {
        let slot = next.get_mut(number)?;
        if *slot > 0 {
            let start = end;
            end += std::mem::replace(slot, narrow(start)) as usize;
            tables.push((table, start..end));
        }
    }
    let mut pieces = vec![Piece::default(); end];
    for (at, block) in blocks.iter().enumerate() {
        block.try_for_each_run(|table, mut rows| {
            let next = next.get_mut(table)?;
            while !rows.is_empty() {
                let end = rows.end.min(rows.start + PAGE_ROWS.get());
                *pieces.get_mut(*next as usize)? = Piece::new(at, rows.start..end);
                (*next, rows.start) = (*next + 1, end);
            }
            Some(())
        })?;
    }
    Some((pieces, tables))
}

/// Puts the pieces of each table in the order of time, and updates its range.
fn by_time(
    pieces: &[Piece],
    tables: &mut [(TableUid, Range<usize>)],
    blocks: &[&MemBlock],
) -> Result<Vec<Piece>> {
    let mut sorted = Vec::with_capacity(pieces.len());
    for (_, range) in tables {
        let own = pieces.get(range.clone()).invariant("a table lies within the pieces")?;
        let start = sorted.len();
        match ascend(own, blocks)? {
            true => sorted.extend_from_slice(own),
            false => sorted.extend(sorted_rows(own, blocks)?),
        }
        *range = start..sorted.len();
    }
    Ok(sorted)
}

/// Whether each piece begins after the one before it has ended.
fn ascend(pieces: &[Piece], blocks: &[&MemBlock]) -> Result<bool> {
    let mut last = None;
    for piece in pieces {
        let time = piece.time(blocks)?;
        if last.replace(time.last_inclusive).is_some_and(|last| last >= time.first) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Sorts one table's rows by time, and keeps the newest of each timestamp.
fn sorted_rows(pieces: &[Piece], blocks: &[&MemBlock]) -> Result<Vec<Piece>> {
    let mut rows = Vec::new();
    for piece in pieces {
        let ticks = piece.ticks(blocks)?.iter().zip(piece.rows());
        rows.extend(ticks.map(|(tick, row)| (*tick, Reverse(piece.block()), row)));
    }
    // The stable sort is linear for the parts that are in order.
    rows.sort();
    rows.dedup_by_key(|(tick, ..)| *tick);
    let mut sorted: Vec<Piece> = Vec::new();
    for (_, Reverse(block), row) in rows {
        match sorted.last_mut() {
            Some(last)
                if last.block() == block && last.rows().end == row && last.rows().len() < PAGE_ROWS.get() =>
            {
                last.len += 1;
            }
            _ => sorted.push(Piece::new(block, row..row + 1)),
        }
    }
    Ok(sorted)
}

/// A block has fewer than 2^32 rows, and a chunk fewer blocks and pieces.
fn narrow(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
