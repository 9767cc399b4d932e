//! Passes internal errors through the Parquet crate's error type.

use parquet::errors::ParquetError;

/// The file's writer reports this as an internal error again.
pub(super) fn internal(error: model::Error) -> ParquetError {
    ParquetError::External(Box::new(error))
}
