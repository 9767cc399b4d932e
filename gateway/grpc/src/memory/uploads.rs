//! Finds the large gRPC messages that a client has begun and not finished.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use engine::ClientMemory;
use proto::MESSAGE_BYTES_MAX;

use super::frames::{
    DATA, END_STREAM, Field, Frames, HEADERS, PADDED, Piece, RST_STREAM, WINDOW_UPDATE, take,
};

/// A message up to this size needs no reservation.
pub(crate) const UNRESERVED_BYTES_MAX: usize = 64 << 10;
/// Only this much data counts as progress, so that heartbeats or a trickle of bytes do not hide a stall.
const PROGRESS_BYTES: usize = ClientMemory::SMALL_BYTES;
/// A client may wait for more rather than fill the last of a window.
const WINDOW_BYTES_MIN: i64 = 16 << 10;
/// A message follows its compression flag and its length.
const PREFIX_BYTES: usize = 5;

/// The requests of one connection. It keeps the reservation `M` of a message until that is complete or its call ends.
pub(super) struct Uploads<M> {
    input: Frames,
    output: Frames,
    /// Those on which the client may still send.
    streams: BTreeMap<u32, Stream<M>>,
    /// Streams whose handlers have left a whole window unread.
    full: BTreeSet<u32>,
    window_bytes: u32,
    last_stream: u32,
    /// Streams that have begun a large message.
    begun: VecDeque<u32>,
    /// Of the current DATA frame.
    padding: usize,
    /// Of the current WINDOW_UPDATE frame.
    increment: Field<4>,
}

struct Stream<M> {
    message: Message<M>,
    /// What the client may send before the server's next WINDOW_UPDATE.
    window_bytes: i64,
}

struct Message<M> {
    prefix: Field<PREFIX_BYTES>,
    /// The declared length, or 0 while the prefix is incomplete.
    bytes: usize,
    received: usize,
    memory: Option<M>,
}

impl<M> Message<M> {
    fn new() -> Self {
        Self { prefix: Field::default(), bytes: 0, received: 0, memory: None }
    }

    fn needs_memory(&self) -> bool {
        self.bytes > UNRESERVED_BYTES_MAX && self.memory.is_none()
    }
}

impl<M> Uploads<M> {
    /// `window_bytes` is the server's initial window of a stream.
    pub fn new(window_bytes: u32) -> Self {
        Self {
            input: Frames::of_client(),
            output: Frames::default(),
            streams: BTreeMap::new(),
            full: BTreeSet::new(),
            window_bytes,
            last_stream: 0,
            begun: VecDeque::new(),
            padding: 0,
            increment: Field::default(),
        }
    }

    /// Follows the client's bytes. Returns whether a large message has made progress.
    pub fn received(&mut self, mut bytes: &[u8]) -> bool {
        let mut has_progressed = false;
        while let Some(piece) = self.input.next_piece(&mut bytes) {
            if piece.kind == HEADERS && piece.stream > self.last_stream {
                self.last_stream = piece.stream;
                let stream = Stream { message: Message::new(), window_bytes: self.window_bytes.into() };
                self.streams.insert(piece.stream, stream);
            } else if piece.kind == DATA {
                self.change_window(piece.stream, -i64::try_from(piece.payload.len()).unwrap_or(0));
                let data = self.without_padding(&piece);
                has_progressed |= self.append(piece.stream, data);
            }
            let ends_stream = matches!(piece.kind, DATA | HEADERS) && piece.flags & END_STREAM != 0;
            if piece.kind == RST_STREAM || (ends_stream && piece.is_last()) {
                self.close(piece.stream);
            }
        }
        has_progressed
    }

    /// Follows the server's bytes. Returns whether a large response has made progress.
    pub fn sent(&mut self, mut bytes: &[u8]) -> bool {
        let mut has_progressed = false;
        while let Some(piece) = self.output.next_piece(&mut bytes) {
            has_progressed |= piece.kind == DATA && piece.frame_bytes >= PROGRESS_BYTES / 2;
            if piece.kind == RST_STREAM {
                self.close(piece.stream);
            } else if piece.kind == WINDOW_UPDATE
                && let Some(increment) = self.increment.fill(&mut &*piece.payload)
            {
                self.increment = Field::default();
                self.change_window(piece.stream, u32::from_be_bytes(increment).into());
            }
        }
        has_progressed
    }

    /// The stream and the size of the oldest large message without a reservation.
    pub fn unreserved(&mut self) -> Option<(u32, usize)> {
        while let Some(&stream) = self.begun.front() {
            if let Some(Stream { message, .. }) = self.streams.get(&stream)
                && message.needs_memory()
            {
                // A longer one is refused as soon as its first frame has been read.
                return Some((stream, message.bytes.min(MESSAGE_BYTES_MAX)));
            }
            self.begun.pop_front();
        }
        None
    }

    pub fn grant(&mut self, stream: u32, memory: M) {
        if let Some(Stream { message, .. }) = self.streams.get_mut(&stream) {
            message.memory = Some(memory);
        }
    }

    pub fn is_open(&self, stream: u32) -> bool {
        self.streams.contains_key(&stream)
    }

    /// Whether the client cannot go on with a call, because the server is slow.
    pub fn waits_for_server(&self) -> bool {
        !self.full.is_empty()
    }

    /// Whether the server's output ends with a whole frame.
    pub const fn can_send_frame(&self) -> bool {
        self.output.is_between_frames()
    }

    fn close(&mut self, stream: u32) {
        self.streams.remove(&stream);
        self.full.remove(&stream);
    }

    fn change_window(&mut self, stream: u32, bytes: i64) {
        let Some(Stream { window_bytes, .. }) = self.streams.get_mut(&stream) else { return };
        *window_bytes += bytes;
        if *window_bytes < WINDOW_BYTES_MIN {
            self.full.insert(stream);
        } else {
            self.full.remove(&stream);
        }
    }

    fn without_padding<'a>(&mut self, piece: &Piece<'a>) -> &'a [u8] {
        if piece.flags & PADDED == 0 {
            return piece.payload;
        }
        if let (0, Some(&padding)) = (piece.offset, piece.payload.first()) {
            self.padding = padding.into();
        }
        let end = piece.frame_bytes.saturating_sub(self.padding + piece.offset).min(piece.payload.len());
        piece.payload.get(usize::from(piece.offset == 0)..end).unwrap_or_default()
    }

    fn append(&mut self, stream: u32, mut data: &[u8]) -> bool {
        let Some(Stream { message, .. }) = self.streams.get_mut(&stream) else { return false };
        let mut has_progressed = false;
        while !data.is_empty()
            && let Some([_, length @ ..]) = message.prefix.fill(&mut data)
        {
            if message.bytes == 0 {
                message.bytes = u32::from_be_bytes(length) as usize;
                if message.needs_memory() {
                    self.begun.push_back(stream);
                }
            }
            let before = message.received;
            message.received += take(&mut data, message.bytes - before).len();
            has_progressed |= message.received / PROGRESS_BYTES > before / PROGRESS_BYTES;
            if message.received == message.bytes {
                *message = Message::new();
            }
        }
        has_progressed
    }
}
