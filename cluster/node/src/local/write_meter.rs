//! Counts the writes of one replica.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use metrics::Counter;
use model::{Code, Error};
use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct WriteMeter {
    pub opened_ns: i64,
    rows: AtomicU64,
    /// The rows of all replicas.
    total_rows: Counter,
    /// Lets a successful write skip locking `error`.
    has_error: AtomicBool,
    error: Mutex<Option<Error>>,
}

impl WriteMeter {
    pub fn new(opened_ns: i64) -> Self {
        Self {
            opened_ns,
            rows: AtomicU64::new(0),
            total_rows: metrics::counter!("tidemark_written_rows_total"),
            has_error: AtomicBool::new(false),
            error: Mutex::default(),
        }
    }

    pub fn record_rows(&self, rows: u64) {
        self.total_rows.increment(rows);
        self.rows.fetch_add(rows, Ordering::Relaxed);
        if self.has_error.load(Ordering::Relaxed) {
            self.set_error(None);
        }
    }

    /// Only disk errors are kept. The others concern one request or end with an election.
    pub fn record_error(&self, error: &Error) {
        if matches!(error.code(), Code::NoDiskSpace | Code::Io) {
            self.set_error(Some(error.clone()));
        }
    }

    pub fn rows(&self) -> u64 {
        self.rows.load(Ordering::Relaxed)
    }

    pub fn error(&self) -> Option<Error> {
        self.error.lock().clone()
    }

    fn set_error(&self, error: Option<Error>) {
        let mut known = self.error.lock();
        self.has_error.store(error.is_some(), Ordering::Relaxed);
        *known = error;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_error_lasts_until_a_write_succeeds() {
        let meter = WriteMeter::new(0);
        meter.record_error(&Error::of(Code::TableNotExist));
        assert!(meter.error().is_none());
        meter.record_error(&Error::of(Code::NoDiskSpace));
        meter.record_error(&Error::of(Code::TableNotExist));
        assert_eq!(meter.error().map(|error| error.code()), Some(Code::NoDiskSpace));
        meter.record_rows(3);
        assert_eq!((meter.rows(), meter.error().is_none()), (3, true));
    }
}
