//! Reads, writes and verifies data files.

mod checksum_reader;
mod data_file;
mod error;
mod links;
mod orphans;
mod reader;
mod writer;

pub use data_file::verify_file;
pub(crate) use data_file::{DataFile, OpenFile};
pub(crate) use error::{damaged, io_error};
pub(crate) use links::Links;
pub(crate) use orphans::{check_manifest_is_current, data_files};
pub(crate) use reader::{Decoded, ReadOptions, RowRange, RowReader, are_cached, trim_to_time};
pub(crate) use writer::{FileSpec, FileWriter};
