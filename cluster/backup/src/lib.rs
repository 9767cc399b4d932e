//! The backup repository: incremental, checksummed copies of a server's files in a directory or an S3 bucket.
//!
//! This crate does not know what the files mean. The server lists them, and the engine turns restored files into a data
//! directory.
//!
//! Each layer imports only those below it:
//!
//! - `create` and `copy` add a backup, `extract` and `staging` restore one, and `verify` and `prune` maintain them.
//! - `repository` finds and reads manifests and objects.
//! - `format` fixes their names and bytes.
//! - `destination` and `s3` turn the user's DEST into a `store`, which is a directory or a bucket.
//! - `files` holds the local file operations.

mod copy;
mod create;
mod destination;
mod extract;
mod files;
mod format;
mod prune;
mod repository;
mod s3;
mod staging;
mod store;
#[cfg(test)]
mod tests;
mod verify;

pub use copy::Source;
pub use create::{Created, Mode};
pub use destination::S3Options;
pub use extract::Extraction;
pub use format::BackupId;
pub use prune::Pruned;
pub use repository::{Backup, Progress, Repository};
pub use staging::Staging;
pub use verify::Verification;
