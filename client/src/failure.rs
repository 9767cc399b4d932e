//! Whether a failed call may be repeated.

use std::error::Error as StdError;

use model::{Code, Error};
use tonic::Status;

use crate::refusal::Refusal;
use crate::retry::{is_server_gone, is_transient};

/// When a call may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// The call is idempotent.
    Always,
    /// Only if it certainly had no effect.
    IfNotExecuted,
}

/// A failed attempt.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    is_not_executed: bool,
}

impl Failure {
    pub(crate) fn of(status: &Status) -> Self {
        let error = error_of(status);
        let is_refused = error.code() == Code::NotLeader || proto::status::is_not_executed(status);
        Self { error, is_not_executed: is_refused || was_not_sent(status) }
    }

    /// A failure before the call itself was made, such as that of the login.
    pub(crate) fn not_executed(status: &Status) -> Self {
        Self { error: error_of(status), is_not_executed: true }
    }

    /// Whether repeating the call is safe and may help.
    pub(crate) fn allows(&self, repeat: Repeat) -> bool {
        is_transient(&self.error) && (repeat == Repeat::Always || self.is_not_executed)
    }

    /// The error for the caller, who has to decide about a call that may have been executed.
    pub(crate) fn into_error(self, repeat: Repeat) -> Error {
        if !is_server_gone(&self.error) || self.allows(repeat) {
            return self.error;
        }
        self.error.hint("the statement may or may not have been executed: check before retrying it")
    }
}

/// The error in a status. tonic reports some broken HTTP/2 connections as internal errors.
pub(crate) fn error_of(status: &Status) -> Error {
    if let Some(refusal) = Refusal::of(status) {
        return Error::with(Code::Unreachable, &refusal).hint(refusal.hint());
    }
    if status.code() == tonic::Code::Internal && causes(status).any(|cause| cause.is::<hyper::Error>()) {
        return Error::with(Code::Unreachable, status.message());
    }
    proto::status::from_status(status)
}

/// Whether there was no connection, it closed while the request was queued, or the server declined the HTTP/2 stream.
fn was_not_sent(status: &Status) -> bool {
    causes(status).any(|cause| {
        // A GOAWAY fails only the streams that the server has not accepted.
        let is_declined = |error: &h2::Error| {
            error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
        };
        cause.is::<tonic::ConnectError>()
            || cause.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || cause.downcast_ref().is_some_and(is_declined)
    })
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(status.source(), |&cause| cause.source())
}
