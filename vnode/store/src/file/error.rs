//! Errors for data files. Each one names the file.

use std::fmt::Display;
use std::io;
use std::path::Path;

use model::{Code, Error};

/// The hint of every error about a damaged file.
pub(super) const REMEDY: &str = "a replicated vgroup repairs itself; otherwise restore the file from a backup and restart, \
    or give up its rows with DROP DAMAGED FILE 'name' ON VGROUP id; other time ranges work";

/// An I/O failure. One alone is not corruption, because the stored bytes may be intact.
pub fn io_error(action: &str, path: &Path, error: io::Error) -> Error {
    let code = if wal::is_out_of_space(&error) { Code::NoDiskSpace } else { Code::Io };
    Error::with(code, format!("cannot {action} {}: {error}", path.display())).caused_by(error)
}

/// The file is corrupt.
pub(crate) fn damaged(path: &Path, what: impl Display) -> Error {
    Error::with(Code::Damaged, format!("data file {}: {what}", path.display())).hint(REMEDY)
}
