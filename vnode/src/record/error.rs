//! Errors in encoding and decoding record bodies.

/// Why bytes are not the body they should be, or a body cannot be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The bytes end too early.
    #[error("record body is cut short: at={at} have={have}")]
    Truncated {
        /// Where more was needed.
        at: usize,
        /// Length of the body.
        have: usize,
    },
    /// A format number that this version does not know.
    #[error("record body has an unknown format: format={0}")]
    Format(u8),
    /// Numbers that contradict each other.
    #[error("record body is not valid: {0}")]
    Invalid(&'static str),
    /// Columns that are no frame.
    #[error("rows of a record body: {0}")]
    Frame(#[from] proto::frame::FrameError),
    /// A small body that does not decode.
    #[error("record body does not decode: {0}")]
    Small(#[from] postcard::Error),
}

impl From<RecordError> for model::Error {
    fn from(e: RecordError) -> Self {
        Self::with(model::Code::Damaged, &e).caused_by(e)
    }
}
