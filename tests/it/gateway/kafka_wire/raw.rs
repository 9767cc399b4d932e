//! A Kafka client that sends exactly the bytes that a test gives it.

use std::assert_matches;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use crate::support::PATIENCE;

pub struct Raw {
    pub socket: TcpStream,
    sent: i32,
    received: i32,
}

impl Raw {
    pub fn connect(address: &str) -> Self {
        let socket = TcpStream::connect(address).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        Self { socket, sent: 0, received: 0 }
    }

    pub fn login(address: &str, user: &str, password: &str) -> Self {
        Self::try_login(address, user, password).unwrap()
    }

    /// Logs in with SaslHandshake 1. The error is the code of SaslAuthenticate.
    pub fn try_login(address: &str, user: &str, password: &str) -> Result<Self, i16> {
        let mut raw = Self::connect(address);
        assert_eq!(raw.call(17, 1, Out::new().string("PLAIN")).i16(), 0);
        match raw.call(36, 1, Out::new().bytes(format!("\0{user}\0{password}").as_bytes())).i16() {
            0 => Ok(raw),
            code => {
                assert!(raw.is_closed());
                Err(code)
            }
        }
    }

    pub fn call(&mut self, key: i16, version: i16, body: Out) -> In {
        self.send(key, version, body);
        self.receive()
    }

    pub fn send(&mut self, key: i16, version: i16, body: Out) {
        self.sent += 1;
        self.send_frame(&Out::new().i16(key).i16(version).i32(self.sent).string("raw").raw(&body.0).0);
    }

    pub fn send_frame(&mut self, frame: &[u8]) {
        self.socket.write_all(&Out::new().bytes(frame).0).unwrap();
    }

    /// The body of the next response, which must be that of the oldest unanswered request.
    pub fn receive(&mut self) -> In {
        let mut response = In::new(self.receive_frame().expect("the connection is open"));
        self.received += 1;
        assert_eq!(response.i32(), self.received);
        response
    }

    /// `None` if the server has closed the connection.
    pub fn receive_frame(&mut self) -> Option<Vec<u8>> {
        let mut size = [0; 4];
        if let Err(error) = self.socket.read_exact(&mut size) {
            assert_matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset, "{error}");
            return None;
        }
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.socket.read_exact(&mut frame).unwrap();
        Some(frame)
    }

    /// Whether the server closes the connection instead of sending a response.
    pub fn is_closed(&mut self) -> bool {
        self.receive_frame().is_none()
    }
}

/// The fields of a request.
#[derive(Clone, Default)]
pub struct Out(pub Vec<u8>);

impl Out {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend(bytes);
        self
    }

    pub fn i8(self, value: i8) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i16(self, value: i16) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i32(self, value: i32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i64(self, value: i64) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn string(self, text: &str) -> Self {
        self.i16(text.len().try_into().unwrap()).raw(text.as_bytes())
    }

    pub fn bytes(self, bytes: &[u8]) -> Self {
        self.i32(bytes.len().try_into().unwrap()).raw(bytes)
    }
}

/// The fields of a response.
pub struct In(std::vec::IntoIter<u8>);

impl In {
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(bytes.into_iter())
    }

    pub fn take(&mut self, count: usize) -> Vec<u8> {
        assert!(count <= self.0.len(), "the response is too short");
        self.0.by_ref().take(count).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.as_slice().is_empty()
    }

    pub fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.take(2).try_into().unwrap())
    }

    pub fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.take(4).try_into().unwrap())
    }

    pub fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.take(8).try_into().unwrap())
    }

    /// Null reads as empty.
    pub fn string(&mut self) -> String {
        let count = self.i16().try_into().unwrap_or(0);
        String::from_utf8(self.take(count)).unwrap()
    }

    /// Null reads as empty.
    pub fn bytes(&mut self) -> Vec<u8> {
        let count = self.i32().try_into().unwrap_or(0);
        self.take(count)
    }

    pub fn array<T>(&mut self, mut element: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.i32()).map(|_| element(self)).collect()
    }
}
