//! The unread rows of files, in pieces that are ordered by the best sort key that each can hold.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use model::Result;
use model::invariant::Invariant as _;

use super::bound::Bound;
use super::keys::Rank;
use super::ranking::Ranked;
use crate::file::RowRange;
use crate::format::page_statistics::push_span;
use crate::scan::plan::SourceRange;
use crate::scan::row_ranges::FileRows;

/// Each round multiplies the number of pieces read by this. Its rows are filtered by the bound at its start.
const ROUND_GROWTH: usize = 4;

/// A priority queue of row ranges of several files.
#[derive(Debug, Default)]
pub(super) struct Pieces {
    files: Vec<(FileRows, SourceRange)>,
    /// Total number of ranges in `files`.
    ranges: usize,
    heap: BinaryHeap<Piece>,
    /// The pieces of the current round that are not handed out yet, in reverse file order.
    round: Vec<Piece>,
    /// Number of pieces in all rounds so far.
    taken: usize,
}

/// Among pieces of equal rank, the one that a plain scan reads first is the greatest.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Piece {
    rank: Rank,
    /// An index into the files, and the first row.
    start: Reverse<(usize, u64)>,
    end: u64,
}

impl Pieces {
    /// The number of pieces and ranges in memory.
    pub(super) fn entries(&self) -> usize {
        self.heap.len() + self.round.len() + self.ranges
    }

    /// Whether the current round has more pieces.
    pub(super) fn is_in_round(&self) -> bool {
        !self.round.is_empty()
    }

    /// Adds the rows of a file, which `ranked` must cover.
    pub(super) fn add(&mut self, file: FileRows, source: SourceRange, ranked: Vec<Ranked>, bound: &Bound) {
        let (index, before) = (self.files.len(), self.heap.len());
        let admitted = ranked.into_iter().filter(|(rank, _)| bound.admits(rank));
        let piece = |(rank, rows): Ranked| Piece { rank, start: Reverse((index, rows.start)), end: rows.end };
        self.heap.extend(admitted.map(piece));
        if self.heap.len() > before {
            self.ranges += file.ranges.len();
            self.files.push((file, source));
        }
    }

    /// The next sorted rows of one file; `None` once `bound` rules out the rest.
    pub(super) fn next(&mut self, bound: &Bound) -> Result<Option<(FileRows, SourceRange)>> {
        self.round.retain(|piece| bound.admits(&piece.rank));
        if self.round.is_empty() {
            self.start_round(bound);
        }
        let Some(Reverse((index, _))) = self.round.last().map(|piece| piece.start) else {
            *self = Self { taken: self.taken, ..Self::default() };
            return Ok(None);
        };
        let mut spans = Vec::new();
        while let Some(piece) = self.round.pop_if(|piece| piece.start.0.0 == index) {
            push_span(&mut spans, piece.start.0.1..piece.end);
        }
        let (file, source) = self.files.get(index).invariant("a piece has a file")?;
        let ranges = spans.iter().flat_map(|span| within(&file.ranges, span));
        Ok(Some((file.with_ranges(ranges.collect()), source.clone())))
    }

    fn start_round(&mut self, bound: &Bound) {
        let mut count = self.taken.saturating_mul(ROUND_GROWTH - 1).max(1);
        // Without filters, the N best pieces hold the result, so one round ends there.
        if self.taken < bound.rows() {
            count = count.min(bound.rows() - self.taken);
        }
        while self.round.len() < count
            && let Some(piece) = self.heap.pop()
        {
            if !bound.admits(&piece.rank) {
                self.heap.clear();
                break;
            }
            self.round.push(piece);
        }
        self.taken += self.round.len();
        self.round.sort_unstable_by_key(|piece| piece.start);
    }
}

/// The parts of the sorted `ranges` that are in `span`.
fn within(ranges: &[RowRange], span: &Range<u64>) -> impl Iterator<Item = RowRange> {
    let first = ranges.partition_point(|range| range.rows.end <= span.start);
    let overlapping = ranges.iter().skip(first).take_while(|range| range.rows.start < span.end);
    overlapping.map(|RowRange { table, rows }| RowRange {
        table: *table,
        rows: rows.start.max(span.start)..rows.end.min(span.end),
    })
}
