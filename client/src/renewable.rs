//! Credentials that change while a connection is open.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::ServerCertVerifier;

/// Takes the place of settings, for an executor that reloads its files. Not part of the SDK's stable interface.
#[derive(Clone, Default)]
pub struct Renewable {
    /// Returns the current password. After a change, the next call logs in again.
    pub password: Option<Arc<dyn Fn() -> String + Send + Sync>>,
    /// Checks the certificates of servers, if the settings ask for TLS.
    pub verifier: Option<Arc<dyn ServerCertVerifier>>,
}
