//! The ways in which a call on a connection fails.

use std::time::Duration;

const CONNECT_HINT: &str = "check the server, and host, port, ssl and credentials";

/// Why a call on a connection has ended early.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::sink) enum Failure {
    /// The connection has ended, or the server has broken the protocol.
    Lost(String),
    /// The server has refused something without saying what. The connection can be used again.
    Rejected(String),
    /// The server takes no messages at present.
    Unavailable { cause: String, hint: &'static str },
}

impl Failure {
    /// The server has not answered for `waited`.
    pub(in crate::sink) fn stalled(waited: Duration) -> Self {
        let cause = format!("no answer within {} ms", waited.as_millis());
        Self::Unavailable { cause, hint: "check the server, or raise packProcessingTimeoutMs" }
    }

    pub(super) fn cause_and_hint(&self) -> (&str, &'static str) {
        match self {
            Self::Lost(cause) | Self::Rejected(cause) => (cause, CONNECT_HINT),
            Self::Unavailable { cause, hint } => (cause, hint),
        }
    }
}
