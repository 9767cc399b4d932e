//! Conversion between our errors and those of DataFusion.

use datafusion::common::DataFusionError;
use model::{Code, Error};

/// Converts a DataFusion error. An error wrapped by [`to_datafusion`] comes back unchanged.
pub(crate) fn from_datafusion(error: DataFusionError) -> Error {
    match error.find_root() {
        DataFusionError::External(inner) => match inner.downcast_ref::<Error>() {
            Some(ours) => ours.clone(),
            None => Error::internal(&error),
        },
        DataFusionError::ResourcesExhausted(text) => {
            Error::with(Code::OutOfMemory, format_args!("running queries exceed query_memory_bytes: {text}"))
        }
        _ => Error::internal(&error),
    }
}

/// Wraps an error so that it passes through DataFusion.
pub(crate) fn to_datafusion(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}
