//! What the routes of the HTTP port share: connections, limits, credentials and the origin check.
//!
//! This crate has no routes. The APIs, InfluxQL, the console and MQTT over WebSocket build on it, so none of them
//! depends on another.
//!
//! Each module imports only those after it:
//!
//! 1. [`agent`]: the login and the errors of InfluxDB's clients and other metric agents.
//! 2. `server`, `origin`, `body`: serve connections, check requests and read their bodies.
//! 3. `socket`, `unread`, `departure`, `auth`, `params`, `response`, `batch`, `fragmenter`: the parts of a connection,
//!    a request, a result and a WebSocket.
//! 4. `state`: the settings and services that handlers get.

pub mod agent;
mod auth;
mod batch;
mod body;
mod departure;
mod fragmenter;
mod origin;
mod params;
mod response;
mod server;
mod socket;
mod state;
mod unread;

pub use auth::{Authorization, AuthorizationError};
pub use batch::plain_arrays;
pub use body::{BodyLimit, is_broken_off, read_body, read_body_within};
pub use departure::Departure;
pub use fragmenter::{FRAGMENT_BYTES, Fragmenter};
pub use origin::{check_origins, foreign_origin};
pub use params::{Params, parse_zone};
pub use response::{
    GZIP_BYTES_MIN, accepts_gzip, describe, json, refusal, status_of, with_note, with_retry_after,
};
pub use server::{Peer, serve};
pub use state::{Gateway, Mount, Settings};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
