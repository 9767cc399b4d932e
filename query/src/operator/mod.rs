//! Operators that DataFusion lacks: scans of vnodes, FILL, limits inside partitions.

pub(crate) mod fair;
pub(crate) mod fill;
pub(crate) mod node;
mod once;
mod partial;
pub(crate) mod partition;
pub(crate) mod plain;
pub(crate) mod pushdown;
pub(crate) mod runs;
pub(crate) mod scan;
pub(crate) mod sides;
pub(crate) mod sums;
pub(crate) mod tables;

pub use scan::table_batch;
