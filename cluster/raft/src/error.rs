//! From the log's and openraft's errors to the one table of codes.

use model::{Code, Error};
use openraft::RaftTypeConfig;
use openraft::errors::{Fatal, RaftError};
use wal::WalError;

/// What a user is told about an error of the log.
pub(crate) fn of_wal(error: WalError) -> Error {
    let code = match &error {
        e if e.is_out_of_space() => Code::NoDiskSpace,
        WalError::Io { .. } | WalError::Poisoned { .. } => Code::Io,
        WalError::Damaged(_) => Code::Damaged,
        WalError::NewerFormat { .. } | WalError::UnknownKind { .. } => Code::NewerFormat,
        WalError::TooLarge { .. } => Code::SqlTooLong,
        WalError::Purged { .. } => Code::OutOfRange,
        _ => Code::Internal,
    };
    Error::with(code, &error).caused_by(error)
}

/// What a user is told about an I/O error of one of the group's own files.
pub(crate) fn of_io(what: &str, error: std::io::Error) -> Error {
    let code = if wal::is_out_of_space(&error) { Code::NoDiskSpace } else { Code::Io };
    Error::with(code, format_args!("{what}: {error}")).caused_by(error)
}

/// Why openraft's core ended.
pub(crate) fn of_fatal<C: RaftTypeConfig>(error: Fatal<C>) -> Error {
    match error {
        Fatal::StorageError(e) => Error::with(Code::Io, &e).caused_by(e),
        Fatal::Stopped => Error::with(Code::ShuttingDown, "raft group has stopped"),
        Fatal::Panicked => Error::internal("raft core panicked"),
    }
}

/// As [`of_fatal`], for calls that have no error of their own.
pub(crate) fn of_raft<C: RaftTypeConfig>(error: RaftError<C>) -> Error {
    match error {
        RaftError::Fatal(fatal) => of_fatal(fatal),
        RaftError::APIError(never) => match never {},
    }
}

/// A blocking task that did not come to its end: it panicked, or the server stops and does not begin with it.
#[must_use]
pub fn of_join(error: tokio::task::JoinError) -> Error {
    if error.is_cancelled() {
        return Error::with(Code::ShuttingDown, "task was cancelled before it started");
    }
    Error::internal("blocking task failed").caused_by(error)
}

/// Leadership ended while a proposal was in the log and not yet applied.
pub(crate) fn outcome_unknown(group: u32) -> Error {
    Error::with(Code::OutcomeUnknown, format_args!("group={group}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_that_a_stop_kept_from_beginning_has_not_failed() {
        let kept = tokio::spawn(std::future::pending::<()>());
        kept.abort();
        assert_eq!(of_join(kept.await.unwrap_err()).code(), Code::ShuttingDown);
        let failed = tokio::spawn(async { panic!("in the work") });
        assert_eq!(of_join(failed.await.unwrap_err()).code(), Code::Internal);
    }
}
