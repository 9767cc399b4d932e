//! A command as the body of a log record. One log may hold both formats.
//!
//! ```text
//! format 1:  postcard, which begins with the variant number (0 to 24)
//! format 2:  0xFF, 2, the message `Command`
//! ```

use model::{Code, Error, Result};
use stored_types::pb::mnode as pb;

use super::v1;
use crate::state::Command;

/// Precedes a format number. No command of format 1 begins with it.
const VERSIONED: u8 = 0xFF;
const FORMAT: u8 = 2;

impl Command {
    /// The record body.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [vec![VERSIONED, FORMAT], stored_types::v2::encode::<pb::Command, _>(self)].concat()
    }

    /// Reads a record body.
    ///
    /// # Errors
    /// [`Code::NewerFormat`]: the log has verified the checksum, so a later release wrote whatever does not decode.
    pub fn decode(body: &[u8]) -> Result<Self> {
        let decoded = match body {
            [VERSIONED, FORMAT, message @ ..] => stored_types::v2::decode::<pb::Command, _>(message),
            [VERSIONED, format, ..] => Err(stored_types::invalid(format_args!("format={format}"))),
            _ => stored_types::v1::decode::<v1::Command, _>(body),
        };
        decoded.map_err(|e| Error::with(Code::NewerFormat, "record of the metadata log").caused_by(e))
    }
}
