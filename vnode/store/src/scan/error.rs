//! The error of a running scan.

use datafusion::error::DataFusionError;
use model::Error;

/// Why a scan failed.
#[derive(Debug)]
pub(crate) enum ScanError {
    Store(Error),
    /// A filter failed on a row. The error stays as it is, because each SQL mode has its own codes for it.
    Filter(DataFusionError),
}

impl From<Error> for ScanError {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

impl From<ScanError> for DataFusionError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Store(error) => Self::External(Box::new(error)),
            ScanError::Filter(error) => error,
        }
    }
}
