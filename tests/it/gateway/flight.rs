//! Arrow Flight SQL.

use crate::support::{Server, pytest};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn adbc_driver() {
    pytest(&Server::start(), "test_flight_adbc.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn tickets_handles_and_credentials() {
    pytest(&Server::start(), "test_flight_protocol.py");
}
