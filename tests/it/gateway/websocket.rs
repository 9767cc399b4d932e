//! TDengine's WebSocket protocol.

use crate::support::{Server, pytest};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn python_connector() {
    pytest(&Server::start(), "test_taosws.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn quiet_topics() {
    pytest(&Server::start(), "test_ws_quiet.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn prepared_statements() {
    pytest(&Server::start(), "test_ws_stmt.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn replayed_queries() {
    pytest(&Server::start(), "test_ws_replay.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn replayed_subscriptions() {
    pytest(&Server::start(), "test_ws_tmq.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn limits() {
    pytest(&Server::start(), "test_ws_limits.py");
}
