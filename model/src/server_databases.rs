//! The databases that the server creates for itself at first use.

/// Holds the log of rejected values.
pub const REJECTED_DATABASE: &str = "_ingest";

/// Whether the server defines the tables of the database `name`.
#[must_use]
pub fn is_server_database(name: &str) -> bool {
    matches!(name, crate::mqtt::DATABASE | "_executor" | REJECTED_DATABASE)
        || name.starts_with(crate::rules::LOG_PREFIX)
}
