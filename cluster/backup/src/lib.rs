//! The backup repository: incremental, checksummed copies of a server's files in a directory or an S3 bucket.
//!
//! This crate does not know what the files mean. The server lists them, and the engine turns restored files into a data
//! directory.
//!
//! Each module imports only those after it:
//!
//! 1. `create`, `copy`, `inventory`: add a backup.
//! 2. `extract`, `staging`: restore one.
//! 3. `verify`, `prune`: maintain them.
//! 4. `repository`: finds and reads manifests and objects.
//! 5. `format`: fixes their names and bytes.
//! 6. `destination`: turns the user's DEST into a store.
//! 7. `store`: a directory or a bucket.
//! 8. `files`: the local file operations.

mod copy;
mod create;
mod destination;
mod extract;
mod files;
mod format;
mod inventory;
mod prune;
mod repository;
mod staging;
mod store;
#[cfg(test)]
mod tests;
mod verify;

pub use copy::Source;
pub use create::{Created, Mode};
pub use extract::Extraction;
pub use format::BackupId;
pub use prune::Pruned;
pub use repository::{Backup, Progress, Repository};
pub use s3::S3Options;
pub use staging::Staging;
pub use verify::Verification;
