//! Writes. INSERT, schemaless and columnar writes all become blocks, which the vnodes validate alike.

mod blocks;
mod device_columns;
mod file;
mod guessed_key;
mod hidden_key;
mod insert;
mod key_change;
mod keyless;
mod load_keys;
mod replaced;
mod schemaless;
mod select;
mod standard_values;
mod statement;
mod stored_rows;
mod template;
mod written;

pub use blocks::{StartedWrite, WriteTarget};
pub use schemaless::{
    PointOptions, RejectedPoint, SchemalessOutcome, SchemalessProtocol, SchemalessWrite, TimeChooser,
};
pub(crate) use select::InsertSelect;
pub use template::LoadProgress;
pub(crate) use template::{chunks, run_planning};
pub use written::Written;
