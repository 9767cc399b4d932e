//! Divides the selected rows of a file into pieces, and finds the best sort key that each can hold.

use std::ops::Range;

use arrow_array::ArrayRef;
use arrow_schema::{DataType, SortOptions};
use datafusion::common::ScalarValue;
use model::invariant::Invariant as _;
use model::{ColumnId, Result, TableUid};
use query::source::{ScanColumn, TimeRange};

use super::keys::Rank;
use crate::file::{BLOCK_ROWS, OpenFile, RowRange};
use crate::format::encode::PAGE_ROWS;
use crate::format::page_statistics::Key;
use crate::rows::Selection;
use crate::scan::admission::joined;
use crate::scan::plan::{ScanPlan, SourceRange};

/// In a file with more tables, neighbors share a piece.
const PIECES_MAX: usize = 16_384;
/// Tables whose tags are loaded at once.
const TABLES_PER_LOOKUP: usize = 1_024;

/// Rows of a file, with a rank that none of them exceeds.
pub(super) type Ranked = (Rank, Range<u64>);

/// What a scan's rows are sorted by.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum SortKey {
    Time,
    Column(ColumnId, DataType),
    /// An index into the tags.
    Tag(usize, DataType),
    Tbname,
}

impl SortKey {
    /// The key that is the output column `at`; `None` if that column was dropped.
    pub(super) fn of(plan: &ScanPlan, at: usize) -> Option<Self> {
        let data_type = match plan.output.fields().get(at)?.data_type() {
            DataType::Dictionary(_, values) => values.as_ref().clone(),
            plain => plain.clone(),
        };
        Some(match *plan.columns.get(at)? {
            ScanColumn::Column(ColumnId::TIMESTAMP) => Self::Time,
            ScanColumn::Column(id) => Self::Column(plan.schema.column_by_id(id)?.1.id, data_type),
            ScanColumn::Tag(id) => {
                Self::Tag(plan.schema.tags.iter().position(|tag| tag.id == id)?, data_type)
            }
            ScanColumn::Tbname => Self::Tbname,
        })
    }

    /// Pieces that cover the sorted `ranges`.
    pub(super) fn rank(
        &self,
        file: &OpenFile,
        ranges: &[RowRange],
        source: &SourceRange,
        order: SortOptions,
    ) -> Result<Vec<Ranked>> {
        // A few rows are read faster at once than in rounds.
        let is_small = ranges.iter().map(RowRange::len).sum::<u64>() <= BLOCK_ROWS;
        let per_piece = if is_small { usize::MAX } else { ranges.len().div_ceil(PIECES_MAX) };
        let mut ranking =
            Ranking { order, ranked: Vec::new(), per_piece, room: 0, joins_page: *self == Self::Time };
        match self {
            Self::Time => ranking.by_time(file, ranges, source.time),
            Self::Column(column, data_type) => {
                file.statistics(*column, data_type).visit(&joined(ranges), &mut |page| {
                    let rows = page.rows.clone();
                    ranking.push(Rank::best_of(page, order), rows);
                });
            }
            Self::Tag(at, data_type) => {
                ranking.by_table(ranges, &source.selection, Some((*at, data_type)))?
            }
            Self::Tbname => ranking.by_table(ranges, &source.selection, None)?,
        }
        Ok(ranking.ranked)
    }
}

struct Ranking {
    order: SortOptions,
    ranked: Vec<Ranked>,
    /// How many consecutive tables or pages form a piece.
    per_piece: usize,
    /// How many more fit into the last piece.
    room: usize,
    /// Whether the tables that begin in one page form a piece. Otherwise each round may decode the page again.
    joins_page: bool,
}

impl Ranking {
    fn push(&mut self, rank: Rank, rows: Range<u64>) {
        let page = |rows: &Range<u64>| rows.start / PAGE_ROWS as u64;
        let joins = |last: &Range<u64>| self.room > 0 || (self.joins_page && page(last) == page(&rows));
        match self.ranked.last_mut().filter(|(_, last)| joins(last)) {
            Some((best, all)) => {
                all.end = rows.end;
                if rank > *best {
                    *best = rank;
                }
            }
            None => {
                self.ranked.push((rank, rows));
                self.room = self.per_piece;
            }
        }
        self.room = self.room.saturating_sub(1);
    }

    /// Ranks tables by their first or last timestamp within `time`, and the pages of long tables by theirs.
    fn by_time(&mut self, file: &OpenFile, ranges: &[RowRange], time: TimeRange) {
        let (pages, order) = (file.statistics(ColumnId::TIMESTAMP, &DataType::Int64), self.order);
        let mut at = 0;
        for range in ranges {
            let entry = |at: usize| file.tables.get(at).filter(|entry| entry.table == range.table);
            at = if entry(at + 1).is_some() { at + 1 } else { file.tables.seek(at, range.table) };
            let time = entry(at).map_or(time, |entry| entry.time.intersect(time));
            let best = if order.descending { time.last_inclusive } else { time.first };
            let of_table = Rank::of(Some(Key::Integer(best.into())), order);
            if range.len() <= BLOCK_ROWS {
                self.push(of_table, range.rows.clone());
                continue;
            }
            pages.visit(std::slice::from_ref(&range.rows), &mut |page| {
                let rows = page.rows.clone();
                self.push(Rank::best_of(page, order).min(of_table.clone()), rows);
            });
        }
    }

    /// Ranks tables by a tag, or without one by their names.
    fn by_table(
        &mut self,
        ranges: &[RowRange],
        selection: &Selection,
        tag: Option<(usize, &DataType)>,
    ) -> Result<()> {
        for ranges in ranges.chunks(TABLES_PER_LOOKUP) {
            let uids: Vec<TableUid> = ranges.iter().map(|range| range.table).collect();
            let tables = selection.lookup(&uids, tag.map(|(at, _)| at).as_slice(), tag.is_none())?;
            let tags: Option<ArrayRef> = match tag {
                Some((at, data_type)) => {
                    Some(tables.tag(at).invariant("the sort key is looked up")?.values(data_type)?)
                }
                None => None,
            };
            let names =
                tables.names()?.into_iter().zip(tables.widths()).map(|(name, width)| width.map(|_| name));
            for (at, (range, name)) in ranges.iter().zip(names).enumerate() {
                let rank = match &tags {
                    Some(tags) => ScalarValue::try_from_array(tags, at)
                        .ok()
                        .and_then(|value| Rank::of_value(&value, self.order)),
                    None => name.map(|name| Rank::of(Some(Key::Bytes(name.as_bytes().into())), self.order)),
                };
                self.push(rank.unwrap_or(Rank::NullFirst), range.rows.clone());
            }
        }
        Ok(())
    }
}
