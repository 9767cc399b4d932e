//! A client's stream, as frames that start with their size.

use std::future::pending;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use engine::{Engine, RequestMemory};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::end::{End, Handled};
use crate::api::Api;
use crate::codec::Writer;

const SIZE_BYTES: usize = 4;
const READ_BYTES_MIN: usize = 2 << 10;
/// What a connection may buffer without a reservation, and so the largest request before the login.
const UNRESERVED_BYTES_MAX: usize = 64 << 10;
/// A request waits for this much memory. It reserves more only as its bytes arrive, so that a size alone takes none.
const FIRST_RESERVATION_BYTES: usize = 2 << 20;
const REQUEST_BYTES_MAX: usize = 4 << 20;
const PRODUCE_BYTES_MAX: usize = 32 << 20;
/// How long a client may pause within a request or a response.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a whole request or response may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the last response may take to reach the client.
const LINGER: Duration = Duration::from_secs(1);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The two directions of a connection, which can be used at the same time.
pub(super) struct Socket {
    pub input: Input,
    pub output: Output,
}

pub(super) struct Input {
    stream: ReadHalf<Box<dyn Stream>>,
    buffer: BytesMut,
}

pub(super) struct Output {
    stream: WriteHalf<Box<dyn Stream>>,
}

impl Socket {
    /// Makes the TLS handshake, if the port has TLS.
    pub async fn open(stream: TcpStream, tls: Option<TlsAcceptor>) -> Handled<Self> {
        Ok(match tls {
            Some(tls) => Self::new(Box::new(tls.accept(stream).await?)),
            None => Self::new(Box::new(stream)),
        })
    }

    fn new(stream: Box<dyn Stream>) -> Self {
        let (read, write) = tokio::io::split(stream);
        Self { input: Input { stream: read, buffer: BytesMut::new() }, output: Output { stream: write } }
    }

    pub async fn close(mut self, end: &End) {
        let close = async {
            let is_shut = self.output.stream.shutdown().await.is_ok();
            // Closing with unread input resets the connection, and the client could lose the last response.
            while is_shut && !matches!(end, End::Stopped) && self.input.read(0).await.is_ok() {
                self.input.buffer.clear();
            }
        };
        // Whatever goes wrong now, the socket is closed.
        let _ = timeout(LINGER, close).await;
    }
}

impl Input {
    /// Returns when the next request has begun to arrive. It can be dropped without losing bytes.
    pub async fn started(&mut self) -> Handled {
        if self.buffer.is_empty() { self.read(0).await } else { Ok(()) }
    }

    /// Returns when the client has left, which goes unnoticed behind a long pipeline. It can be dropped likewise.
    pub async fn closed(&mut self) {
        while self.buffer.len() < UNRESERVED_BYTES_MAX {
            if self.read(0).await.is_err() {
                return;
            }
        }
        pending().await
    }

    /// The next frame of a client that has not logged in.
    pub async fn small_frame(&mut self) -> Handled<Bytes> {
        let size = self.size(UNRESERVED_BYTES_MAX).await?;
        self.fill(size).await?;
        Ok(self.buffer.split_to(size).freeze())
    }

    /// The next request, and the memory that it takes.
    pub async fn request(&mut self, engine: &Engine) -> Handled<(Bytes, RequestMemory)> {
        timeout(TRANSFER_TIMEOUT, self.reserved_frame(engine)).await?
    }

    async fn reserved_frame(&mut self, engine: &Engine) -> Handled<(Bytes, RequestMemory)> {
        let size = self.size(PRODUCE_BYTES_MAX).await?;
        self.fill(size.min(size_of::<Api>())).await?;
        if size > REQUEST_BYTES_MAX && !self.buffer.starts_with(&(Api::Produce as i16).to_be_bytes()) {
            return Err(End::Invalid("the request is too large"));
        }
        self.fill(size.min(UNRESERVED_BYTES_MAX)).await?;
        let mut reserved = size.min(FIRST_RESERVATION_BYTES);
        let mut memory = engine.reserve_request(reserved).await?;
        self.fill(reserved).await?;
        while reserved < size {
            reserved = size.min(2 * reserved);
            memory.grow_to(reserved)?;
            self.fill(reserved).await?;
        }
        let frame = self.buffer.split_to(size).freeze();
        if size > UNRESERVED_BYTES_MAX {
            // Otherwise the connection would keep the large allocation.
            self.buffer = BytesMut::from(&*self.buffer);
        }
        Ok((frame, memory))
    }

    async fn size(&mut self, bytes_max: usize) -> Handled<usize> {
        self.fill(SIZE_BYTES).await?;
        let size = usize::try_from(self.buffer.get_i32()).ok().filter(|size| *size <= bytes_max);
        size.ok_or(End::Invalid("the size of the request is out of range"))
    }

    async fn fill(&mut self, bytes: usize) -> Handled {
        while self.buffer.len() < bytes {
            let missing = bytes - self.buffer.len();
            timeout(STALL_TIMEOUT, self.read(missing)).await??;
        }
        Ok(())
    }

    /// Appends at least one byte to the buffer, after making room for `expected`.
    async fn read(&mut self, expected: usize) -> Handled {
        self.buffer.reserve(expected.max(READ_BYTES_MIN));
        match self.stream.read_buf(&mut self.buffer).await {
            Ok(0) | Err(_) => Err(End::Closed),
            Ok(_) => Ok(()),
        }
    }
}

impl Output {
    /// Sends a frame that starts with room for its size. Sends nothing for an empty one.
    pub async fn send(&mut self, mut frame: Writer) -> Handled {
        let Some(size) = frame.buffer.len().checked_sub(SIZE_BYTES) else { return Ok(()) };
        // The size has four bytes in every version.
        frame.is_flexible = false;
        frame.set_count(0, size);
        timeout(TRANSFER_TIMEOUT, self.write(&frame.buffer)).await?
    }

    async fn write(&mut self, mut bytes: &[u8]) -> Handled {
        while !bytes.is_empty() {
            if timeout(STALL_TIMEOUT, self.stream.write_buf(&mut bytes)).await?? == 0 {
                return Err(End::Closed);
            }
        }
        Ok(timeout(STALL_TIMEOUT, self.stream.flush()).await??)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    fn pair() -> (Socket, DuplexStream) {
        let (server, client) = duplex(64);
        (Socket::new(Box::new(server)), client)
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stalls_within_a_frame_times_out() {
        let (mut socket, mut client) = pair();
        client.write_all(b"\0\0\0\x01a\0\0\0\x02b").await.unwrap();
        assert_eq!(socket.input.small_frame().await.unwrap(), "a");
        assert!(matches!(socket.input.small_frame().await, Err(End::Failed(_))));
        let frame = Writer { buffer: vec![0; 100], ..Writer::default() };
        assert!(matches!(socket.output.send(frame).await, Err(End::Failed(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn watching_for_the_end_keeps_pipelined_requests() {
        let (mut socket, mut client) = pair();
        client.write_all(b"\0\0\0\x01a").await.unwrap();
        assert!(timeout(STALL_TIMEOUT, socket.input.closed()).await.is_err());
        drop(client);
        socket.input.closed().await;
        assert_eq!(socket.input.small_frame().await.unwrap(), "a");
    }
}
