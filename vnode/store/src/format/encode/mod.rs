//! Encodes rows as Parquet column chunks.
//!
//! The encoders are our own because they choose by measured size and decoding cost as pages are written, and compress
//! the parts of a page separately. The layers are row group, column (`numbers`, `text`, `library`), chunk and page.

mod bit_packing;
mod chunk;
mod compression;
mod error;
mod library;
mod numbers;
mod physical;
mod recent_keys;
mod row_group;
mod selector;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use chunk::PAGE_ROWS;
pub use compression::CompressionLevels;
pub(crate) use row_group::{Layout, RowGroupEncoder};
