//! The read path.
//!
//! A `snapshot` pins memtables and files. The `scanner` splits them into `merge_groups` that overlap in time and opens a
//! `memtable_source` or `file_source` for each input. It runs the `merge`, or an `unordered_scan` if none is needed, and
//! adds the `tag_columns`. `stream` adapts the scanner to DataFusion, and `block_scan` to subscriptions.

mod block_scan;
mod file_source;
mod last_rows;
mod memtable_source;
mod merge;
mod merge_groups;
mod plan;
mod row_filter;
mod row_ranges;
mod scanner;
mod snapshot;
mod sort;
mod stream;
mod tag_columns;
mod unordered_scan;

pub(crate) use block_scan::BlockScan;
pub(crate) use file_source::{DecodeLimit, FileSource};
pub use last_rows::LastCacheLoad;
#[cfg(test)]
pub(crate) use memtable_source::Chain;
pub(crate) use memtable_source::MemtableSource;
pub(crate) use merge::{Merge, Source};
pub use plan::ScanPlan;
pub(crate) use plan::SourceRange;
#[cfg(test)]
pub(crate) use plan::{BATCH_BYTES, BATCH_ROWS};
#[cfg(test)]
pub(crate) use scanner::Scan;
pub use snapshot::StoreSnapshot;
