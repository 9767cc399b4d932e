//! The storage engine of one vnode: memtables, the Parquet files that they are flushed to, and scans that merge both.
//!
//! The store knows nothing of the WAL (a restart replays what the manifest does not cover), of table names and tags
//! (scans and flushes are given them) or of SQL. Its caller decides when to flush, compact, expire and move files, and saves
//! the [`Manifest`]. Only the [`cold`] tier has timers and tasks of its own.
//!
//! [`Store`] is the entry point. [`FlushJob::run`] and [`StoreSnapshot::scan`] document where they block. An *owner* is a super
//! table or a normal table: rows are grouped by owner, both in memory and in files. `docs/internals/data-files.md` describes
//! the files.
//!
//! # Layers
//!
//! Highest first. A module imports only modules that are named after it; a test reads this list and checks that.
//!
//! 1. `tiering`, `repair`, `maintenance`, `discard`, `expiry`, `old_rows`, `integrity`, `open_files`: the methods of
//!    [`Store`] for the cold tier, for background jobs, for KEEP, and for damaged files.
//! 2. `store`: [`Store`], with its writes, flushes and snapshots.
//! 3. `memory`: the budget, page cache and scheduler that all vnodes share.
//! 4. `compaction`: picking, scheduling and merging files.
//! 5. `flush`: writing merged rows to files.
//! 6. `scan`: merging memtables and files into a stream.
//! 7. `file`: reading, writing and verifying data files.
//! 8. `memtable`: rows in memory.
//! 9. `cache`, `format`: the decoded-page cache and the last cache; the layout of a data file.
//! 10. `deletions`, `cut_offs`: tombstones and dropped tables; where KEEP ends for each table.
//! 11. `rows`, `stored`, `manifest`: row sets, keys and batches; the list of data files and its stored form.
//! 12. [`cold`]: objects, stubs and the block cache of the cold tier.
//! 13. `budget`, `foreground`: memory accounting; tracking of running writes and scans.
//! 14. `block`, [`conversion`], `disk_size`, `threshold`, `time_range`, `value_array`: basic types and helpers.

mod block;
mod budget;
mod cache;
pub mod cold;
mod compaction;
pub mod conversion;
mod cut_offs;
mod deletions;
mod discard;
mod disk_size;
mod expiry;
mod file;
mod flush;
mod foreground;
mod format;
mod integrity;
mod maintenance;
mod manifest;
mod memory;
mod memtable;
mod old_rows;
mod open_files;
mod repair;
mod rows;
mod scan;
mod store;
mod stored;
mod threshold;
mod tiering;
mod time_range;
mod value_array;

pub use block::{BlockRun, RowBlock};
pub use budget::Charge;
pub use cache::{LastRows, LoadedRows};
pub use compaction::{
    BucketKey, CompactionJob, CompactionOutcome, CompactionPermit, CompactionProgress, CompactionScheduler,
    CompactionScope, CompactionSize, MovePermit,
};
pub use cut_offs::{CutOffs, ZonePolicies};
pub use discard::{
    Discard, DiscardedFile, DiscardedFiles, IndexedRows, PinnedBucket, VerifiedFile, bucket_in_name,
    data_file_name,
};
pub use disk_size::{DiskSize, MeasureDisk};
pub use file::{
    DataFile, Links, Moved, check_manifest_is_current, io_error, open_remote, replace_by_stub, verify_file,
};
pub use flush::{FlushJob, FlushOutcome, SchemaSource};
pub use foreground::{ForegroundGuard, ForegroundLoad};
pub use format::encode::CompressionLevels;
pub use integrity::DamagedFile;
pub use manifest::{DeleteScope, FileMeta, Manifest, Tombstone};
pub use memory::{Registration, VnodeMemory};
pub use old_rows::{ExpiredTimes, OldRows};
pub use open_files::IdleFiles;
pub use repair::RepairJob;
pub use rows::{FoundTables, FoundTag, KeyedTag, Selection, TableDirectory, bucket_of, bucket_range};
pub use scan::{BlockScan, FileList, IntegerLimits, LastCacheLoad, Outliers, ScanPlan, StoreSnapshot};
pub use store::{Store, StoreOptions};
pub use threshold::lower_thresholds;
pub use tiering::is_old;
pub use time_range::covering;
pub use value_array::value_array;

#[cfg(test)]
mod tests;
