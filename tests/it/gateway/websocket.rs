//! TDengine's WebSocket protocol.

use crate::support::{Server, pytest};

#[test]
fn python_connector() {
    pytest(&Server::start(), "test_taosws.py");
}

#[test]
fn prepared_statements() {
    pytest(&Server::start(), "test_ws_stmt.py");
}

#[test]
fn replayed_queries() {
    pytest(&Server::start(), "test_ws_replay.py");
}

#[test]
fn replayed_subscriptions() {
    pytest(&Server::start(), "test_ws_tmq.py");
}

#[test]
fn limits() {
    pytest(&Server::start(), "test_ws_limits.py");
}
