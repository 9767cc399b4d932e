//! Sessions, tokens and TLS.

mod sessions;
mod tls;

use crate::support::{Server, pytest};

#[test]
fn logins_and_secrets() {
    pytest(&Server::start(), "test_security.py");
}
