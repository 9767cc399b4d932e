//! Reads memtables in the shape of a file: in runs of one table, with dictionaries and block sums.
//!
//! `layout` orders the rows of a chunk by table and time, and `gather` copies one page of a column in that order. The
//! `reader` keeps both in the page cache. A `direct` scan reads the tables that need no merge, and a `source` feeds the
//! others to one.

mod direct;
mod gather;
mod layout;
mod reader;
mod source;

pub(super) use direct::ChunkScan;
pub(super) use reader::{ChunkRows, chunks_of, has_room_for_layouts};
pub(crate) use source::ChunkSource;
