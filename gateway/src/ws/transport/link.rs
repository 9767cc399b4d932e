//! Sends frames, and receives messages within the limits on size, time and memory.

use std::future::poll_fn;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use engine::RequestMemory;
use futures::SinkExt as _;
use model::{Code, Error};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use yawc::close::CloseCode;
use yawc::streaming::Streaming;
use yawc::{DeflatePool, Frame, OpCode, Options, Role, WebSocket, WebSocketError};

use super::metered::{Metered, Stream};
use crate::state::Gateway;
use crate::ws::login::Login;

/// What a socket may buffer without a reservation, and so the largest message before login.
const UNRESERVED_BYTES: usize = 32 << 10;
/// Memory is reserved this far ahead, and each such step must arrive within the HTTP timeout.
const STEP_BYTES: usize = 128 << 10;
const FRAME_HEAD_BYTES_MAX: usize = 14;
/// A live client answers the server's pings well within this time.
const SILENCE_MAX: Duration = Duration::from_secs(114);
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);
const MEMORY_RETRY: Duration = Duration::from_millis(10);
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
            WebSocketError::IoError(cause) if cause.kind() != std::io::ErrorKind::InvalidInput => {
                Self::Disconnect
            }
            _ => Self::Close(CloseCode::Protocol, error.to_string()),
        }
    }
}

/// A whole, decompressed message.
pub(super) struct Message {
    pub is_binary: bool,
    /// Counts against the memory budget until its last clone is dropped.
    pub payload: Bytes,
}

struct Reserved {
    payload: Bytes,
    _memory: Option<RequestMemory>,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.payload
    }
}

/// A message that is still arriving.
#[derive(Default)]
struct Partial {
    fragments: Vec<u8>,
    memory: Option<RequestMemory>,
    reserved_bytes: usize,
    deadline: Option<Instant>,
}

/// An open WebSocket. One task may send and receive concurrently.
pub(super) struct Link<'a> {
    frames: Mutex<Streaming<Metered<'a>>>,
    allowance: Arc<AtomicUsize>,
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
            // This bound is exclusive. It applies to a frame's declared length and to its decompressed size.
            .with_max_payload_read(bytes_max + 1)
            .with_read_buffer_capacity(IDLE_BUFFER_BYTES)
            .with_write_buffer_capacity(IDLE_BUFFER_BYTES)
            .with_low_latency_compression()
            .with_compression_threshold(COMPRESSED_BYTES_MIN)
            .with_deflate_pool(COMPRESSORS.clone());
        let allowance = Arc::default();
        let stream = Metered { stream, allowance: Arc::clone(&allowance) };
        let socket = WebSocket::from_stream_with_extensions(stream, Role::Server, extension, options)?;
        Ok(Self { frames: Mutex::new(socket.into_streaming()), allowance, bytes_max, gateway, login })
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
        let mut partial = Partial::default();
        let mut kind = None;
        let payload = loop {
            let (opcode, is_last, payload) = self.next_frame(&mut partial).await?.into_parts();
            match (opcode, kind) {
                (OpCode::Close, _) => return Err(End::Close(CloseCode::Normal, String::new())),
                (OpCode::Ping | OpCode::Pong, _) => {
                    // yawc would queue pongs without a bound for a client that does not read.
                    self.flush_pongs().await?;
                    continue;
                }
                (OpCode::Text | OpCode::Binary, None) => kind = Some(opcode),
                (OpCode::Continuation, Some(_)) => {}
                _ => return Err(WebSocketError::InvalidFragment.into()),
            }
            let bytes = partial.fragments.len() + payload.len();
            if bytes > self.bytes_max {
                return Err(self.too_large());
            }
            self.reserve(&mut partial, bytes).await?;
            if is_last && partial.fragments.is_empty() {
                break payload;
            }
            partial.fragments.extend_from_slice(&payload);
            if is_last {
                break std::mem::take(&mut partial.fragments).into();
            }
        };
        let payload = Bytes::from_owner(Reserved { payload, _memory: partial.memory });
        Ok(Message { is_binary: kind == Some(OpCode::Binary), payload })
    }

    async fn next_frame(&self, partial: &mut Partial) -> Result<Frame, End> {
        let mut allowed = UNRESERVED_BYTES + FRAME_HEAD_BYTES_MAX;
        self.allowance.store(allowed, Relaxed);
        loop {
            let frame = poll_fn(|cx| match self.frames.lock().poll_next_frame(cx) {
                Poll::Pending if self.allowance.load(Relaxed) == 0 => Poll::Ready(None),
                other => other.map(Some),
            });
            match timeout_at(partial.deadline.unwrap_or_else(|| Instant::now() + SILENCE_MAX), frame).await {
                Ok(Some(Err(WebSocketError::FrameTooLarge))) => return Err(self.too_large()),
                Ok(Some(frame)) => return Ok(frame?),
                Ok(None) => {}
                Err(_) => return Err(self.too_slow(partial)),
            }
            allowed += STEP_BYTES;
            self.reserve(partial, partial.fragments.len() + allowed).await?;
            self.allowance.store(STEP_BYTES, Relaxed);
        }
    }

    /// Makes the message's reservation cover `bytes`. A refusal would cost the client its socket, so this waits for
    /// other requests to finish.
    async fn reserve(&self, partial: &mut Partial, bytes: usize) -> Result<(), End> {
        if bytes <= partial.reserved_bytes.max(UNRESERVED_BYTES) {
            return Ok(());
        }
        if !self.login.is_open() {
            return Err(End::Close(
                CloseCode::Size,
                format!("log in before sending a message of more than {UNRESERVED_BYTES} bytes"),
            ));
        }
        partial.reserved_bytes = bytes.next_multiple_of(STEP_BYTES);
        let memory = match &mut partial.memory {
            Some(memory) => memory,
            none => none.insert(self.gateway.engine.reserve_request(0).await.map_err(no_memory)?),
        };
        let deadline = Instant::now() + MEMORY_WAIT_MAX;
        while let Err(error) = memory.grow_to(partial.reserved_bytes) {
            if error.code() != Code::Overloaded || Instant::now() >= deadline {
                return Err(no_memory(error));
            }
            sleep(MEMORY_RETRY).await;
        }
        partial.deadline = Some(Instant::now() + self.gateway.settings.timeout);
        Ok(())
    }

    fn too_large(&self) -> End {
        let limit = if self.bytes_max < self.gateway.settings.body_bytes_max {
            "bytes_max"
        } else {
            "http_body_bytes_max"
        };
        End::Close(
            CloseCode::Size,
            format!(
                "the message exceeds {limit}={} and was not executed: send smaller batches",
                self.bytes_max
            ),
        )
    }

    fn too_slow(&self, partial: &Partial) -> End {
        let reason = match partial.deadline {
            Some(_) => format!(
                "the message arrived too slowly: http_timeout_ms={}",
                self.gateway.settings.timeout.as_millis()
            ),
            None => format!("no frame for {} s: answer the server's pings", SILENCE_MAX.as_secs()),
        };
        End::Close(CloseCode::Policy, reason)
    }
}

fn no_memory(error: Error) -> End {
    End::Close(if error.may_retry() { CloseCode::Again } else { CloseCode::Size }, error.message().to_owned())
}
