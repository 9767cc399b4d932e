//! A blocking WebSocket client that sends exactly the frames that a test tells it to.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Read, Write};

/// The first bytes of frames.
pub const TEXT: u8 = 0x81;
pub const BINARY: u8 = 0x82;
pub const CLOSE: u8 = 0x88;
pub const PING: u8 = 0x89;
pub const PONG: u8 = 0x8A;

/// As a stream, it carries bytes in binary frames, and ends at any other frame.
pub struct WebSocket<S> {
    stream: BufReader<S>,
    payload: VecDeque<u8>,
    /// Longer writes are cut into several frames.
    pub frame_bytes: usize,
}

/// The request that opens a WebSocket. Each line of `headers` ends with CRLF.
pub fn request(headers: &str) -> String {
    format!(
        "GET /mqtt HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n{headers}\r\n"
    )
}

impl<S: Read + Write> WebSocket<S> {
    /// Offers the subprotocol `mqtt`, with further `headers`.
    pub fn open(mut stream: S, headers: &str) -> Self {
        stream.write_all(request(&format!("Sec-WebSocket-Protocol: mqtt\r\n{headers}")).as_bytes()).unwrap();
        let (mut stream, mut response) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut response).unwrap() > 2 {}
        assert!(response.starts_with("HTTP/1.1 101 "), "{response}");
        Self { stream, payload: VecDeque::new(), frame_bytes: usize::MAX }
    }

    pub fn send(&mut self, first: u8, payload: &[u8]) -> io::Result<()> {
        let mut frame = vec![first];
        match payload.len() {
            length @ ..126 => frame.push(0x80 | length as u8),
            length @ 126..0x1_0000 => frame.extend([0xFE].into_iter().chain((length as u16).to_be_bytes())),
            length => frame.extend([0xFF].into_iter().chain((length as u64).to_be_bytes())),
        }
        // A mask of zeros leaves the payload as it is.
        frame.extend([0; 4]);
        frame.extend_from_slice(payload);
        self.stream.get_mut().write_all(&frame)
    }

    /// The first byte and the payload of the next frame.
    pub fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut read = |count: usize| {
            let mut bytes = vec![0; count];
            self.stream.read_exact(&mut bytes).map(|()| bytes)
        };
        let head = read(2)?;
        let length = match head[1] {
            126 => read(2)?,
            127 => read(8)?,
            short => vec![short],
        };
        Ok((head[0], read(length.into_iter().fold(0, |sum, byte| sum << 8 | usize::from(byte)))?))
    }
}

impl<S: Read + Write> Read for WebSocket<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.payload.is_empty()
            && let (BINARY, payload) = self.receive()?
        {
            self.payload = payload.into();
        }
        self.payload.read(buffer)
    }
}

impl<S: Read + Write> Write for WebSocket<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(self.frame_bytes);
        self.send(BINARY, &bytes[..count]).map(|()| count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.get_mut().flush()
    }
}
