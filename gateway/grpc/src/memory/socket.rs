//! A connection that is not read while a large request waits for memory, and that fails when it is evicted.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use engine::{ClientAccount, Reservation};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::{Error, Result};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::calls::Caller;
use super::frames::{go_away, take};
use super::uploads::Uploads;

/// The stream between TLS and HTTP/2.
pub(crate) struct CountedSocket<S> {
    stream: S,
    caller: Arc<Caller>,
    /// `None` once the caller is known to be another node.
    meter: Option<Meter>,
}

struct Meter {
    uploads: Uploads<Reservation>,
    /// The stream whose message waits for memory.
    waiting: Option<(u32, BoxFuture<'static, Result<Reservation>>)>,
    /// `None` while the client waits for the server.
    evicted: Option<BoxFuture<'static, Error>>,
}

impl Meter {
    /// Ready when each large message has its reservation.
    fn poll_room(&mut self, cx: &mut Context<'_>, caller: &Caller) -> Poll<Result<()>> {
        loop {
            if let Some((stream, reserved)) = &mut self.waiting {
                let Poll::Ready(reserved) = reserved.poll_unpin(cx) else {
                    return caller.poll_peer(cx).map(Ok);
                };
                let stream = *stream;
                self.waiting = None;
                self.uploads.grant(stream, reserved?);
            }
            let Some((stream, bytes)) = self.uploads.unreserved() else { return Poll::Ready(Ok(())) };
            self.waiting = Some((stream, caller.account.reserve(bytes).boxed()));
        }
    }

    fn poll_evicted(&mut self, cx: &mut Context<'_>, account: &ClientAccount) -> Poll<Error> {
        if self.uploads.waits_for_server() {
            self.evicted = None;
            return Poll::Pending;
        }
        self.evicted.get_or_insert_with(|| account.evicted()).poll_unpin(cx)
    }

    fn sent(&mut self, cx: &Context<'_>, account: &ClientAccount, slices: &[IoSlice<'_>], mut count: usize) {
        let was_waiting = self.uploads.waits_for_server();
        for slice in slices {
            let bytes = take(&mut &**slice, count);
            count -= bytes.len();
            if self.uploads.sent(bytes) {
                account.note_progress();
            }
        }
        // The next read goes on if the waiting call was refused, and watches for an eviction if a window has opened.
        let is_refused = self.waiting.take_if(|(stream, _)| !self.uploads.is_open(*stream)).is_some();
        if is_refused || (was_waiting && !self.uploads.waits_for_server()) {
            cx.waker().wake_by_ref();
        }
    }
}

impl<S: AsyncWrite + Unpin> CountedSocket<S> {
    /// `window_bytes` is the server's initial window of a stream.
    pub fn new(stream: S, tcp: TcpConnectInfo, account: ClientAccount, window_bytes: u32) -> Self {
        let meter = Meter { uploads: Uploads::new(window_bytes), waiting: None, evicted: None };
        Self { stream, caller: Arc::new(Caller::new(account, tcp)), meter: Some(meter) }
    }

    /// Turns a wait into a failure if the connection is evicted.
    fn unless_evicted<T>(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut self.meter {
            Some(meter) if polled.is_pending() => {
                let evicted = meter.poll_evicted(cx, &self.caller.account);
                evicted.map(|reason| Err(self.fail(cx, reason)))
            }
            _ => polled,
        }
    }

    /// Tells the client the reason, if the socket takes it at once.
    fn fail(&mut self, cx: &mut Context<'_>, reason: Error) -> io::Error {
        if self.meter.take().is_some_and(|meter| meter.uploads.can_send_frame()) {
            let _ = Pin::new(&mut self.stream).poll_write(cx, &go_away(&reason.to_string()));
        }
        io::Error::other(reason)
    }
}

impl<S> Connected for CountedSocket<S> {
    type ConnectInfo = Arc<Caller>;

    fn connect_info(&self) -> Arc<Caller> {
        Arc::clone(&self.caller)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CountedSocket<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.caller.is_peer() {
            this.meter = None;
        }
        let Some(meter) = &mut this.meter else { return Pin::new(&mut this.stream).poll_read(cx, buffer) };
        let start = buffer.filled().len();
        let read = match meter.poll_room(cx, &this.caller) {
            Poll::Ready(Ok(())) => Pin::new(&mut this.stream).poll_read(cx, buffer),
            Poll::Ready(Err(reason)) => return Poll::Ready(Err(this.fail(cx, reason))),
            Poll::Pending => Poll::Pending,
        };
        if meter.uploads.received(&buffer.filled()[start..]) {
            this.caller.account.note_progress();
        }
        this.unless_evicted(cx, read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountedSocket<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, slices);
        if let (Some(meter), Poll::Ready(Ok(count))) = (&mut this.meter, &written) {
            meter.sent(cx, &this.caller.account, slices, *count);
        }
        this.unless_evicted(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = Pin::new(&mut this.stream).poll_flush(cx);
        this.unless_evicted(cx, flushed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
