//! Converts the errors of reading the WAL into errors for clients.

use model::{Code, Error};
use wal::WalError;

pub(super) fn of_wal(e: WalError) -> Error {
    let code = match &e {
        e if e.is_damage() => Code::Damaged,
        WalError::Io { .. } => Code::Io,
        _ => Code::Internal,
    };
    Error::with(code, &e).caused_by(e)
}
