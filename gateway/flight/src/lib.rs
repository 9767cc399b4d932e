//! Arrow Flight SQL, served on the gRPC port.
//!
//! Each layer imports only those below it:
//!
//! 1. `auth`: authenticates a call before its body is read.
//! 2. `service`: dispatches the commands.
//! 3. `statement`, `ingest`, `catalog`, `server_info`: the commands.
//! 4. `upload`, `result`, `ipc`, `call`, `registry`, `schema`: streams, state and encodings.

mod auth;
mod call;
mod catalog;
mod ingest;
mod ipc;
mod registry;
mod result;
mod schema;
mod server_info;
mod service;
mod statement;
mod upload;

use std::sync::Arc;

use engine::Engine;
use tonic::service::Routes;

use self::auth::FlightSqlServer;

/// The Flight SQL service, for the gRPC port.
#[inline(never)]
#[must_use]
pub fn flight_routes(engine: Arc<Engine>) -> Routes {
    Routes::new(FlightSqlServer::new(engine))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
