//! The rows of a column chunk that one call decodes.

use std::ops::Range;

use model::Result;

use super::chunk::{Chunk, ReadBuffer, len};
use super::decode::page::Page;

/// Yields the pages of those rows in order.
#[derive(Clone, Debug)]
pub(super) enum Extent<'a> {
    /// Whole pages, by their numbers.
    Pages(Range<usize>),
    /// The pages of one block, which is decoded to its compact form if it is sparse.
    Block(Range<usize>),
    /// Sorted, disjoint ranges of rows, of which none is empty. The rows before `next` are done.
    Ranges { ranges: &'a [Range<u64>], next: u64 },
}

impl Extent<'_> {
    /// The number of rows, before the first page is read.
    pub(super) fn rows(&self, chunk: &Chunk<'_>) -> Result<usize> {
        match self {
            Self::Pages(pages) | Self::Block(pages) => Ok(len(&chunk.rows_of(pages)?)),
            Self::Ranges { ranges, .. } => Ok(ranges.iter().map(len).sum()),
        }
    }

    /// Reads the next page, narrowed to the rows of the extent.
    pub(super) fn next_page(&mut self, chunk: &Chunk<'_>, buffer: &mut ReadBuffer) -> Result<Option<Page>> {
        let (ranges, next) = match self {
            Self::Pages(pages) | Self::Block(pages) => {
                return pages.next().map(|number| chunk.page(number..pages.end, buffer)).transpose();
            }
            Self::Ranges { ranges, next } => (ranges, next),
        };
        let left = *ranges;
        let Some(start) = left.first().map(|first| first.start.max(*next)) else { return Ok(None) };
        let number = chunk.pages_of(&(start..start + 1)).start;
        let page = chunk.rows_of(&(number..number + 1))?;
        if !page.contains(&start) {
            return Err(chunk.invalid("page index"));
        }
        let within = |row: u64| len(&(page.start..row.min(page.end)));
        let overlapping = left.iter().take_while(|rows| rows.start < page.end);
        let wanted = overlapping.map(|rows| within(rows.start)..within(rows.end)).collect();
        *ranges = left.split_at(left.partition_point(|rows| rows.end <= page.end)).1;
        *next = page.end;
        Ok(Some(chunk.page(number..number + 1, buffer)?.select(wanted)))
    }
}
