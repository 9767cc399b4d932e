//! Why a connection ends.

use std::io;

use model::{Code, Error};
use tokio::time::error::Elapsed;

use crate::codec::Malformed;

#[derive(Debug)]
pub(super) enum End {
    /// The client has left.
    Closed,
    /// The server stops, or the session has ended.
    Stopped,
    /// A request is malformed, too large or of an unknown kind.
    Invalid(&'static str),
    /// A Produce request has waited for so long that its client is about to resend it.
    Overdue,
    /// Kafka's clients take a closed connection as a passing failure, and retry.
    Failed(Error),
}

pub(super) type Handled<T = ()> = Result<T, End>;

impl From<Malformed> for End {
    fn from(malformed: Malformed) -> Self {
        Self::Invalid(malformed.0)
    }
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Failed(Error::with(Code::Io, error))
    }
}

impl From<Elapsed> for End {
    fn from(_: Elapsed) -> Self {
        Self::Failed(Error::text(Code::RequestTimeout, "the client is idle or has stalled"))
    }
}
