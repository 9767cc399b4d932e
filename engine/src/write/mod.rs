//! Writes. INSERT, line protocol and columnar writes all become blocks, and share one path from there.

mod blocks;
mod insert;
mod lines;

pub use blocks::{StartedWrite, WriteTarget};
