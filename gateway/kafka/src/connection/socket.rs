//! A client's stream, as frames that start with their size.

use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use engine::{Engine, RequestMemory};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::end::{End, Handled};
use super::send_times::{SendTimes, Wait};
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
/// Input is read ahead once a write has taken this long, or its request may have this age.
const SLOW_WRITE: Duration = Duration::from_millis(50);
const OLD_REQUEST: Duration = Duration::from_secs(1);
/// Together they hold all that a client with five requests in flight sends.
const CHUNK_BYTES: usize = 64 << 10;
const CHUNKS_MAX: usize = 128;
/// How long a client may pause within a request or a response.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a whole request or response may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(5);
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
    source: Source,
    buffer: BytesMut,
    /// What was read behind `buffer` during slow writes.
    ahead: VecDeque<(BytesMut, RequestMemory)>,
    /// The position behind the last frame.
    frame_end: u64,
    /// Once input has been thrown away, no further request may be read.
    has_gap: bool,
}

struct Source {
    stream: ReadHalf<Box<dyn Stream>>,
    times: SendTimes,
    has_ended: bool,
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
        let source = Source { stream: read, times: SendTimes::new(Instant::now()), has_ended: false };
        let input =
            Input { source, buffer: BytesMut::new(), ahead: VecDeque::new(), frame_end: 0, has_gap: false };
        Self { input, output: Output { stream: write } }
    }

    /// Sends the last response, and lets the client close first. kafka-python drops a response that arrives together
    /// with the end of the stream.
    pub async fn send_refusal(&mut self, frame: Writer) -> Handled {
        self.output.send(frame).await?;
        let _ = timeout(LINGER, self.input.discard()).await;
        Ok(())
    }

    pub async fn close(mut self, end: &End) {
        let close = async {
            let is_shut = self.output.stream.shutdown().await.is_ok();
            // Closing with unread input resets the connection, and the client could lose the last response.
            if is_shut && !matches!(end, End::Stopped) {
                self.input.discard().await;
            }
        };
        // Whatever goes wrong now, the socket is closed.
        let _ = timeout(LINGER, close).await;
    }
}

impl Input {
    /// Returns when the next request has begun to arrive. It can be dropped without losing bytes.
    pub async fn started(&mut self) -> Handled {
        if self.has_gap {
            return Err(End::Overdue);
        }
        if self.buffer.is_empty() { self.read(0).await } else { Ok(()) }
    }

    /// Returns when the client has left, which goes unnoticed behind a long pipeline. It can be dropped likewise.
    pub async fn closed(&mut self) {
        self.closed_within(UNRESERVED_BYTES_MAX).await;
    }

    async fn closed_within(&mut self, bytes: usize) {
        while !self.source.has_ended {
            if self.buffer.len() >= bytes {
                return pending().await;
            }
            // A failure ends the source.
            let _ = self.read(0).await;
        }
    }

    /// Like [`Self::closed`], during writes. If they are slow, it reads on, to learn when the requests behind them are sent.
    /// If those still hide the end of the stream at the `deadline`, it throws them away.
    pub async fn read_ahead(&mut self, engine: &Engine, deadline: Option<Instant>) {
        if !self.source.times.may_be_older(OLD_REQUEST, Instant::now())
            && timeout(SLOW_WRITE, self.closed_within(READ_BYTES_MIN)).await.is_ok()
        {
            return;
        }
        while !self.source.has_ended {
            if let Some((chunk, _)) = self.ahead.back_mut().filter(|(chunk, _)| chunk.len() < CHUNK_BYTES) {
                // A failure ends the source.
                let _ = self.source.read(chunk).await;
            } else if self.ahead.len() < CHUNKS_MAX
                && let Some(memory) = spare_chunk(engine).await
            {
                self.ahead.push_back((BytesMut::with_capacity(CHUNK_BYTES), memory));
            } else {
                let Some(deadline) = deadline else { return self.closed().await };
                if timeout_at(deadline, self.closed()).await.is_err() {
                    self.discard().await;
                }
            }
        }
    }

    /// Throws all input away, and returns when the client has left.
    pub async fn discard(&mut self) {
        self.has_gap = true;
        self.ahead.clear();
        self.buffer.clear();
        let mut expected = 0;
        while !self.source.has_ended && self.read(expected).await.is_ok() {
            self.buffer.clear();
            expected = CHUNK_BYTES;
            // A client that keeps sending must not starve the writes.
            yield_now().await;
        }
    }

    /// The earliest time at which the client can have sent the last request.
    pub const fn sent_after(&self) -> Instant {
        self.source.times.sent_after()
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
        self.source.times.advance(self.frame_end);
        if size > UNRESERVED_BYTES_MAX {
            // Otherwise the connection would keep the large allocation.
            self.buffer = BytesMut::from(&*self.buffer);
        }
        Ok((frame, memory))
    }

    async fn size(&mut self, bytes_max: usize) -> Handled<usize> {
        self.fill(SIZE_BYTES).await?;
        let size = usize::try_from(self.buffer.get_i32()).ok().filter(|size| *size <= bytes_max);
        let size = size.ok_or(End::Invalid("the size of the request is out of range"))?;
        self.frame_end += (SIZE_BYTES + size) as u64;
        Ok(size)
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
        // Only the last chunk can be empty.
        if let Some((chunk, _memory)) = self.ahead.pop_front().filter(|(chunk, _)| !chunk.is_empty()) {
            self.buffer.extend_from_slice(&chunk);
            return Ok(());
        }
        self.source.read(&mut self.buffer).await
    }
}

impl Source {
    async fn read(&mut self, into: &mut BytesMut) -> Handled {
        if !self.has_ended {
            let wait = Wait::start(&mut self.times);
            let bytes = self.stream.read_buf(into).await.unwrap_or(0);
            drop(wait);
            self.times.add_bytes(bytes);
            self.has_ended = bytes == 0;
        }
        if self.has_ended { Err(End::Closed) } else { Ok(()) }
    }
}

/// Memory for reading ahead, unless writes may need it.
async fn spare_chunk(engine: &Engine) -> Option<RequestMemory> {
    let mut memory = engine.reserve_request(0).await.ok()?;
    memory.grow_if_spare(CHUNK_BYTES).then_some(memory)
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
    use std::assert_matches;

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
        assert_matches!(socket.input.small_frame().await, Err(End::Failed(_)));
        let frame = Writer { buffer: vec![0; 100], ..Writer::default() };
        assert_matches!(socket.output.send(frame).await, Err(End::Failed(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_arrives_before_the_end_of_the_stream() {
        let (mut socket, mut client) = pair();
        tokio::spawn(async move {
            socket.send_refusal(Writer { buffer: vec![0; 4], ..Writer::default() }).await.unwrap();
            socket.close(&End::Invalid("refused")).await;
        });
        assert_eq!(client.read_i32().await.unwrap(), 0);
        assert!(timeout(LINGER / 2, client.read_u8()).await.is_err());
        assert!(timeout(LINGER, client.read_u8()).await.unwrap().is_err());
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

    #[tokio::test(start_paused = true)]
    async fn no_request_is_read_behind_discarded_input() {
        let (mut socket, mut client) = pair();
        client.write_all(b"\0\0\0\x01a").await.unwrap();
        assert!(timeout(STALL_TIMEOUT, socket.input.discard()).await.is_err());
        client.write_all(b"\0\0\0\x01b").await.unwrap();
        assert_matches!(socket.input.started().await, Err(End::Overdue));
        drop(client);
        socket.input.discard().await;
    }
}
