//! Cuts a WebSocket client's large frames into fragments, as RFC 6455 section 5.4 describes for intermediaries.
//!
//! yawc buffers and inflates a whole frame before it returns. With small frames, a reader can reserve memory as a
//! message grows, and skip a refused message without losing the socket.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut as _};
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, BufReader, ReadBuf};

/// A multiple of four, so that a frame's masking key is valid for each fragment.
pub const FRAGMENT_BYTES: u16 = 16 << 10;
const FIN: u8 = 0x80;
const MASKED: u8 = 0x80;
const LENGTH_16: u8 = 126;
const LENGTH_64: u8 = 127;

/// Rewrites only the lengths of frames. yawc validates them afterwards.
pub struct Fragmenter<S> {
    stream: BufReader<S>,
    /// A longer frame fails with [`io::ErrorKind::FileTooLarge`].
    frame_bytes_max: u64,
    /// The next frame's header, as far as it has arrived.
    incoming: Vec<u8>,
    /// What is left of the current frame behind the current fragment.
    rest: Option<Header>,
    /// The unread part of the current fragment's header.
    outgoing: Vec<u8>,
    payload_left: usize,
}

#[derive(Clone, Copy)]
struct Header {
    flags: u8,
    length: u64,
    mask: Option<u32>,
}

impl Header {
    /// Returns `None` while the header is incomplete.
    fn parse(mut bytes: &[u8]) -> Option<Self> {
        let [flags, second] = bytes.try_get_u16().ok()?.to_be_bytes();
        let length = match second & !MASKED {
            LENGTH_16 => bytes.try_get_u16().ok()?.into(),
            LENGTH_64 => bytes.try_get_u64().ok()?,
            short => short.into(),
        };
        let mask = if second & MASKED == 0 { None } else { Some(bytes.try_get_u32().ok()?) };
        Some(Self { flags, length, mask })
    }
}

impl<S: AsyncRead> Fragmenter<S> {
    /// Reading a frame longer than `frame_bytes_max` fails with [`io::ErrorKind::FileTooLarge`].
    pub fn new(stream: S, frame_bytes_max: u64) -> Self {
        let (incoming, outgoing) = Default::default();
        Self {
            stream: BufReader::new(stream),
            frame_bytes_max,
            incoming,
            rest: None,
            outgoing,
            payload_left: 0,
        }
    }

    fn start_fragment(&mut self, Header { flags, length, mask }: Header) {
        let taken = u16::try_from(length).unwrap_or(u16::MAX).min(FRAGMENT_BYTES);
        let left = length - u64::from(taken);
        // Continuation frames have neither an opcode nor the compression flag.
        self.rest = (left > 0).then_some(Header { flags: flags & FIN, length: left, mask });
        self.outgoing.push(if left > 0 { flags & !FIN } else { flags });
        let masked = mask.map_or(0, |_| MASKED);
        match u8::try_from(taken) {
            Ok(short @ ..LENGTH_16) => self.outgoing.push(masked | short),
            _ => {
                self.outgoing.push(masked | LENGTH_16);
                self.outgoing.put_u16(taken);
            }
        }
        self.outgoing.extend(mask.into_iter().flat_map(u32::to_be_bytes));
        self.payload_left = taken.into();
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Fragmenter<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.outgoing.is_empty() && this.payload_left == 0 {
            if let Some(header) = this.rest.or_else(|| Header::parse(&this.incoming)) {
                if header.length > this.frame_bytes_max {
                    return Poll::Ready(Err(io::ErrorKind::FileTooLarge.into()));
                }
                this.incoming.clear();
                this.start_fragment(header);
            } else if let Some(&byte) = ready!(Pin::new(&mut this.stream).poll_fill_buf(cx))?.first() {
                this.incoming.push(byte);
                Pin::new(&mut this.stream).consume(1);
            } else {
                return Poll::Ready(Ok(()));
            }
        }
        if this.outgoing.is_empty() {
            let available = ready!(Pin::new(&mut this.stream).poll_fill_buf(cx))?;
            let count = available.len().min(this.payload_left).min(buffer.remaining());
            buffer.put_slice(&available[..count]);
            Pin::new(&mut this.stream).consume(count);
            this.payload_left -= count;
        } else {
            let count = this.outgoing.len().min(buffer.remaining());
            buffer.put_slice(this.outgoing.drain(..count).as_slice());
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Fragmenter<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{SinkExt as _, StreamExt as _};
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};
    use tokio::io::{empty, join, sink};
    use yawc::{Frame, Options, Role, WebSocket};

    use super::*;

    async fn messages(input: impl AsyncRead + Unpin) -> Vec<bytes::Bytes> {
        let socket = WebSocket::from_stream(join(input, sink()), Role::Server, Options::default()).unwrap();
        socket
            .filter(|frame| std::future::ready(!frame.opcode().is_control()))
            .map(Frame::into_payload)
            .collect()
            .await
    }

    #[tokio::test]
    async fn fuzz_fragmenting_never_changes_a_message() {
        let payload: Vec<u8> = (0..251).cycle().take(70_000).collect();
        for seed in 0..std::env::var("FUZZ_CASES").map_or(500, |cases| cases.parse().unwrap()) {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut wire = Vec::new();
            let mut client =
                WebSocket::from_stream(join(empty(), &mut wire), Role::Client, Options::default()).unwrap();
            for _ in 0..3 {
                let length =
                    [0, 125, 16_383, 32_767, 65_535][rng.random_range(0..5)] + rng.random_range(0..3);
                client.send(Frame::binary(payload[..length].to_vec()).with_mask(rng.random())).await.unwrap();
            }
            drop(client);
            let is_mutated: bool = rng.random();
            if is_mutated {
                wire[rng.random_range(0..14)] = rng.random();
            }
            let (first, second) = wire.split_at(rng.random_range(0..18));
            let cut = messages(Fragmenter::new(tokio::io::AsyncReadExt::chain(first, second), 1 << 20)).await;
            assert!(
                messages(wire.as_slice()).await.starts_with(&cut) && (is_mutated || cut.len() == 3),
                "seed={seed}"
            );
        }
    }
}
