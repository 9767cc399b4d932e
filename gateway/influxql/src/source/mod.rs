//! All reading through the engine. A measurement is a super table, and each of its child tables is a series of InfluxDB.
//!
//! A read first lists the tables that pass the conditions on tags, and groups and orders them. It then queries them by name.
//! The names and the time range are parameters of the engine's cached plans, and tag values are not. So one plan serves all
//! hosts of a dashboard, regular expressions keep Go's syntax, and rows are never sorted by text.
//!
//! From the top: `lookup` finds measurements, and `keys` their fields. `points` and `aggregates` describe a read as a `scan`,
//! which `stream` runs over the `series` that `tables` has listed. `condition` divides a filter among the listing, the dialect
//! and this module.

mod aggregates;
mod batches;
mod cells;
mod condition;
mod delete;
mod foreign_rows;
mod keys;
mod lookup;
mod measurement;
mod points;
mod policy;
mod request;
mod rows;
mod scan;
mod series;
mod state;
mod stored;
mod stream;
mod tables;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use aggregates::aggregates;
pub(crate) use delete::deletions;
pub(crate) use foreign_rows::{expiring_foreign_table, foreign_stable, normal_tables};
pub(crate) use keys::{keep_fields_of_policy, schema, without_values};
pub(crate) use lookup::{check_count, measurements, require_policy, writable};
pub(crate) use measurement::{Measurement, Purpose};
pub(crate) use points::points;
pub(crate) use policy::{has_points, in_stored_policy, listed_policies, policies, stored_policies};
pub(crate) use request::{Aggregates, Batch, Points, Read};
pub(crate) use stored::{has_rows, remove_empty};
pub(crate) use stream::Stream;
pub(crate) use tables::{Tables, tables};
