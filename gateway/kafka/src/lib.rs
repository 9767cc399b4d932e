//! The Kafka protocol: stock clients consume topics, and write through mappings.
//!
//! This crate does not bind ports and stores nothing: an offset is a row number in a vgroup's WAL. It has no
//! transactions. Each layer imports only those below it:
//!
//! 1. `listener`: accepts connections up to the limit.
//! 2. `connection`: frames, login, and the order of responses.
//! 3. `fetch`, `groups`, `produce`, `metadata`, `admin`, `unsupported`: each decodes and answers its requests.
//! 4. `topics`, `brokers`: the topics and nodes that a client sees.
//! 5. `request`, `api`: a request with its client, and the kinds and versions of requests.
//! 6. `batch`, `codec`, `errors`: record batches, primitive types and error codes.

mod admin;
mod api;
mod batch;
mod brokers;
mod codec;
mod connection;
mod errors;
mod fetch;
mod groups;
mod listener;
mod metadata;
mod produce;
mod request;
mod topics;
mod unsupported;

pub use self::listener::{Settings, coordinate, serve};

#[cfg(test)]
mod tests;
