//! The protocols of existing clients. Most of these tests run real clients from `tests/clients`.

mod departure;
mod flight;
#[cfg(target_os = "linux")]
mod influxql;
#[cfg(target_os = "linux")]
mod kafka;
pub(crate) mod kafka_wire;
mod listener;
mod metrics;
#[cfg(target_os = "linux")]
mod postgres;
#[cfg(target_os = "linux")]
mod readiness;
#[cfg(target_os = "linux")]
mod rest;
#[cfg(target_os = "linux")]
mod schemaless;
#[cfg(target_os = "linux")]
mod websocket;
