//! Remembers that a data file is corrupt.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Code, Error, Result};
use query::source::TimeRange;

/// The first corruption that was detected in a file, when it was opened or by any later read.
#[derive(Debug)]
pub(super) struct Damage {
    path: PathBuf,
    time: TimeRange,
    error: OnceLock<Error>,
    /// A read has failed with an I/O error, which may be a bad sector.
    is_suspect: AtomicBool,
}

impl Damage {
    pub(super) fn new(path: PathBuf, time: TimeRange) -> Self {
        Self { path, time, error: OnceLock::new(), is_suspect: AtomicBool::new(false) }
    }

    pub(super) fn get(&self) -> Option<&Error> {
        self.error.get()
    }

    /// Whether a read has failed since the last call, and the file is not known to be damaged.
    pub(super) fn take_read_failure(&self) -> bool {
        self.is_suspect.swap(false, Ordering::Relaxed) && self.get().is_none()
    }

    /// Records a `Damaged` error, and adds the file's time range to it.
    pub(super) fn record<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|error| {
            if error.code() == Code::Io {
                self.is_suspect.store(true, Ordering::Relaxed);
            }
            if error.code() != Code::Damaged {
                return error;
            }
            let TimeRange { first, last_inclusive: last } = self.time;
            let error = self.error.get_or_init(|| {
                tracing::error!(path = %self.path.display(), first, last, %error, "data file is damaged, its time range cannot be read");
                Error::text(Code::Damaged, format!("{}; rows with timestamps from {first} to {last} cannot be read", error.message()))
                    .hint(super::error::REMEDY)
            });
            error.clone()
        })
    }
}
