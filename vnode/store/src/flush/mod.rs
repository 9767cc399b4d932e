//! Writes merged rows to data files, one file per owner and time bucket.

mod bucket_writer;
mod job;

pub use bucket_writer::SchemaSource;
pub(crate) use bucket_writer::{BATCH_ROWS, BucketWriter, WriteOptions, Written};
pub use job::{FlushJob, FlushOutcome};
