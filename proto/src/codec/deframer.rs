//! Cuts the chunks of an HTTP/2 body into messages.

use std::collections::VecDeque;

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use prost::Message;
use tonic::Status;

use super::{PREFIX_BYTES, too_long};
use crate::MESSAGE_BYTES_MAX;

/// Decodes messages straight from the chunks. A `bytes` field that lies within one chunk shares it, where tonic would copy
/// it twice.
#[derive(Debug, Default)]
pub struct Deframer {
    chunks: Chunks,
    /// The length of the next message, once its prefix is read.
    len: Option<usize>,
}

impl Deframer {
    /// Adds the next chunk.
    pub fn push(&mut self, chunk: Bytes) {
        if !chunk.is_empty() {
            self.chunks.bytes += chunk.len();
            self.chunks.queue.push_back(chunk);
        }
    }

    /// Whether all chunks are read, and no message has begun.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len.is_none() && self.chunks.bytes == 0
    }

    /// The next message, or `None` if it needs another chunk.
    ///
    /// # Errors
    /// If the message is compressed, longer than [`MESSAGE_BYTES_MAX`], or not a `T`. Nothing can be read after that.
    pub fn message<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        if self.len.is_none() && self.chunks.bytes >= PREFIX_BYTES {
            self.len = Some(self.read_prefix()?);
        }
        let Some(len) = self.len.take_if(|len| *len <= self.chunks.bytes) else { return Ok(None) };
        let message = T::decode(Buf::take(&mut self.chunks, len));
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    fn read_prefix(&mut self) -> Result<usize, Status> {
        let (flag, len) = (self.chunks.get_u8(), self.chunks.get_u32());
        if flag != 0 {
            return Err(Status::internal(format!("unexpected compression of a gRPC message: flag={flag}")));
        }
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len > MESSAGE_BYTES_MAX { Err(too_long(len)) } else { Ok(len) }
    }
}

/// The unread bytes. No chunk is empty.
#[derive(Debug, Default)]
struct Chunks {
    queue: VecDeque<Bytes>,
    bytes: usize,
}

impl Buf for Chunks {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.queue.front().map_or(&[], |chunk| &chunk[..])
    }

    fn advance(&mut self, mut count: usize) {
        self.bytes = self.bytes.saturating_sub(count);
        while let Some(first) = self.queue.front_mut() {
            if count < first.len() {
                return first.advance(count);
            }
            count -= first.len();
            self.queue.pop_front();
        }
    }

    fn copy_to_bytes(&mut self, len: usize) -> Bytes {
        if let Some(shared) =
            self.queue.front().filter(|first| len <= first.len()).map(|first| first.slice(..len))
        {
            self.advance(len);
            return shared;
        }
        let mut joined = BytesMut::with_capacity(len);
        joined.put(Buf::take(self, len));
        joined.freeze()
    }
}
