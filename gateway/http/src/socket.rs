//! A client's TCP connection, with a write timeout and a lingering close.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep};

/// A closing connection discards input until the client pauses for this long.
const LINGER_IDLE: Duration = Duration::from_millis(500);
const LINGER_MAX: Duration = Duration::from_secs(10);

/// A connection. It counts against the connection limit until it is dropped, also after an upgrade to WebSocket.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: TcpStream,
    write_timeout: Duration,
    /// Runs while a write makes no progress.
    stalled: Option<Pin<Box<Sleep>>>,
    linger: Option<Linger>,
    _slot: OwnedSemaphorePermit,
}

#[derive(Debug)]
struct Linger {
    idle: Pin<Box<Sleep>>,
    deadline: Instant,
}

impl Socket {
    pub fn new(stream: TcpStream, write_timeout: Duration, slot: OwnedSemaphorePermit) -> Self {
        metrics::gauge!("tidemark_http_connections").increment(1);
        Self { stream, write_timeout, stalled: None, linger: None, _slot: slot }
    }

    /// The first byte that the client sends, without consuming it.
    pub async fn peek(&self) -> io::Result<u8> {
        let mut first = [0];
        self.stream.peek(&mut first).await.map(|_| first[0])
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        metrics::gauge!("tidemark_http_connections").decrement(1);
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, data);
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let timeout = self.write_timeout;
        ready!(self.stalled.get_or_insert_with(|| Box::pin(sleep(timeout))).poll_unpin(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading")))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Closing with unread input resets the connection. A client that is still sending a refused body would then see a
    /// broken pipe instead of the reason.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, linger, .. } = self.get_mut();
        if linger.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(cx))?;
        }
        let Linger { idle, deadline } = linger.get_or_insert_with(|| Linger {
            idle: Box::pin(sleep(LINGER_IDLE)),
            deadline: Instant::now() + LINGER_MAX,
        });
        let mut discarded = [0; 16 << 10];
        while Instant::now() < *deadline {
            let mut buffer = ReadBuf::new(&mut discarded);
            match Pin::new(&mut *stream).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                    idle.as_mut().reset(Instant::now() + LINGER_IDLE)
                }
                Poll::Ready(_) => break,
                Poll::Pending => return idle.poll_unpin(cx).map(Ok),
            }
        }
        Poll::Ready(Ok(()))
    }
}
