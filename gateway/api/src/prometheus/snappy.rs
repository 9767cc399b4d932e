//! Snappy's block format, within the memory budget and off the I/O threads.

use bytes::Bytes;
use engine::{Engine, RequestMemory};
use model::{Code, Error, Result};
use tokio::task::spawn_blocking;

/// The densest element of the format copies 64 bytes and takes 3.
const EXPANSION_MAX: usize = 22;

struct Reserved {
    bytes: Vec<u8>,
    _memory: RequestMemory,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub(super) async fn decompress(engine: &Engine, body: Bytes, bytes_max: usize) -> Result<Bytes> {
    let length = snap::raw::decompress_len(&body).map_err(invalid)?;
    if length > bytes_max {
        return Err(Error::with(
            Code::RequestTooLarge,
            format!("decompressed_bytes={length} bytes_max={bytes_max}"),
        ));
    }
    if length / EXPANSION_MAX > body.len() {
        return Err(invalid("it is too short for its declared length"));
    }
    let memory = engine.reserve_request(length).await?;
    run(memory, move || snap::raw::Decoder::new().decompress_vec(&body).map_err(invalid)).await
}

/// Compresses the result of `encode`. `memory` is held until the bytes have been sent.
pub(super) async fn compress(
    memory: RequestMemory,
    encode: impl FnOnce() -> Vec<u8> + Send + 'static,
) -> Result<Bytes> {
    run(memory, move || snap::raw::Encoder::new().compress_vec(&encode()).map_err(Error::internal)).await
}

async fn run(
    memory: RequestMemory,
    work: impl FnOnce() -> Result<Vec<u8>> + Send + 'static,
) -> Result<Bytes> {
    let task = spawn_blocking(move || Ok(Bytes::from_owner(Reserved { bytes: work()?, _memory: memory })));
    task.await.map_err(Error::internal)?
}

fn invalid(cause: impl std::fmt::Display) -> Error {
    Error::with(Code::BadRequest, format!("the body is not valid snappy: {cause}"))
        .hint("compress it with snappy's block format")
}
