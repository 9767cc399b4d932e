//! Checkpoints store the state in one file, with one transaction each. Recovery reads the checkpoint and replays
//! the WAL after it.
//!
//! A checkpoint is consistent as of one version. It is captured while nothing is being applied, and includes the
//! manifest of the data files with the rows up to that version.

mod backup;
mod export;
mod file;
mod flush;
mod fork;
mod format;
mod grace;
mod held;
mod held_mark;
mod inspect;
mod load;
mod memory_file;
mod overlay_file;
mod rescue;
mod restore;
mod retention;
mod snapshot;
mod tables;
#[cfg(test)]
mod tests;
mod writer;

pub use backup::ExportedCheckpoint;
pub(crate) use file::{CheckpointFile, DATA_DIR, FILE, Writers};
pub(crate) use fork::Child;
pub(crate) use held::holds_unread;
pub(crate) use inspect::{Recovery, inspect};
pub(crate) use load::Loading;
pub use rescue::rescue_child;
pub use restore::{RestoredVnode, VnodeRestore, files_past_keep_local, restore, restore_with_stubs};
pub(crate) use snapshot::{Header, Snapshot};
pub(crate) use writer::Checkpoints;
