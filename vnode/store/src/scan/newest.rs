//! Selects the newest rows in files, which a server reads into the cache after it starts.

use query::source::{NewestRows, TimeRange};

use super::snapshot::StoreSnapshot;
use crate::manifest::FileMeta;

/// A smaller file is read quickly anyway.
const FILE_ROWS_MIN: u64 = 1 << 15;
/// At most 1/n of a file is selected, so that a scan of it reads tails.
const FILE_DIVISOR: u64 = 16;
/// About how many rows of each table are selected.
const TABLE_ROWS_MIN: u64 = 4;
const TABLE_ROWS_MAX: u64 = 100;
/// The same for all tables together.
const ROWS_MAX: u64 = 1 << 16;

impl StoreSnapshot {
    /// The end of each owner's newest large file, unless a remote file has rows from then on. Does no I/O.
    pub fn newest_rows(&self) -> Vec<NewestRows> {
        let owners = self.files.chunk_by(|one, next| one.meta.owner == next.meta.owner);
        let newest = owners.filter_map(|files| {
            let ends = files.iter().filter_map(|file| end_of(&file.meta));
            let newest = ends.max_by_key(|rows| rows.time.last_inclusive)?;
            let mut remote = files.iter().filter(|file| file.is_remote());
            remote.all(|file| file.meta.last_tick_inclusive < newest.time.first).then_some(newest)
        });
        newest.collect()
    }
}

/// Assumes that the file's rows are spread evenly over its tables and its time.
fn end_of(file: &FileMeta) -> Option<NewestRows> {
    let table_rows = file.rows.checked_div(file.tables)?;
    let named = (table_rows / FILE_DIVISOR).min(TABLE_ROWS_MAX).min(ROWS_MAX / file.tables);
    if file.rows < FILE_ROWS_MIN || named < TABLE_ROWS_MIN {
        return None;
    }
    let last_inclusive = file.last_tick_inclusive;
    let ticks = last_inclusive.abs_diff(file.first_tick) / (table_rows / named);
    let time = TimeRange { first: last_inclusive.saturating_sub_unsigned(ticks), last_inclusive };
    Some(NewestRows { relation: file.owner, time, file_rows: file.rows })
}
