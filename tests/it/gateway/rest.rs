//! TDengine's REST API.

use crate::support::{Server, pytest, pytest_with};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn requests_and_responses() {
    pytest(&Server::start(), "test_rest.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn taospy_with_pandas_and_sqlalchemy() {
    pytest(&Server::start(), "test_taospy.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn system_tables() {
    pytest(&Server::start(), "test_system_tables.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn every_route_applies_the_same_grants() {
    let server = Server::start_with(&["--postgres", "127.0.0.1:0", "--kafka", "127.0.0.1:0"]);
    let ports = [("TIDEMARK_TEST_POSTGRES", "postgres"), ("TIDEMARK_TEST_KAFKA", "kafka")];
    let variables =
        ports.map(|(variable, name)| (variable, std::ffi::OsStr::new(server.listener(name).unwrap())));
    pytest_with(&server, "test_route_roles.py", &variables);
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn interrupted_requests_lose_nothing() {
    pytest(&Server::start(), "test_interruptions.py");
}
