//! Collects the fragments of a message within the limits on size and memory.

use std::time::Duration;

use bytes::Bytes;
use engine::RequestMemory;
use gateway_http::Gateway;
use model::{Code, Error, Result};
use tokio::time::{Instant, sleep};

/// What a socket may buffer without a reservation, and so the largest message before login.
pub(super) const UNRESERVED_BYTES: usize = 32 << 10;
/// Memory is reserved in steps of this size, and each must arrive within the HTTP timeout.
const STEP_BYTES: usize = 128 << 10;
/// How much is kept of each end of a refused message. Connectors put its id before or after the data.
const EXCERPT_BYTES: usize = 512;
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);
const MEMORY_RETRY: Duration = Duration::from_millis(10);

/// A decompressed message.
pub(super) struct Message {
    pub is_binary: bool,
    /// Counts against the memory budget until its last clone is dropped. Only an excerpt if the message is refused.
    pub payload: Bytes,
    pub refusal: Option<Error>,
}

/// A message that is still arriving.
#[derive(Default)]
pub(super) struct Assembly {
    buffer: Buffer,
    refusal: Option<Error>,
    /// Includes skipped bytes.
    pub received_bytes: usize,
    step_end: usize,
    pub deadline: Option<Instant>,
}

#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    memory: Option<RequestMemory>,
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Assembly {
    pub async fn push(&mut self, gateway: &Gateway, fragment: &[u8], bytes_max: usize) {
        self.received_bytes += fragment.len();
        if self.received_bytes > bytes_max {
            self.refusal = Some(too_large(gateway, bytes_max));
        }
        if self.received_bytes > self.step_end.max(UNRESERVED_BYTES) {
            self.step_end = self.received_bytes.next_multiple_of(STEP_BYTES);
            if self.refusal.is_none() {
                self.refusal = self.reserve(gateway).await.err();
            }
            self.deadline = Some(Instant::now() + gateway.settings.timeout);
        }
        let bytes = &mut self.buffer.bytes;
        bytes.extend_from_slice(fragment);
        if self.refusal.is_some() && bytes.len() > 2 * EXCERPT_BYTES {
            let bytes = [&bytes[..EXCERPT_BYTES], &bytes[bytes.len() - EXCERPT_BYTES..]].concat();
            self.buffer = Buffer { bytes, memory: None };
        }
    }

    /// Connectors do not retry a refused request, so this waits for others to finish.
    async fn reserve(&mut self, gateway: &Gateway) -> Result<()> {
        let memory = match &mut self.buffer.memory {
            Some(memory) => memory,
            none => none.insert(gateway.engine.reserve_request(0).await?),
        };
        let deadline = Instant::now() + MEMORY_WAIT_MAX;
        loop {
            match memory.grow_to(self.step_end) {
                Err(error) if error.code() == Code::Overloaded && Instant::now() < deadline => {
                    sleep(MEMORY_RETRY).await
                }
                result => return result,
            }
        }
    }

    pub fn finish(self, is_binary: bool) -> Message {
        Message { is_binary, payload: Bytes::from_owner(self.buffer), refusal: self.refusal }
    }
}

pub(super) fn too_large(gateway: &Gateway, bytes_max: usize) -> Error {
    let limit = if bytes_max < gateway.settings.body_bytes_max { "bytes_max" } else { "http_body_bytes_max" };
    Error::with(Code::RequestTooLarge, format!("the message exceeds {limit}={bytes_max}"))
        .hint("nothing was executed: send smaller batches")
}
