//! Turns loosely typed messages into rows. Line protocol, OpenTSDB, Prometheus, MQTT and rule chains share its rules.
//!
//! A writer passes each value to a [`NeededSchema`], which converts it for its column, rejects it, or notes that the
//! table must change. If it must, the writer has the engine change it and starts again. So rows are always written from
//! a pass that changed nothing. This crate does no I/O and reads no clock.
//!
//! A module imports only those that are listed after it:
//!
//! 1. [`points`], [`messages`]: typed points and loosely typed messages become rows.
//! 2. `schema`, [`identity`]: the columns that values need, and the limits of a table; the table of a series.
//! 3. `convert`: what a column of each type makes of a value.
//! 4. `rejected`, `time`: rejected values, and times.
//! 5. `names`, `value`: stored names, and values before they have a column.

mod convert;
pub mod identity;
pub mod messages;
mod names;
pub mod points;
mod rejected;
mod schema;
mod time;
mod value;

pub use convert::ValueRules;
pub use convert::loose::{is_quoted_number, names_version};
pub use names::{
    FoundStable, MESSAGE_TIME, NO_COLUMN, NO_TAG, POINT_TIME, POINT_VALUE, RETENTION_POLICY, Role,
    find_stable, matching_column, stored_column, stored_policy, written_name,
};
pub use rejected::RejectedValue;
pub use schema::{Admitted, NeededSchema, SchemaCache, SchemaRules, Style};
pub use time::TimeRules;
pub use value::{Datum, MISSING_WORDS, Scalar};

#[cfg(test)]
mod tests;
