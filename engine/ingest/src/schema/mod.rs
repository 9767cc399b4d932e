//! The schema that the values of one table need.
//!
//! Names, types and limits are checked for each value, so that one value cannot fail the schema change of the others.

mod admit;
mod cache;
mod changes;
mod errors;
mod lookup;
mod needed;

pub use admit::Admitted;
pub use cache::SchemaCache;
pub(crate) use lookup::Spelling;
pub use needed::{NeededSchema, SchemaRules, Style};
