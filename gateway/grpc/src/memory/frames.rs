//! Follows the HTTP/2 frames of one direction of a connection (RFC 9113, section 4.1), without buffering them.

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
/// Not a type of the protocol.
const PREFACE: u8 = u8::MAX;

pub(super) const END_STREAM: u8 = 0x1;
pub(super) const PADDED: u8 = 0x8;

const HEADER_BYTES: usize = 9;
const PREFACE_BYTES: u8 = 24;
const STREAM_MAX: u32 = u32::MAX >> 1;
/// Well within the smallest frame size that a client may ask for.
const REASON_BYTES_MAX: usize = 1_024;

/// The position within a frame. It validates nothing, since the HTTP/2 server closes a connection with bad frames.
#[derive(Default)]
pub(super) struct Frames {
    header: Field<HEADER_BYTES>,
    offset: usize,
}

/// A part of a frame's payload. Each frame has at least one, which may be empty.
pub(super) struct Piece<'a> {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub frame_bytes: usize,
    pub offset: usize,
    pub payload: &'a [u8],
}

impl Piece<'_> {
    pub const fn is_last(&self) -> bool {
        self.offset + self.payload.len() == self.frame_bytes
    }
}

impl Frames {
    /// The frames of a client, which follow its connection preface.
    pub const fn of_client() -> Self {
        let bytes = [0, 0, PREFACE_BYTES, PREFACE, 0, 0, 0, 0, 0];
        Self { header: Field { bytes, filled: HEADER_BYTES }, offset: 0 }
    }

    pub const fn is_between_frames(&self) -> bool {
        self.header.filled == 0
    }

    /// Takes the next piece from `bytes`. `None` once they are used up.
    pub fn next_piece<'a>(&mut self, bytes: &mut &'a [u8]) -> Option<Piece<'a>> {
        if bytes.is_empty() {
            return None;
        }
        let [high, middle, low, kind, flags, stream @ ..] = self.header.fill(bytes)?;
        let frame_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
        let (stream, offset) = (u32::from_be_bytes(stream) & STREAM_MAX, self.offset);
        let payload = take(bytes, frame_bytes - offset);
        let piece = Piece { kind, flags, stream, frame_bytes, offset, payload };
        if piece.is_last() {
            *self = Self::default();
        } else {
            self.offset += payload.len();
        }
        Some(piece)
    }
}

/// A GOAWAY frame with `reason` as its debug data. Without an error code, clients see a lost connection, and retry.
pub(super) fn go_away(reason: &str) -> Vec<u8> {
    let reason = take(&mut reason.as_bytes(), REASON_BYTES_MAX);
    let payload = [STREAM_MAX.to_be_bytes().as_slice(), &[0; 4], reason].concat();
    let [.., high, middle, low] = payload.len().to_be_bytes();
    [[high, middle, low, GOAWAY, 0, 0, 0, 0, 0].as_slice(), &payload].concat()
}

/// `N` bytes that may arrive in parts.
pub(super) struct Field<const N: usize> {
    bytes: [u8; N],
    filled: usize,
}

impl<const N: usize> Default for Field<N> {
    fn default() -> Self {
        Self { bytes: [0; N], filled: 0 }
    }
}

impl<const N: usize> Field<N> {
    /// Takes what is missing from `bytes`, and returns the field if it is complete.
    pub fn fill(&mut self, bytes: &mut &[u8]) -> Option<[u8; N]> {
        let taken = take(bytes, N - self.filled);
        self.bytes[self.filled..][..taken.len()].copy_from_slice(taken);
        self.filled += taken.len();
        (self.filled == N).then_some(self.bytes)
    }
}

/// Removes up to `count` bytes from the front.
pub(super) fn take<'a>(bytes: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(count.min(bytes.len()));
    *bytes = rest;
    taken
}
