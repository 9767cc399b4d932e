//! The unit of work: changed ranges that are recomputed by the same queries.

use std::sync::Arc;

use query::source::TimeRange;

use super::dirty::DirtyRange;
use super::ranges::{hull, range};

/// Scattered changes get a piece each up to this number. Beyond it, the closest ones share a piece.
const SCATTERED_PIECES: usize = 16;
const RANGES_PER_SCATTERED_PIECE: usize = 256;

/// Which windows a piece writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Windows {
    All,
    Closed,
}

/// What is known about the number of rows in a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Size {
    /// Count the rows before running it.
    Unknown,
    /// Run it, and stop if the result is large.
    Small,
    /// A run has stopped.
    Large,
    /// Run it whatever its size.
    Indivisible,
}

/// For INTERVAL the ranges hold window starts, and otherwise source times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Piece {
    /// Ordered by name and time. `None` stands for `range` in all tables.
    pub tables: Option<Vec<(Arc<str>, TimeRange)>>,
    /// Contains the ranges of `tables`.
    pub range: TimeRange,
    pub windows: Windows,
    pub size: Size,
}

impl Piece {
    pub fn of_tables(mut tables: Vec<(Arc<str>, TimeRange)>, windows: Windows, size: Size) -> Self {
        tables.sort_unstable_by(|left, right| (&left.0, left.1.first).cmp(&(&right.0, right.1.first)));
        Self { range: hull(tables.iter().map(|(_, range)| *range)), tables: Some(tables), windows, size }
    }

    /// Groups changes by time, so that one late row does not widen the query for all other tables. A change joins a
    /// group that starts at most `slack_ticks`, or its own length, before it.
    pub fn group(dirty: Vec<DirtyRange>, slack_ticks: i64, windows: Windows) -> Vec<Self> {
        let (mut pieces, mut named) = (Vec::new(), Vec::new());
        for (table, range) in dirty {
            match table {
                Some(table) => named.push((table, range)),
                None => pieces.push(Self { tables: None, range, windows, size: Size::Small }),
            }
        }
        named.sort_unstable_by_key(|(_, range)| (range.first, range.last_inclusive));
        let pieces_max = SCATTERED_PIECES.max(named.len() / RANGES_PER_SCATTERED_PIECE);
        let mut slack = slack_ticks.max(1);
        let starts = loop {
            let starts = group_starts(&named, slack);
            if starts.len() <= pieces_max {
                break starts;
            }
            slack = slack.saturating_mul(4);
        };
        for start in starts.into_iter().rev() {
            pieces.push(Self::of_tables(named.split_off(start), windows, Size::Small));
        }
        pieces.sort_by_key(|piece| piece.range.first);
        pieces
    }

    /// Divides the piece into at most `count` parts in order: by table if it has several, and else by time. `occupied`
    /// is the range that has rows. Returns nothing if the piece cannot be divided.
    pub fn split(&self, count: usize, occupied: TimeRange) -> Vec<Self> {
        let count = count.max(2);
        if let Some(tables) = self.tables.as_ref().filter(|tables| tables.len() > 1) {
            let chunks = tables.chunks(tables.len().div_ceil(count));
            return chunks
                .map(|chunk| Self::of_tables(chunk.to_vec(), self.windows, Size::Unknown))
                .collect();
        }
        let occupied = occupied.intersect(self.range);
        if occupied.first >= occupied.last_inclusive {
            return Vec::new();
        }
        let width = occupied.last_inclusive.abs_diff(occupied.first) / count as u64 + 1;
        let cuts = std::iter::successors(Some(occupied.first), |cut| cut.checked_add_unsigned(width));
        let (mut parts, mut first) = (Vec::new(), self.range.first);
        for cut in cuts.skip(1).take_while(|cut| *cut <= occupied.last_inclusive) {
            parts.push(self.during(range(first, cut - 1)));
            first = cut;
        }
        parts.push(self.during(range(first, self.range.last_inclusive)));
        parts
    }

    fn during(&self, range: TimeRange) -> Self {
        let tables =
            self.tables.as_ref().map(|tables| tables.iter().map(|(name, _)| (Arc::clone(name), range)));
        Self { tables: tables.map(Iterator::collect), range, windows: self.windows, size: Size::Unknown }
    }

    /// Whether `next` is the following part of a piece that was divided by time.
    pub fn is_continued_by(&self, next: &Self) -> bool {
        let has_same_table = match (self.tables.as_deref(), next.tables.as_deref()) {
            (None, None) => true,
            (Some([(left, _)]), Some([(right, _)])) => left == right,
            _ => false,
        };
        has_same_table
            && self.windows == next.windows
            && self.range.last_inclusive.checked_add(1) == Some(next.range.first)
    }
}

/// The index at which each group begins. `ranges` ascend by their start.
fn group_starts(ranges: &[(Arc<str>, TimeRange)], slack_ticks: i64) -> Vec<usize> {
    let (mut starts, mut group_first) = (Vec::new(), None);
    for (index, (_, range)) in ranges.iter().enumerate() {
        let slack = slack_ticks.max(range.last_inclusive.saturating_sub(range.first));
        if group_first.is_none_or(|first| range.first.saturating_sub(first) > slack) {
            starts.push(index);
            group_first = Some(range.first);
        }
    }
    starts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn points(times: impl IntoIterator<Item = i64>) -> Vec<DirtyRange> {
        times.into_iter().map(|time| (Some(format!("d{time}").into()), range(time, time))).collect()
    }

    #[test]
    fn a_late_row_gets_its_own_piece() {
        let pieces = Piece::group(points([1_003, 5, 1_000, 1_009]), 10, Windows::All);
        let ranges = Vec::from_iter(pieces.iter().map(|piece| piece.range));
        assert_eq!(ranges, [range(5, 5), range(1_000, 1_009)]);
    }

    #[test]
    fn scattered_changes_share_few_pieces() {
        let pieces = Piece::group(points((0..1_000).map(|index| index * 1_000)), 10, Windows::All);
        assert!(pieces.len() <= SCATTERED_PIECES);
        assert_eq!(pieces.iter().flat_map(|piece| piece.tables.iter().flatten()).count(), 1_000);
    }

    #[test]
    fn parts_cover_the_whole_range_and_are_cut_where_the_rows_are() {
        let piece = Piece { tables: None, range: TimeRange::ALL, windows: Windows::All, size: Size::Large };
        let parts = piece.split(2, range(10, 29));
        assert_eq!([parts[0].range, parts[1].range], [range(i64::MIN, 19), range(20, i64::MAX)]);
        assert!(parts[0].is_continued_by(&parts[1]));
        assert_eq!(piece.split(8, range(10, 11)).len(), 2);
        assert_eq!(piece.split(8, range(10, 10)), []);
    }
}
