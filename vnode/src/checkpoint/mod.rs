//! The state on disk: one file, one transaction a checkpoint. A restart reads it and replays the log behind it.
//!
//! What a checkpoint holds belongs to one version: everything is taken while nothing is being applied, and stored
//! together with the names of the data files that hold the rows up to that version.

mod file;
mod flush;
mod format;
mod inspect;
mod load;
mod memory_file;
mod snapshot;
mod tables;
#[cfg(test)]
mod tests;
mod writer;

#[cfg(test)]
pub(crate) use file::FILE;
pub(crate) use file::{CheckpointFile, DATA_DIR};
pub(crate) use inspect::{Recovery, inspect};
pub(crate) use load::Loading;
pub(crate) use snapshot::{Header, Snapshot};
pub(crate) use writer::Checkpoints;
