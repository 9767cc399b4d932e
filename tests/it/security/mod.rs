//! Sessions, tokens and TLS.

#[cfg(target_os = "linux")]
mod reload;
mod sessions;
#[cfg(target_os = "linux")]
mod terminal;
mod tls;

#[cfg(target_os = "linux")]
#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn logins_and_secrets() {
    use crate::support::{Server, pytest};

    pytest(&Server::start(), "test_security.py");
}
