//! The databases that the server creates for itself at first use.

/// Holds the log of rejected values.
pub const REJECTED_DATABASE: &str = "_ingest";

/// Holds the events and dead letters of integrations and sources.
pub const EXECUTOR_DATABASE: &str = "_executor";

/// Whether the server defines the tables of the database `name`.
#[must_use]
pub fn is_server_database(name: &str) -> bool {
    matches!(name, crate::mqtt::DATABASE | EXECUTOR_DATABASE | REJECTED_DATABASE)
        || name.starts_with(crate::rules::LOG_PREFIX)
}
