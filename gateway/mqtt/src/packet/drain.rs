//! Takes bytes out of an [`Output`]. A large payload stays in its message, so that slow subscribers do not each hold a copy.

use std::sync::Arc;

use model::mqtt::Message;

use super::Output;

/// A longer payload is copied in pieces of this size as the socket takes them.
pub(super) const PIECE_BYTES: usize = 64 << 10;

/// A payload that belongs between the bytes of an output.
#[derive(Debug)]
pub(super) struct LargePayload {
    /// How many bytes of the output precede it.
    position: usize,
    message: Arc<Message>,
    /// The unwritten end of the first `copied` bytes.
    piece: Vec<u8>,
    copied: usize,
}

/// The result of one write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    /// How many have left [`Output::bytes`].
    pub bytes: usize,
    /// Whether any of those or of a large payload have left.
    pub has_progressed: bool,
}

impl LargePayload {
    pub const fn new(position: usize, message: Arc<Message>) -> Self {
        Self { position, message, piece: Vec::new(), copied: 0 }
    }

    fn uncopied(&self) -> &[u8] {
        self.message.payload.get(self.copied..).unwrap_or_default()
    }
}

impl Output {
    /// Whether a large payload is not written yet.
    pub const fn has_large_payload(&self) -> bool {
        self.large.is_some()
    }

    /// The memory that it keeps alive, also if other outputs share it.
    pub fn held_bytes(&self) -> usize {
        self.bytes.len() + self.large.as_ref().map_or(0, |large| large.message.payload.len())
    }

    /// Passes the next buffer and a limit to `write`, which removes what it has written and returns the count. At most
    /// `bytes_max` of [`Self::bytes`] leave.
    pub fn write(&mut self, bytes_max: usize, write: impl FnOnce(&mut Vec<u8>, usize) -> usize) -> Written {
        let Some(large) = self.large.as_deref_mut().filter(|large| large.position == 0) else {
            let bytes_max = self.large.as_ref().map_or(bytes_max, |large| large.position.min(bytes_max));
            let bytes = write(&mut self.bytes, bytes_max);
            self.large.iter_mut().for_each(|large| large.position = large.position.saturating_sub(bytes));
            return Written { bytes, has_progressed: bytes > 0 };
        };
        if large.piece.is_empty() {
            large.piece = large.uncopied().chunks(PIECE_BYTES).next().unwrap_or_default().to_vec();
            large.copied += large.piece.len();
        }
        let has_progressed = write(&mut large.piece, usize::MAX) > 0;
        if large.piece.is_empty() && large.uncopied().is_empty() {
            self.large = None;
        }
        Written { bytes: 0, has_progressed }
    }

    /// Removes the packets from this position of [`Self::bytes`] on.
    pub fn truncate(&mut self, position: usize) {
        self.bytes.truncate(position);
        self.large.take_if(|large| large.position > position);
    }

    /// All that is unwritten, in order.
    pub fn parts(&self) -> [&[u8]; 4] {
        let Some(large) = &self.large else { return [&self.bytes, &[], &[], &[]] };
        let (before, after) = self.bytes.split_at(large.position.min(self.bytes.len()));
        [before, &large.piece, large.uncopied(), after]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packet::{Ack, Envelope, Version};

    const ENVELOPE: Envelope<'static> =
        Envelope { ack: Ack::Puback(1), retain: false, is_dup: false, age_sec: 0, subscription_ids: &[] };

    fn message() -> Arc<Message> {
        let payload = (0..251).cycle().take(300_000).collect();
        Arc::new(Message { topic: "a".into(), payload, ..Message::default() })
    }

    #[test]
    fn a_large_payload_leaves_in_its_place_and_is_never_held_whole() {
        let (mut copied, mut output) = (Output::new(Version::V5), Output::new(Version::V5));
        copied.pingresp();
        output.pingresp();
        assert!(copied.publish(&message(), &ENVELOPE) && output.deliver(&message(), &ENVELOPE));
        copied.pingresp();
        output.pingresp();
        let mut written = Vec::new();
        let mut write = |buffer: &mut Vec<u8>, bytes_max: usize| {
            assert!(buffer.len() <= PIECE_BYTES);
            let count = buffer.len().min(bytes_max).min(50_000);
            written.extend(buffer.drain(..count));
            count
        };
        assert_eq!(output.write(2, &mut write).bytes, 2);
        assert!(!output.write(0, &mut write).has_progressed);
        while output.write(usize::MAX, &mut write).has_progressed {
            assert!(copied.bytes.ends_with(&output.parts().concat()));
        }
        assert!(written == copied.bytes && !output.has_large_payload());
    }

    #[test]
    fn a_large_payload_is_removed_with_its_packet_only() {
        let mut output = Output::new(Version::V311);
        output.pingresp();
        assert!(output.deliver(&message(), &ENVELOPE));
        output.truncate(output.bytes.len());
        assert!(output.has_large_payload());
        output.truncate(2);
        assert_eq!(output.parts().concat(), [0xD0, 0]);
    }
}
