//! The requests and results of reading by row number.

use model::Version;
use serde::{Deserialize, Serialize};

use crate::subscribe::Block;

/// Asks for the rows of a topic from a number on. The limits are approximate, and never prevent the first row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowRequest {
    /// The first number wanted. No row needs to have it.
    pub from: u64,
    /// The most rows to return.
    pub rows_max: usize,
    /// The most bytes of Arrow arrays to return.
    pub bytes_max: usize,
}

/// The row numbers that a vgroup's WAL holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowBounds {
    /// No retained row has a lower number. Equals `next` if no row is retained.
    pub first: u64,
    /// The number that the next written row gets.
    pub next: u64,
}

/// All rows that a topic shows from [`RowRequest::from`] up to `next`, in order of their numbers.
#[derive(Clone, Debug)]
pub struct RowBatch {
    /// The rows. There may be none even if `next` is before the end.
    pub blocks: Vec<NumberedBlock>,
    /// The number after the last one that was scanned.
    pub next: u64,
    /// The range of the WAL when the read began.
    pub bounds: RowBounds,
    /// False if a query topic's table was dropped or is in another vgroup. A vnode cannot tell which for a child or normal
    /// table, and passes all its rows unread.
    pub has_table: bool,
}

impl RowBatch {
    /// Number of rows over all blocks.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.blocks.iter().map(|block| block.numbers.len()).sum()
    }
}

/// At least one row, of one or more records.
#[derive(Clone, Debug)]
pub struct NumberedBlock {
    /// The values and table names.
    pub rows: Block,
    /// The number of each row, ascending.
    pub numbers: Vec<u64>,
    /// The receive time of each row's record, in nanoseconds since the epoch.
    pub received_ns: Vec<i64>,
}

/// Asks for the first retained row at or after some place, whether or not a topic shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowSearch {
    /// The start of the WAL.
    First,
    /// The end of the WAL.
    Next,
    /// A row number.
    Number(u64),
    /// A record.
    Version(Version),
    /// A receive time, in nanoseconds since the epoch.
    Time(i64),
}

/// The result of a [`RowSearch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowPosition {
    /// The row's number, or the next number if there is no such row.
    pub number: u64,
    /// The record that holds the row, or the end of the WAL.
    pub version: Version,
    /// The receive time of that record. `None` if there is no such row.
    pub received_ns: Option<i64>,
    /// Whether retention may have deleted rows between the place that was asked for and this one.
    pub is_trimmed: bool,
    /// The range of the WAL when the search began.
    pub bounds: RowBounds,
}
