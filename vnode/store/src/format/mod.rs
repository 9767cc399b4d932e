//! The layout of a data file: Parquet with a table index, block sums and checksums before the footer. Does no I/O.
//!
//! `docs/internals/data-files.md` describes the format.

pub(super) mod block_sums;
pub(super) mod block_sums_reader;
pub(super) mod encode;
pub(super) mod nan_free;
pub(super) mod page_statistics;
pub(super) mod page_width;
pub(super) mod piece_checksums;
pub(super) mod scaled;
pub(super) mod scaling;
pub(super) mod schema;
pub(super) mod table_index;
