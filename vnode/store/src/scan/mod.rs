//! The read path.
//!
//! A `snapshot` pins memtables and files. The `scanner` splits them into `merge_groups` that overlap in time, and `sources`
//! decides how each is read: by a `direct_scan` of a file, by `chunk` or by an `unordered_scan` of a memtable, or by a
//! `merge` of `file_source`s, chunks and `memtable_source`s. A direct scan reads each table's newest rows from its `tail`,
//! and `newest` selects those that are worth reading ahead. The rows pass the `row_filter`, `coalesce` combines what is
//! left, and `output` adds the `tag_columns`. `pruning` skips rows by statistics and for ORDER BY .. LIMIT. `stream` adapts
//! the scanner to DataFusion, and `block_scan` to subscriptions. For files in the cold tier, `remote` limits how far a scan
//! reads ahead, and `superseded` leaves out what LAST does not need. `outliers` finds the files that the check of a new
//! column type must read.

mod admission;
mod bitmask;
mod block_scan;
mod chunk;
mod coalesce;
mod compress;
mod dictionary;
mod dictionary_filter;
mod direct_scan;
mod distinct_times;
mod error;
mod file_source;
mod last_rows;
mod memtable_source;
mod merge;
mod merge_groups;
mod newest;
mod outliers;
mod output;
mod overlap;
mod plan;
mod pruning;
mod remote;
mod row_filter;
mod row_ranges;
mod row_selection;
mod scanner;
mod snapshot;
mod sort;
mod sources;
mod stream;
mod summaries;
mod superseded;
mod tag_columns;
mod tail;
mod time_search;
mod unordered_scan;
mod visibility;

pub use block_scan::BlockScan;
pub(crate) use file_source::{DecodeLimit, FileSource};
pub use last_rows::LastCacheLoad;
#[cfg(test)]
pub(crate) use memtable_source::Chain;
pub(crate) use memtable_source::MemtableSource;
pub(crate) use merge::{Merge, Source};
pub use outliers::{IntegerLimits, Outliers};
pub use plan::ScanPlan;
pub(crate) use plan::SourceRange;
#[cfg(test)]
pub(crate) use plan::{BATCH_BYTES, BATCH_ROWS};
#[cfg(test)]
pub(crate) use scanner::Scan;
pub use snapshot::{FileList, StoreSnapshot};
