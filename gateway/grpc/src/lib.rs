//! The gRPC adapter: turns messages into engine calls, and errors into statuses.
//!
//! It does not bind ports, and leaves authorization to the engine. Each layer imports only those below it:
//!
//! 1. `server`: the limits, the interceptors, and the list of services.
//! 2. `consume_route`, `session_route`: the calls that need more than a generated server.
//! 3. `session`, `sql`, `writer`, `subscription`, `backup`, `executor`, `influx`: one service each.
//! 4. `failover`, `in_flight`, `pause`, `call`: what the services share.
//! 5. `memory`, `handshake`: the budget for clients, and TLS.

mod backup;
mod call;
mod consume_route;
mod executor;
mod failover;
#[cfg(test)]
mod frozen_tests;
mod handshake;
mod in_flight;
mod influx;
mod memory;
mod pause;
mod server;
mod session;
mod session_route;
mod sql;
mod subscription;
mod writer;

pub use self::executor::{decode_body, encode_body};
pub use self::influx::DefineInflux;
pub use self::server::{discover, serve};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
