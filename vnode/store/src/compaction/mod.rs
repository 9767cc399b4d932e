//! Compaction: the `picker` chooses files, the `scheduler` limits concurrency and speed, and a `job` merges the files.

mod job;
mod picker;
mod progress;
mod scheduler;

pub use job::{CompactionJob, CompactionOutcome};
pub use picker::{BucketKey, CompactionScope};
pub(crate) use picker::{Pick, Picker, local_runs, needs_compaction};
pub use progress::{CompactionProgress, CompactionSize};
pub use scheduler::{CompactionPermit, CompactionScheduler, MovePermit};
