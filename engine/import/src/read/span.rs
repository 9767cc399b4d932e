//! The position of a cell in the text of a block.

use std::ops::Range;

use super::record::Kind;

/// Where a cell is in the text of its block.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Span {
    pub start: u32,
    pub end: u32,
    pub kind: Kind,
}

impl Span {
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "the limits on blocks and lines are far below 4 GiB")]
    pub fn new(start: usize, end: usize, kind: Kind) -> Self {
        Self { start: start as u32, end: end as u32, kind }
    }

    #[inline(always)]
    pub fn range(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}
