//! Errors in encoding and decoding record bodies.

/// A record body cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The bytes end too early.
    #[error("record body is truncated: at={at} have={have}")]
    Truncated {
        /// Offset of the failed read.
        at: usize,
        /// Length of the body.
        have: usize,
    },
    /// A format number that this version does not know.
    #[error("record body has an unknown format: format={0}")]
    Format(u8),
    /// Inconsistent or out-of-range fields.
    #[error("record body is not valid: {0}")]
    Invalid(&'static str),
    /// An invalid columnar frame.
    #[error("record body has invalid rows: {0}")]
    Frame(#[from] proto::frame::FrameError),
    /// An invalid postcard body.
    #[error("cannot decode record body: {0}")]
    Small(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>),
    /// A broken invariant, which says nothing about the bytes. Boxed, so that the results of decoders stay small.
    #[error(transparent)]
    Internal(Box<model::Error>),
}

impl RecordError {
    pub(crate) fn internal(error: model::Error) -> Self {
        Self::Internal(Box::new(error))
    }
}

impl From<RecordError> for model::Error {
    fn from(e: RecordError) -> Self {
        match e {
            RecordError::Internal(error) => *error,
            e => Self::with(model::Code::Damaged, &e).caused_by(e),
        }
    }
}
