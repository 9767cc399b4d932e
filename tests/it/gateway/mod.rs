//! The protocols of existing clients. Most of these tests run real clients from `tests/clients`.

mod flight;
mod listener;
mod metrics;
mod rest;
mod schemaless;
mod websocket;
