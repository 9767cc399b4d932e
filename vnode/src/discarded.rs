//! What DROP DAMAGED FILE learns from each replica.

use model::TableUid;
use query::source::TimeRange;
use serde::{Deserialize, Serialize};
use store::DiscardedFile;

/// A data file after its replica has read all of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InspectedFile {
    /// Which file it is.
    pub file: DiscardedFile,
    /// The rows of a higher generation overwrite those of a lower one.
    pub generation: u64,
    /// The rows of all its tables.
    pub rows: u64,
    /// The name of its super table or normal table.
    pub owner: String,
    /// `None` if it is intact. Otherwise the existing tables with rows in it, or all that may have some if its index is lost.
    pub lost: Option<Vec<LostRows>>,
    /// The rows that those tables have in its time range in intact files and in memory. See [`store::Discard::deleted_tables`].
    pub intact_rows: u64,
}

/// The rows of one table in a damaged file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRows {
    /// The table.
    pub uid: TableUid,
    /// Its name.
    pub table: String,
    /// `None` if the file's index is lost. The time range is then the file's.
    pub count: Option<u64>,
    /// Their time range.
    pub time: TimeRange,
}
