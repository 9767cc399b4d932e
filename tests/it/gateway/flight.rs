//! Arrow Flight SQL.

use crate::support::{Server, pytest};

#[test]
fn adbc_driver() {
    pytest(&Server::start(), "test_flight_adbc.py");
}

#[test]
fn tickets_handles_and_credentials() {
    pytest(&Server::start(), "test_flight_protocol.py");
}
