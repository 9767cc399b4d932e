//! Reads, writes and verifies data files.

mod array_builder;
mod checksum_reader;
mod chunk;
mod column_reader;
mod comparisons;
mod damage;
mod data_file;
mod decode;
mod dictionary;
mod error;
mod extent;
mod leaf_decoder;
mod links;
mod list;
mod local_name;
mod loss;
mod orphans;
mod read_ahead;
mod read_history;
mod reader;
mod remote;
#[cfg(test)]
mod remote_tests;
mod sparse_block;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use super::cache::Caching;
pub(crate) use array_builder::{nulls, primitive};
pub(crate) use column_reader::{Admission, BLOCK_ROWS, ColumnReader, SparseRows, uncached_bytes};
pub(crate) use data_file::OpenFile;
pub use data_file::{DataFile, verify_file};
pub(crate) use dictionary::{copy_runs, materialize, repeat_keys};
pub(crate) use error::damaged;
pub use error::io_error;
pub(crate) use leaf_decoder::Rows;
pub use links::Links;
pub(crate) use list::{manifest_entries, owner_files, owner_range, sort_files};
pub use orphans::check_manifest_is_current;
pub(crate) use orphans::data_files;
pub(crate) use read_ahead::{ReadAhead, prefetch_rows};
pub(crate) use read_history::LastRead;
pub(crate) use reader::{Decoded, ReadOptions, RowRange, RowReader, trim_to_time};
pub use remote::{Moved, open_remote, replace_by_stub};
pub(crate) use writer::{FileSpec, FileWriter};
