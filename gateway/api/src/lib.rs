//! The APIs of the HTTP port, as adapters over the engine and its services.
//!
//! An adapter authenticates, decodes a request, calls the engine and encodes the result. It never builds SQL text from a
//! request, and leaves authorization to the engine. The web console is a crate of its own.
//!
//! Each module imports only those after it:
//!
//! 1. `routes`: the route table of the HTTP port.
//! 2. `ws`, `influxdb`, `opentsdb`, `prometheus`, `rest`, `dead_letters`, `integrations`, `rules`,
//!    `monitoring`, `readiness`: one module for each protocol.
//! 3. `agents`, `api`: what is shared by the protocols of metric agents, and by the JSON APIs.

mod agents;
mod api;
mod dead_letters;
mod influxdb;
mod integrations;
mod monitoring;
mod opentsdb;
mod prometheus;
mod readiness;
mod rest;
mod routes;
mod rules;
mod ws;

pub use gateway_http::Settings;
pub use monitoring::install_metrics;
pub use routes::{serve, serve_metrics};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
