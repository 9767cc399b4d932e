//! Lets a complete request finish although its client has left.
//!
//! hyper drops a handler as soon as it reads the end of the connection. So the transport hides that end, and any failure to
//! send the answer, while a request is *held*. The connection keeps its slot meanwhile, so a client that leaves costs no more
//! than one that waits. A client that has closed only its sending side gets its answer.

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Request, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures::task::AtomicWaker;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Decides whether a request ends when its client leaves. A GET or HEAD does, and any other request is carried out.
#[derive(Clone, Debug, Default)]
pub struct Departure(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// Whether the end of the connection is hidden.
    is_held: AtomicBool,
    /// Whether a failure to send is hidden, so that the requests which were sent behind this one are read too.
    discards_output: AtomicBool,
    has_left: AtomicBool,
    /// Waits for the end of the hold.
    transport: AtomicWaker,
    /// Waits for more of the request's body.
    body: AtomicWaker,
}

impl Departure {
    /// That of the request with this head. A request that came over no connection has no client that could leave.
    #[must_use]
    pub fn of(head: &Parts) -> Self {
        head.extensions.get().cloned().unwrap_or_default()
    }

    /// The rest of the request changes nothing, so it is cancelled if its client has left or leaves.
    pub fn allow_cancel(&self) {
        self.0.discards_output.store(false, Ordering::SeqCst);
        self.end_hold();
    }

    /// The request is carried out even if its client leaves. The handler of a GET must call this before it first waits.
    pub fn forbid_cancel(&self) {
        self.0.discards_output.store(true, Ordering::SeqCst);
        self.0.is_held.store(true, Ordering::SeqCst);
    }

    fn end_hold(&self) {
        self.0.is_held.store(false, Ordering::SeqCst);
        if self.0.has_left.load(Ordering::SeqCst) {
            self.0.transport.wake();
        }
    }

    /// Passes `request` to `router`. hyper reads on before it first polls the result, so the hold begins at once.
    pub(crate) fn serve(
        &self,
        router: &TowerToHyperService<Router>,
        mut request: Request<Incoming>,
    ) -> impl Future<Output = Result<Response, Infallible>> + use<> {
        self.forbid_cancel();
        request.extensions_mut().insert(self.clone());
        let (departure, only_reads) = (self.clone(), request.method().is_safe());
        let response = router.call(request.map(|inner| WatchedBody { inner, departure: self.clone() }));
        async move {
            if only_reads {
                departure.allow_cancel();
            }
            let response = response.await?;
            // A stream or a WebSocket must notice that nobody receives it.
            let is_whole = response.body().size_hint().exact().is_some();
            if is_whole && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                departure.end_hold();
            } else {
                departure.allow_cancel();
            }
            Ok(response)
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Departure {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(head))
    }
}

/// A request's body, which ends the hold if it is incomplete.
struct WatchedBody {
    inner: Incoming,
    departure: Departure,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.departure.0.body.register(cx.waker());
        // hyper passes on all that it has before it reads again, so after the end nothing more will come.
        let has_left = self.departure.0.has_left.load(Ordering::SeqCst);
        let frame = Pin::new(&mut self.inner).poll_frame(cx);
        if has_left && frame.is_pending() {
            self.departure.allow_cancel();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// The transport that hides a departure. It lies above TLS, which has an end of its own.
pub(crate) struct HideDeparture<T> {
    inner: T,
    state: Arc<State>,
    /// The result of the read that found the end.
    end: Option<io::Result<()>>,
}

impl<T> HideDeparture<T> {
    pub fn new(inner: T, departure: &Departure) -> Self {
        Self { inner, state: Arc::clone(&departure.0), end: None }
    }

    /// Replaces a failure that means that the client has left with `success`, if that is to be hidden.
    fn sent<R>(&self, result: io::Result<R>, success: impl FnOnce() -> R) -> io::Result<R> {
        let is_hidden = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
                && self.state.discards_output.load(Ordering::SeqCst)
        };
        result.or_else(|error| if is_hidden(&error) { Ok(success()) } else { Err(error) })
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for HideDeparture<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { inner, state, end } = self.get_mut();
        if end.is_none() {
            let room = buffer.remaining();
            let result = ready!(Pin::new(inner).poll_read(cx, buffer));
            if result.is_ok() && (room == 0 || buffer.remaining() < room) {
                return Poll::Ready(result);
            }
            *end = Some(result);
            state.has_left.store(true, Ordering::SeqCst);
            state.body.wake();
        }
        state.transport.register(cx.waker());
        if state.is_held.load(Ordering::SeqCst) {
            return Poll::Pending;
        }
        Poll::Ready(end.replace(Ok(())).unwrap_or(Ok(())))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for HideDeparture<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write_vectored(cx, data));
        Poll::Ready(self.sent(written, || data.iter().map(|slice| slice.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.inner).poll_flush(cx));
        Poll::Ready(self.sent(flushed, || ()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
