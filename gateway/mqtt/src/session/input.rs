//! Takes packets from the input, and discards the bytes of an oversized PUBLISH as they arrive.

use model::mqtt::Message;

use crate::packet::{Frame, Packet, Refusal, Version};

#[derive(Debug)]
pub(super) struct Reader {
    version: Version,
    bytes_max: u32,
    skip: Option<Box<Skip>>,
    /// How much of an unfinished packet had arrived at the last check.
    unfinished_kib: usize,
}

/// An oversized PUBLISH. It is answered after its last byte, because a client does not expect that earlier.
#[derive(Debug)]
struct Skip {
    packet: Packet,
    bytes_left: usize,
    bytes_seen: usize,
}

impl Reader {
    pub const fn new(version: Version, bytes_max: u32) -> Self {
        Self { version, bytes_max, skip: None, unfinished_kib: 0 }
    }

    /// The next packet, once all of it has arrived. `input` loses the bytes that are no longer needed.
    pub fn next(&mut self, input: &mut &[u8], blank: &Message) -> Result<Option<Packet>, Refusal> {
        if self.skip.is_none() {
            let Some(frame) = Frame::first(input, self.bytes_max)? else { return Ok(None) };
            let (bytes_seen, bytes_left) = (frame.bytes, frame.bytes_to_skip);
            let packet = frame.packet(self.version, blank);
            discard(input, bytes_seen);
            if bytes_left == 0 {
                return packet.map(Some);
            }
            self.skip = Some(Box::new(Skip { packet: packet?, bytes_left, bytes_seen }));
        }
        let finished = self.skip.take_if(|skip| {
            let bytes = skip.bytes_left.min(input.len());
            discard(input, bytes);
            skip.bytes_seen += bytes;
            skip.bytes_left -= bytes;
            skip.bytes_left == 0
        });
        Ok(finished.map(|skip| skip.packet))
    }

    /// Whether the unfinished packet has grown by another KiB. `input` is what [`Self::next`] has left.
    pub fn has_progressed(&mut self, input: &[u8]) -> bool {
        let kib = self.skip.as_ref().map_or(input.len(), |skip| skip.bytes_seen) >> 10;
        std::mem::replace(&mut self.unfinished_kib, kib) != kib
    }
}

fn discard(input: &mut &[u8], bytes: usize) {
    *input = input.get(bytes..).unwrap_or_default();
}
