//! The limits of one message, and the errors for what cannot be stored.

use std::fmt::Display;

use model::{Code, Error, Result};

/// The most rows that one message may hold. Fewer rows with a timestamp fit into 1 MiB.
pub const MESSAGE_ROWS_MAX: usize = 100_000;

/// The most memory that the rows of one message may take. A template can repeat a long value in each row.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The error for a malformed message, or for a malformed part of one.
pub fn bad_payload(detail: impl Display) -> Error {
    Error::with(Code::MqttPayload, detail)
        .hint("`tidemark manual mqtt-storing` lists the payload formats and types")
}

/// Fails if `count` is above `max`.
pub fn check_size(what: impl Display, count: usize, max: usize) -> Result<()> {
    if count <= max {
        return Ok(());
    }
    Err(Error::with(Code::MqttTooLarge, format_args!("{what}={count} limit={max}"))
        .hint("send less in one message; `tidemark manual mqtt-storing` lists the limits"))
}
