//! The protocols of existing clients, as adapters over the engine.
//!
//! An adapter authenticates, decodes a request, calls the engine and encodes the result. It never builds SQL text from a
//! request, and leaves authorization to the engine. The wire quirks of other products are confined to this crate.
//!
//! Each layer imports only those below it:
//!
//! 1. `routes`: the route table of the HTTP port.
//! 2. One module for each protocol, and the web `console`. Those of metric agents share `ingest`.
//! 3. `http`: connections, limits, credentials and the origin check.
//! 4. `batch`, `state`, [`text`]: what the protocols share.

mod api;
mod batch;
mod console;
mod flight;
mod http;
mod influxdb;
mod ingest;
mod integrations;
mod monitoring;
mod mqtt;
mod opentsdb;
mod prometheus;
mod rest;
mod routes;
mod rules;
mod state;
pub mod text;
mod ws;

pub use flight::FlightSqlServer;
pub use monitoring::install_metrics;
pub use mqtt::{MqttIngest, MqttNumbers, MqttServer, MqttSettings};
pub use routes::{serve, serve_metrics};
pub use state::Settings;
