//! Decoders for the pages of flat Parquet columns. They do no I/O, and return `None` for invalid bytes.
//!
//! The encodings are specified at <https://parquet.apache.org/docs/file-format/data-pages/encodings/>. Decision 15
//! says why the `parquet` crate's Arrow reader is not used.

mod bit_pack;
pub(super) mod booleans;
mod delta;
pub(super) mod header;
mod hybrid;
pub(super) mod nulls;
pub(super) mod numbers;
pub(super) mod outliers;
pub(super) mod page;
pub(super) mod text;
mod varint;
