//! How far a failure reaches.

use std::io;

use crate::errors::PgError;

/// Why a message was not handled to its end.
#[derive(Debug)]
pub(super) enum Failure {
    /// The statement has failed, and the connection goes on.
    Error(PgError),
    /// The connection ends with this error.
    Fatal(PgError),
    /// The connection ends, and the client expects no answer.
    Closed,
}

pub(super) type Handled<T = ()> = Result<T, Failure>;

impl Failure {
    /// The client has broken the protocol.
    pub fn protocol(message: impl Into<String>) -> Self {
        Self::Fatal(
            PgError::new("08P01", message).hint("this port speaks PostgreSQL's protocol, version 3.0"),
        )
    }

    /// Turns the place of an error in `statement`, which is a slice of `script`, into a position in `script`.
    pub fn positioned(self, script: &str, statement: &str) -> Self {
        let start = statement.as_ptr().addr().wrapping_sub(script.as_ptr().addr());
        match self {
            Self::Error(error) => {
                Self::Error(error.positioned(script.get(..start).unwrap_or_default(), statement))
            }
            other => other,
        }
    }
}

impl From<PgError> for Failure {
    fn from(error: PgError) -> Self {
        Self::Error(error)
    }
}

impl From<model::Error> for Failure {
    fn from(error: model::Error) -> Self {
        Self::Error(error.into())
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        tracing::debug!(%error, "a PostgreSQL connection has failed");
        Self::Closed
    }
}
