//! Turns a batch into messages, within the memory budget and off the I/O threads.

use engine::{Engine, RequestMemory};
use model::Error;
use model::source_pack::Messages;

use crate::batch::read::{Batch, Records, Refusal};
use crate::codec::Malformed;
use crate::errors::ErrorCode;

/// Records up to this size are read in less time than a switch of threads takes.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// What keeps a batch from being stored.
pub(super) enum Fault {
    Refused(Refusal),
    /// It ends the connection.
    Fatal(Malformed),
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Refused(failure(&error))
    }
}

/// The answer to an error of the server. Any other cause than these two can pass, such as DDL during the write. A dropped
/// mapping or database gets its own error when the batch is sent again.
pub(super) fn failure(error: &Error) -> Refusal {
    let code = match ErrorCode::of(error) {
        code @ (ErrorCode::TopicAuthorizationFailed | ErrorCode::MessageTooLarge) => code,
        _ => ErrorCode::NotLeaderOrFollower,
    };
    Refusal::new(code, error.to_string())
}

/// The records of a valid batch.
pub(super) struct Content {
    pub messages: Messages,
    pub fingerprint: u64,
    /// Covers the messages until they are stored.
    pub memory: RequestMemory,
}

/// `bytes_left` is what the request's records may still have without compression.
pub(super) async fn content(
    engine: &Engine,
    batch: Batch,
    topic: &str,
    bytes_left: &mut usize,
) -> Result<Content, Fault> {
    let (records, _decompressed) = decompress(engine, batch, bytes_left).await?;
    let memory = engine.reserve_request(records.memory_bytes()).await?;
    let (topic, fingerprint) = (topic.to_owned(), records.fingerprint);
    let messages = compute(engine, records.bytes(), move || records.messages(&topic)).await?;
    Ok(Content { messages: messages.map_err(Refusal::from)?, fingerprint, memory })
}

/// No codec states its output reliably. This waits for the memory of a guess, and starts again with twice as much.
async fn decompress(
    engine: &Engine,
    batch: Batch,
    bytes_left: &mut usize,
) -> Result<(Records, RequestMemory), Fault> {
    let mut bytes_max = batch.likely_bytes().min(*bytes_left);
    loop {
        let memory = engine.reserve_request(if batch.is_compressed() { bytes_max } else { 0 }).await?;
        let batch = batch.clone();
        match compute(engine, bytes_max, move || batch.records(bytes_max)).await? {
            Ok(Some(records)) => {
                *bytes_left -= records.bytes();
                return Ok((records, memory));
            }
            Ok(None) if bytes_max < *bytes_left => bytes_max = (2 * bytes_max).min(*bytes_left),
            Ok(None) => return Err(Fault::Fatal(Malformed("the records exceed 32 MiB without compression"))),
            Err(refusal) => {
                // This bounds the work for a request of many invalid batches.
                *bytes_left -= bytes_max;
                return Err(refusal.into());
            }
        }
    }
}

async fn compute<T: Send + 'static>(
    engine: &Engine,
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> model::Result<T> {
    if bytes <= INLINE_BYTES_MAX { Ok(work()) } else { engine.compute(work).await }
}

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;

    #[test]
    fn a_failed_write_is_retried_unless_it_is_denied_or_too_large() {
        let code = |code| failure(&Error::of(code)).code;
        for passing in [
            Code::NoDiskSpace,
            Code::OutcomeUnknown,
            Code::Overloaded,
            Code::TypeChanged,
            Code::StableNotExist,
        ] {
            assert_eq!(code(passing), ErrorCode::NotLeaderOrFollower, "{passing:?}");
        }
        assert_eq!(code(Code::PermissionDenied), ErrorCode::TopicAuthorizationFailed);
        assert_eq!(code(Code::RequestTooLarge), ErrorCode::MessageTooLarge);
    }
}
