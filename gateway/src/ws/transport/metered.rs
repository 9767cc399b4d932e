//! A connection that reads only as many bytes as it is allowed to.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(super) type Stream = TokioIo<Upgraded>;

/// yawc buffers a whole frame before it returns. This lets the caller reserve memory while that buffer grows.
pub(super) struct Metered<'a> {
    pub stream: &'a mut Stream,
    /// At zero, reads are pending without a wake-up: the caller raises it and polls again.
    pub allowance: Arc<AtomicUsize>,
}

impl AsyncRead for Metered<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let allowance = self.allowance.load(Relaxed);
        if allowance == 0 {
            return Poll::Pending;
        }
        let mut allowed = ReadBuf::new(buffer.initialize_unfilled_to(allowance.min(buffer.remaining())));
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut allowed))?;
        let count = allowed.filled().len();
        buffer.advance(count);
        self.allowance.fetch_sub(count, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered<'_> {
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
