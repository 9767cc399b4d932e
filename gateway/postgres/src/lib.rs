//! The PostgreSQL protocol: standard SQL for psql, Grafana, BI tools and drivers.
//!
//! This crate does not bind ports, and leaves authorization to the engine. It has no transactions, and parameters
//! never become SQL text. Each layer imports only those below it:
//!
//! 1. `listener`: accepts connections up to the limit.
//! 2. `connection`: login, the simple and extended protocols, portals and cancellation.
//! 3. `statements`: classifies and runs statements, and keeps the settings and the transaction status.
//! 4. `copy`, `catalog`: COPY in both directions, and queries on `pg_catalog`.
//! 5. `values`, `tokens`: PostgreSQL's types in text and binary, and the tokens of a script or statement.
//! 6. `errors`: SQLSTATE codes, and the fields of an error or notice.

mod catalog;
mod connection;
mod copy;
mod errors;
mod listener;
mod statements;
mod tokens;
mod values;

pub use self::listener::{Settings, serve};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
        assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), "connection").unwrap(), [""; 0]);
    }
}
