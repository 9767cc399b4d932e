//! Encodes the responses of a consume stream as the chunks of an HTTP/2 body.

use std::collections::VecDeque;

use bytes::{BufMut as _, Bytes, BytesMut};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::Status;

use super::{PREFIX_BYTES, too_long};
use crate::MESSAGE_BYTES_MAX;
use crate::v1::consume_response::Event;
use crate::v1::{ConsumeResponse, Message};

/// A chunk costs a system call, which is worth the copy of about this much.
const CHUNK_BYTES_MIN: usize = 32 << 10;

/// The numbers of `ConsumeResponse.message`, `Message.blocks` and `RowBlock.frame`.
const MESSAGE_FIELD: u32 = 1;
const BLOCKS_FIELD: u32 = 7;
const FRAME_FIELD: u32 = 5;

/// Passes each large frame on as a chunk of its own, without a copy. Everything else is collected between them.
#[derive(Debug, Default)]
pub struct Framer {
    chunks: VecDeque<Bytes>,
    /// What follows `chunks`.
    tail: BytesMut,
}

impl Framer {
    /// Adds a response.
    ///
    /// # Errors
    /// If it is longer than [`MESSAGE_BYTES_MAX`].
    pub fn push(&mut self, response: ConsumeResponse) -> Result<(), Status> {
        let len = response.encoded_len();
        let prefix =
            u32::try_from(len).ok().filter(|_| len <= MESSAGE_BYTES_MAX).ok_or_else(|| too_long(len))?;
        let shared: usize = match &response.event {
            Some(Event::Message(message)) => message
                .blocks
                .iter()
                .map(|block| block.frame.len())
                .filter(|len| *len >= CHUNK_BYTES_MIN)
                .sum(),
            _ => 0,
        };
        self.tail.reserve(PREFIX_BYTES + len - shared);
        self.tail.put_u8(0);
        self.tail.put_u32(prefix);
        match response {
            ConsumeResponse { event: Some(Event::Message(message)) } if shared > 0 => {
                self.put_message(message)
            }
            small => small.encode_raw(&mut self.tail),
        }
        Ok(())
    }

    /// Whether a chunk is large enough to be sent without waiting for more responses.
    #[must_use]
    pub fn has_full_chunk(&self) -> bool {
        !self.chunks.is_empty() || self.tail.len() >= CHUNK_BYTES_MIN
    }

    /// The next chunk, or `None` if everything has been taken.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        self.chunks.pop_front().or_else(|| (!self.tail.is_empty()).then(|| self.tail.split().freeze()))
    }

    /// Fields may come in any order. With the frames last, no small chunk follows them.
    fn put_message(&mut self, mut message: Message) {
        self.put_field_start(MESSAGE_FIELD, message.encoded_len());
        let blocks = std::mem::take(&mut message.blocks);
        message.encode_raw(&mut self.tail);
        for mut block in blocks {
            self.put_field_start(BLOCKS_FIELD, block.encoded_len());
            if block.frame.len() < CHUNK_BYTES_MIN {
                block.encode_raw(&mut self.tail);
                continue;
            }
            let frame = std::mem::take(&mut block.frame);
            block.encode_raw(&mut self.tail);
            self.put_field_start(FRAME_FIELD, frame.len());
            self.chunks.extend([self.tail.split().freeze(), frame]);
        }
    }

    fn put_field_start(&mut self, field: u32, len: usize) {
        encode_key(field, WireType::LengthDelimited, &mut self.tail);
        encode_varint(len as u64, &mut self.tail);
    }
}
