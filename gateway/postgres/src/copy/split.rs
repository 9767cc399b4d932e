//! What the formats have in common when they are read.

use std::ops::Range;

use crate::errors::PgResult;

/// Where a value is in the input. `None` is NULL.
pub(super) type Field = Option<Range<usize>>;

/// What the input begins with.
#[derive(Debug)]
pub(super) enum Piece {
    /// Too little to tell.
    Incomplete,
    /// This many bytes without a row.
    Filler(usize),
    /// A row of this many bytes. An empty line has no fields.
    Row(usize),
    /// The end marker, of this many bytes.
    End(usize),
}

/// Finds rows in input that arrives in any chunks.
pub(super) trait Split: Send {
    /// Looks at the start of `input`, which is not empty and begins where the last complete piece ended. For a row it
    /// removes quotes and escapes in place, and fills `fields`, with at most one more than there are columns.
    fn next(&mut self, input: &mut [u8], is_last: bool, fields: &mut Vec<Field>) -> PgResult<Piece>;

    /// The line at which the next piece begins, from 1. In the binary format, each row is a line.
    fn line(&self) -> u64;

    /// The memory for its own copy of a row.
    fn buffer_bytes(&self) -> usize {
        0
    }
}
