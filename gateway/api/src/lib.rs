//! The protocols of existing clients, as adapters over the engine and its services.
//!
//! An adapter authenticates, decodes a request, calls the engine and encodes the result. It never builds SQL text from a
//! request, and leaves authorization to the engine. The web console and the native gRPC service are crates of their own.
//!
//! Each module imports only those after it:
//!
//! 1. `routes`: the route table of the HTTP port.
//! 2. `flight`, `mqtt`, `ws`, `influxdb`, `opentsdb`, `prometheus`, `rest`, `dead_letters`, `integrations`, `rules`,
//!    `monitoring`, `readiness`: one module for each protocol.
//! 3. `agents`, `api`, `fragmenter`: what is shared by the protocols of metric agents, by the JSON APIs and by WebSockets.

mod agents;
mod api;
mod dead_letters;
mod flight;
mod fragmenter;
mod influxdb;
mod integrations;
mod monitoring;
mod mqtt;
mod opentsdb;
mod prometheus;
mod readiness;
mod rest;
mod routes;
mod rules;
mod ws;

pub use flight::flight_routes;
pub use gateway_http::Settings;
pub use monitoring::install_metrics;
pub use mqtt::{MqttIngest, MqttNumbers, MqttServer, MqttSettings, MqttTransport};
pub use routes::{serve, serve_metrics};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
