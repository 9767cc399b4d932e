//! Sends frames, and receives messages within the limits on size, time and memory.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::LazyLock;
use std::time::Duration;

use futures::SinkExt as _;
use gateway_http::{Gateway, describe};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use model::Error;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use yawc::close::CloseCode;
use yawc::streaming::Streaming;
use yawc::{DeflatePool, Frame, OpCode, Options, Role, WebSocket, WebSocketError};

use super::assembly::{Assembly, Message, UNRESERVED_BYTES, too_large};
use crate::ws::login::Login;
use gateway_http::{FRAGMENT_BYTES, Fragmenter};

pub(super) type Stream = TokioIo<Upgraded>;

/// A message may exceed its limit by this much and still get an error reply. The Rust and Python connectors would
/// answer a close by reconnecting and sending it again, forever.
const SKIPPED_BYTES_MAX: usize = 256 << 20;
/// Deflate expands at most 1,032 times.
const INFLATED_FRAGMENT_BYTES_MAX: usize = 1_100 * FRAGMENT_BYTES as usize;
/// A live client answers the server's pings well within this time.
const SILENCE_MAX: Duration = Duration::from_secs(114);
const IDLE_BUFFER_BYTES: usize = 4 << 10;
const COMPRESSED_BYTES_MIN: usize = 512;
const CLOSE_REASON_BYTES_MAX: usize = 123;

/// A compressor takes about 300 KiB, so sockets borrow one for each message.
static COMPRESSORS: LazyLock<DeflatePool> = LazyLock::new(|| DeflatePool::new(8));

/// Why a socket ends.
#[derive(Debug)]
pub(super) enum End {
    /// Without a close frame.
    Disconnect,
    Close(CloseCode, String),
}

impl End {
    /// Whether the client has said that it is done. A proxy that loses or drops a connection closes it with another code.
    pub fn is_orderly(&self) -> bool {
        matches!(self, Self::Close(CloseCode::Normal, _))
    }

    /// Tells the client. This uses a new codec, because the link's may have queued a close frame with a vaguer reason.
    pub async fn send(self, stream: Stream) -> yawc::Result<()> {
        let Self::Close(code, mut reason) = self else { return Ok(()) };
        reason.truncate(reason.floor_char_boundary(CLOSE_REASON_BYTES_MAX));
        let mut socket = WebSocket::from_stream(stream, Role::Server, Options::default())?;
        socket.send(Frame::close(code, reason)).await?;
        socket.close().await
    }
}

impl From<WebSocketError> for End {
    fn from(error: WebSocketError) -> Self {
        match &error {
            WebSocketError::ConnectionClosed => Self::Disconnect,
            // yawc reports a corrupt deflate stream as invalid input.
            WebSocketError::IoError(cause) if cause.kind() != ErrorKind::InvalidInput => Self::Disconnect,
            _ => Self::Close(CloseCode::Protocol, error.to_string()),
        }
    }
}

impl From<Error> for End {
    /// The refusal of a message that cannot be answered.
    fn from(error: Error) -> Self {
        Self::Close(if error.may_retry() { CloseCode::Again } else { CloseCode::Size }, describe(&error))
    }
}

/// An open WebSocket. One task may send and receive concurrently.
pub(super) struct Link<'a> {
    frames: Mutex<Streaming<Fragmenter<&'a mut Stream>>>,
    bytes_max: usize,
    gateway: &'a Gateway,
    login: &'a Login,
}

impl<'a> Link<'a> {
    pub fn new(
        gateway: &'a Gateway,
        login: &'a Login,
        stream: &'a mut Stream,
        extension: Option<&str>,
        bytes_max: usize,
    ) -> Result<Self, End> {
        let bytes_max = bytes_max.min(gateway.settings.body_bytes_max);
        let options = Options::default()
            .with_max_payload_read(INFLATED_FRAGMENT_BYTES_MAX)
            .with_read_buffer_capacity(IDLE_BUFFER_BYTES)
            .with_write_buffer_capacity(IDLE_BUFFER_BYTES)
            .with_low_latency_compression()
            .with_compression_threshold(COMPRESSED_BYTES_MIN)
            .with_deflate_pool(COMPRESSORS.clone());
        let stream = Fragmenter::new(stream, (bytes_max + SKIPPED_BYTES_MAX) as u64);
        let socket = WebSocket::from_stream_with_extensions(stream, Role::Server, extension, options)?;
        Ok(Self { frames: Mutex::new(socket.into_streaming()), bytes_max, gateway, login })
    }

    pub async fn send(&self, frame: Frame) -> Result<(), End> {
        self.flush_pongs().await?;
        self.frames.lock().start_send_unpin(frame)?;
        Ok(poll_fn(|cx| self.frames.lock().poll_flush_unpin(cx)).await?)
    }

    async fn flush_pongs(&self) -> Result<(), End> {
        Ok(poll_fn(|cx| self.frames.lock().poll_ready_unpin(cx)).await?)
    }

    /// Receives the next message and answers pings. Not cancel safe.
    pub async fn receive(&self) -> Result<Message, End> {
        let mut message = Assembly::default();
        let mut kind = None;
        loop {
            let frame = self.next_frame(message.deadline).await?;
            if frame.opcode() == OpCode::Close {
                // The Rust and Python connectors send no code.
                return Err(End::Close(frame.close_code().unwrap_or(CloseCode::Normal), String::new()));
            }
            let (opcode, is_last, payload) = frame.into_parts();
            match (opcode, kind) {
                (OpCode::Ping | OpCode::Pong, _) => {
                    // yawc would queue pongs without a bound for a client that does not read.
                    self.flush_pongs().await?;
                    continue;
                }
                (OpCode::Text | OpCode::Binary, None) => kind = Some(opcode),
                (OpCode::Continuation, Some(_)) => {}
                _ => return Err(WebSocketError::InvalidFragment.into()),
            }
            self.check_size(message.received_bytes + payload.len())?;
            message.push(self.gateway, &payload, self.bytes_max).await;
            if is_last {
                return Ok(message.finish(kind == Some(OpCode::Binary)));
            }
            // Inflating takes time, and this is an I/O thread.
            if payload.len() > FRAGMENT_BYTES.into() {
                tokio::task::yield_now().await;
            }
        }
    }

    async fn next_frame(&self, deadline: Option<Instant>) -> Result<Frame, End> {
        let frame = poll_fn(|cx| self.frames.lock().poll_next_frame(cx));
        match timeout_at(deadline.unwrap_or_else(|| Instant::now() + SILENCE_MAX), frame).await {
            Ok(Err(WebSocketError::IoError(cause))) if cause.kind() == ErrorKind::FileTooLarge => {
                Err(too_large(self.gateway, self.bytes_max).into())
            }
            Ok(frame) => Ok(frame?),
            Err(_) => Err(self.too_slow(deadline)),
        }
    }

    /// Ends the socket for a message that is not even worth skipping.
    fn check_size(&self, bytes: usize) -> Result<(), End> {
        if bytes > UNRESERVED_BYTES && !self.login.is_open() {
            let reason = format!("log in before sending a message of more than {UNRESERVED_BYTES} bytes");
            return Err(End::Close(CloseCode::Size, reason));
        }
        if bytes > self.bytes_max + SKIPPED_BYTES_MAX {
            return Err(too_large(self.gateway, self.bytes_max).into());
        }
        Ok(())
    }

    fn too_slow(&self, deadline: Option<Instant>) -> End {
        let reason = match deadline {
            Some(_) => format!(
                "the message arrived too slowly: http_timeout_ms={}",
                self.gateway.settings.timeout.as_millis()
            ),
            None => format!("no frame for {} s: answer the server's pings", SILENCE_MAX.as_secs()),
        };
        End::Close(CloseCode::Policy, reason)
    }
}
