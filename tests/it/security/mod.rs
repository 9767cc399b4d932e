//! Sessions, tokens and TLS.

mod sessions;
mod tls;

use crate::support::{Server, pytest};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn logins_and_secrets() {
    pytest(&Server::start(), "test_security.py");
}
