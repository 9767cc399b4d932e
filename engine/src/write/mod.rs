//! Writes. INSERT, schemaless and columnar writes all become blocks, which the vnodes validate alike.

mod blocks;
mod insert;
mod schemaless;

pub use blocks::{StartedWrite, WriteTarget};
pub use schemaless::{PointOptions, SchemalessOutcome, SchemalessProtocol, SchemalessWrite};
