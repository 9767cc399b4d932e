//! The payloads of a WebSocket's binary frames as one stream of bytes.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::SinkExt as _;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use yawc::close::CloseCode;
use yawc::streaming::Streaming;
use yawc::{Frame, OpCode, Options, Role, WebSocket, WebSocketError};

use gateway_http::Fragmenter;

/// The largest packet that MQTT can encode. A frame is read in fragments, so its size costs no memory, and a packet over
/// `max_packet_bytes` is treated as it is on TCP.
const FRAME_BYTES_MAX: u64 = (256 << 20) + 4;
const IDLE_BUFFER_BYTES: usize = 1 << 10;

/// Reading ends at the client's close frame, and fails once with [`ErrorKind::InvalidData`] if the client breaks the
/// protocol. What is written after either is discarded.
pub(super) struct WebSocketStream<S> {
    /// Never locked. It makes the stream `Sync`, which an upgraded connection is not.
    frames: Mutex<Streaming<Fragmenter<S>>>,
    /// The unread part of the last frame.
    payload: Bytes,
    expects_continuation: bool,
    owes_pong: bool,
    /// Set once nothing more can be read.
    end: Option<End>,
    has_sent_close: bool,
}

/// Why reading has ended.
struct End {
    code: CloseCode,
    violation: Option<String>,
}

impl End {
    const CLOSED: Self = Self { code: CloseCode::Normal, violation: None };

    fn violation(code: CloseCode, text: impl Into<String>) -> Self {
        Self { code, violation: Some(text.into()) }
    }
}

impl From<WebSocketError> for End {
    fn from(error: WebSocketError) -> Self {
        match error {
            WebSocketError::ConnectionClosed => Self::CLOSED,
            WebSocketError::IoError(cause) => match cause.kind() {
                ErrorKind::FileTooLarge => Self::violation(
                    CloseCode::Size,
                    format!("a WebSocket frame exceeds {FRAME_BYTES_MAX} bytes"),
                ),
                // From TLS.
                ErrorKind::InvalidData => Self::violation(CloseCode::Protocol, cause.to_string()),
                _ => Self::CLOSED,
            },
            _ => Self::violation(CloseCode::Protocol, format!("invalid WebSocket frame: {error}")),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> WebSocketStream<S> {
    /// `stream` is a connection that has been upgraded without extensions.
    pub fn new(stream: S) -> yawc::Result<Self> {
        let options = Options::default()
            .with_read_buffer_capacity(IDLE_BUFFER_BYTES)
            .with_write_buffer_capacity(IDLE_BUFFER_BYTES);
        let socket = WebSocket::from_stream(Fragmenter::new(stream, FRAME_BYTES_MAX), Role::Server, options)?;
        Ok(Self {
            frames: Mutex::new(socket.into_streaming()),
            payload: Bytes::new(),
            expects_continuation: false,
            owes_pong: false,
            end: None,
            has_sent_close: false,
        })
    }

    /// The payload of the next data frame.
    fn poll_payload(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, End>> {
        let frames = self.frames.get_mut();
        loop {
            // yawc would queue pongs without a bound for a client that does not read.
            if self.owes_pong {
                ready!(frames.poll_ready_unpin(cx))?;
                self.owes_pong = false;
            }
            let (opcode, is_last, payload) = ready!(frames.poll_next_frame(cx))?.into_parts();
            let end = match (opcode, self.expects_continuation) {
                (OpCode::Binary, false) | (OpCode::Continuation, true) => {
                    self.expects_continuation = !is_last;
                    return Poll::Ready(Ok(payload));
                }
                (OpCode::Ping | OpCode::Pong, _) => {
                    self.owes_pong = opcode == OpCode::Ping;
                    continue;
                }
                (OpCode::Close, _) => End::CLOSED,
                (OpCode::Text, _) => {
                    End::violation(CloseCode::Unsupported, "a WebSocket text frame: MQTT needs binary frames")
                }
                _ => WebSocketError::InvalidContinuationFrame.into(),
            };
            return Poll::Ready(Err(end));
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for WebSocketStream<S> {
    /// Takes all frames that have arrived, so that their packets are handled as one batch.
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.has_sent_close {
            while ready!(this.frames.get_mut().poll_next_frame(cx)).is_ok() {}
            return Poll::Ready(Ok(()));
        }
        let room = buffer.remaining();
        while buffer.remaining() > 0 && this.end.is_none() {
            if this.payload.is_empty() {
                match this.poll_payload(cx) {
                    Poll::Ready(Ok(payload)) => this.payload = payload,
                    Poll::Ready(Err(end)) => this.end = Some(end),
                    Poll::Pending if buffer.remaining() == room => return Poll::Pending,
                    Poll::Pending => break,
                }
            }
            let count = this.payload.len().min(buffer.remaining());
            buffer.put_slice(&this.payload.split_to(count));
        }
        // The bytes that preceded a violation are delivered first.
        let end = this.end.as_mut().filter(|_| buffer.remaining() == room);
        let violation = end.and_then(|end| end.violation.take());
        Poll::Ready(violation.map_or(Ok(()), |text| Err(io::Error::new(ErrorKind::InvalidData, text))))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for WebSocketStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.end.is_none() {
            let frames = this.frames.get_mut();
            ready!(frames.poll_ready_unpin(cx)).map_err(io::Error::other)?;
            frames.start_send_unpin(Frame::binary(data.to_vec())).map_err(io::Error::other)?;
        }
        Poll::Ready(Ok(data.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().frames.get_mut().poll_flush_unpin(cx).map_err(io::Error::other)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let frames = this.frames.get_mut();
        if !std::mem::replace(&mut this.has_sent_close, true) {
            let code = this.end.as_ref().map_or(CloseCode::Normal, |end| end.code);
            // `poll_ready` would first send the close frame that yawc has queued, whose code can be vaguer.
            frames.start_send_unpin(Frame::close(code, "")).map_err(io::Error::other)?;
        }
        frames.poll_close_unpin(cx).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex, join};

    use super::*;

    const BINARY: u8 = 0x82;
    const PING: u8 = 0x89;
    const CLOSE: u8 = 0x88;

    /// A client's frame. `first` has the flags and the opcode.
    fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
        let length = match u8::try_from(payload.len()) {
            Ok(short @ ..126) => vec![0x80 | short],
            _ => [[0xFF].as_slice(), &(payload.len() as u64).to_be_bytes()].concat(),
        };
        let mask = [1, 2, 4, 8];
        let masked = payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask);
        [first].into_iter().chain(length).chain(mask).chain(masked).collect()
    }

    /// Reads `wire` to its end, writes a byte and closes. Returns the payloads, how reading ended, and what was sent.
    async fn serve(wire: &[u8]) -> (Vec<u8>, io::Result<usize>, Vec<u8>) {
        let (mut read, mut sent) = (Vec::new(), Vec::new());
        let mut stream = WebSocketStream::new(join(wire, &mut sent)).unwrap();
        let end = stream.read_to_end(&mut read).await;
        stream.write_all(b"x").await.unwrap();
        stream.shutdown().await.unwrap();
        drop(stream);
        (read, end, sent)
    }

    #[tokio::test]
    async fn frames_of_any_size_form_one_stream_up_to_the_close_frame() {
        let large = Vec::from_iter((0..251).cycle().take(3 << 20));
        let wire = [
            frame(0x02, b"a"),
            frame(PING, b"p"),
            frame(0x80, b"b"),
            frame(BINARY, b""),
            frame(BINARY, &large),
            frame(CLOSE, b""),
            frame(BINARY, b"too late"),
        ];
        let (read, end, sent) = serve(&wire.concat()).await;
        assert!(end.is_ok() && read == [b"ab".as_slice(), &large].concat());
        assert_eq!(sent, b"\x8a\x01p\x88\x02\x03\xe8");
    }

    #[tokio::test]
    async fn a_violation_follows_the_bytes_before_it_and_sets_the_close_code() {
        for (bad, code, cause) in [
            (frame(0x81, b"text"), 1003_u16, "text frame"),
            (frame(0x80, b"no start"), 1002, "continuation"),
            ([frame(0x02, b""), frame(BINARY, b"no end")].concat(), 1002, "continuation"),
            (frame(0xC2, b"compressed"), 1002, "compression"),
            (b"\x82\x08unmasked".to_vec(), 1002, "invalid WebSocket frame"),
            (b"\x82\xff\0\0\0\x01\0\0\0\0mask".to_vec(), 1009, "exceeds"),
        ] {
            let (read, end, sent) = serve(&[frame(BINARY, b"good"), bad].concat()).await;
            let error = end.unwrap_err();
            assert!(error.kind() == ErrorKind::InvalidData && error.to_string().contains(cause), "{error}");
            assert_eq!(read, b"good");
            assert_eq!(sent, [[CLOSE, 2], code.to_be_bytes()].concat(), "{cause}");
        }
    }

    #[test]
    fn a_client_that_does_not_read_stops_its_pings_and_the_writer() {
        let (mut client, server) = duplex(1 << 10);
        let mut stream = WebSocketStream::new(server).unwrap();
        let ping = frame(PING, &[0; 100]);
        let pings = (0..10_000).take_while(|_| {
            assert!(stream.read_u8().now_or_never().is_none());
            client.write_all(&ping).now_or_never().is_some()
        });
        assert!(pings.count() < 200);
        assert!(stream.write(b"x").now_or_never().is_none());
    }

    #[tokio::test]
    async fn fuzz_damaged_frames_end_the_stream_without_a_panic() {
        let payload = Vec::from_iter((0..251).cycle().take(2_000));
        for seed in 0..std::env::var("FUZZ_CASES").map_or(500, |cases| cases.parse().unwrap()) {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut wire = Vec::new();
            for piece in payload.chunks(rng.random_range(20..300)) {
                wire.extend(frame(BINARY, piece));
                if rng.random() {
                    wire.extend(frame(PING, b"ping"));
                }
            }
            let damages = rng.random_range(0..4);
            for _ in 0..damages {
                let at = rng.random_range(0..16);
                wire[at] = rng.random();
            }
            let (read, end, _) = serve(&wire).await;
            assert!(damages > 0 || (end.is_ok() && read == payload), "seed={seed}");
        }
    }
}
