//! The reasons that code acts on where an error's [`Code`] does not tell them apart.
//!
//! Clients know the codes, and the released form of an error has no field for a reason. So a reason travels as a phrase in the
//! message, which only this file writes and reads. Give a new case a code of its own instead.

use crate::{Code, Error};

/// Why an error with a shared code arose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorReason {
    /// A rollback is restoring one of the request's tables. Requests for other tables can succeed.
    TableHeld,
    /// The requester's claim on a table has ended, and the request has changed nothing.
    ClaimLost,
    /// The stored values could not be read, so it is unknown whether they fit a column's new type.
    ValuesUnchecked,
    /// A consumer was removed from its group because it sent no heartbeat.
    SessionTimeout,
    /// A consumer was removed from its group because it did not poll.
    PollTimeout,
}

impl ErrorReason {
    const ALL: [Self; 5] =
        [Self::TableHeld, Self::ClaimLost, Self::ValuesUnchecked, Self::SessionTimeout, Self::PollTimeout];

    /// The code and the phrase, as release 0.4.0 sends and reads them.
    const fn encoding(self) -> (Code, &'static str) {
        match self {
            // `Conflict` would make a node resend all its queued writes.
            Self::TableHeld => (Code::Overloaded, "a rollback is restoring table "),
            Self::ClaimLost => (Code::StreamFenced, "another client has changed "),
            Self::ValuesUnchecked => {
                (Code::LossyTypeChange, "cannot check that the stored values fit the new type: ")
            }
            Self::SessionTimeout => (Code::ConsumerNotExist, "no heartbeat within session.timeout.ms="),
            Self::PollTimeout => (Code::ConsumerNotExist, "no poll within max.poll.interval.ms="),
        }
    }

    /// An error with this reason. `detail` completes its message.
    #[must_use]
    pub fn error(self, detail: impl std::fmt::Display) -> Error {
        self.error_after("", detail)
    }

    /// Like [`Self::error`], with a message that begins with `context`.
    #[must_use]
    pub fn error_after(self, context: &str, detail: impl std::fmt::Display) -> Error {
        let (code, phrase) = self.encoding();
        Error::text(code, format!("{context}{phrase}{detail}"))
    }
}

impl Error {
    /// The reason, if the error has one. It survives transport, and context that is added to the message.
    #[must_use]
    pub fn reason(&self) -> Option<ErrorReason> {
        ErrorReason::ALL.into_iter().find(|reason| {
            let (code, phrase) = reason.encoding();
            self.code() == code && self.message().contains(phrase)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_survives_added_context_and_transport() {
        for reason in ErrorReason::ALL {
            let error = reason.error_after("vgroup=2: ", "7").about("database=power");
            let sent: Error = postcard::from_bytes(&postcard::to_vec(&error).unwrap()).unwrap();
            assert_eq!(sent.reason(), Some(reason));
            assert_eq!(Error::of(error.code()).reason(), None);
            assert_eq!(Error::internal(error.message()).reason(), None);
        }
    }
}
