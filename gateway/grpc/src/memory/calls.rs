//! Counts the responses that wait in the transport, and recognizes the connections of other nodes.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use engine::ClientAccount;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use hyper::body::Frame;
use node::cluster::PeerGuard;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::service::Routes;
use tonic::transport::server::TcpConnectInfo;

/// Smaller chunks are not counted. HTTP/2 buffers at most 400 KiB of them for a call.
const COUNTED_BYTES_MIN: usize = 16 << 10;

/// The other end of a connection. Each of its requests has it as an extension, in an [`Arc`].
pub(crate) struct Caller {
    pub account: ClientAccount,
    tcp: TcpConnectInfo,
    is_peer: AtomicBool,
    paused: AtomicWaker,
}

impl Caller {
    pub(super) fn new(account: ClientAccount, tcp: TcpConnectInfo) -> Self {
        Self { account, tcp, is_peer: AtomicBool::new(false), paused: AtomicWaker::new() }
    }

    /// Whether it has shown that it is a node of this cluster.
    pub(super) fn is_peer(&self) -> bool {
        self.is_peer.load(Ordering::Acquire)
    }

    pub(super) fn poll_peer(&self, cx: &Context<'_>) -> Poll<()> {
        self.paused.register(cx.waker());
        if self.is_peer() { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(super) fn mark_as_peer(&self) {
        self.is_peer.store(true, Ordering::Release);
        self.paused.wake();
    }
}

/// Wraps all routes of the port. It has the guard of a cluster node.
#[derive(Clone)]
pub(crate) struct CountLayer(pub Option<Arc<PeerGuard>>);

impl tower::Layer<Routes> for CountLayer {
    type Service = CountedRoutes;

    fn layer(&self, routes: Routes) -> CountedRoutes {
        CountedRoutes { routes, guard: self.0.clone() }
    }
}

#[derive(Clone)]
pub(crate) struct CountedRoutes {
    routes: Routes,
    guard: Option<Arc<PeerGuard>>,
}

impl CountedRoutes {
    /// `None` for another node.
    fn account(&self, request: &mut http::Request<Body>) -> Option<ClientAccount> {
        let caller = Arc::clone(request.extensions().get::<Arc<Caller>>()?);
        // tonic's `remote_addr` looks for this type.
        request.extensions_mut().insert(caller.tcp.clone());
        if !caller.is_peer() && self.guard.as_ref().is_some_and(|guard| guard.is_signed(request.headers())) {
            caller.mark_as_peer();
        }
        (!caller.is_peer()).then(|| caller.account.clone())
    }
}

impl Service<http::Request<Body>> for CountedRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<http::Request<Body>>::poll_ready(&mut self.routes, cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let account = self.account(&mut request);
        let response = self.routes.call(request);
        Box::pin(async move {
            let response = response.await;
            let Some(account) = account else { return response };
            response.map(|response| response.map(|body| Body::new(CountedBody { body, account })))
        })
    }
}

/// Each large chunk counts until the transport has sent it.
struct CountedBody {
    body: Body,
    account: ClientAccount,
}

impl hyper::body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { body, account } = self.get_mut();
        let count = |chunk: Bytes| match chunk.len() {
            bytes if bytes < COUNTED_BYTES_MIN => chunk,
            bytes => engine::keep_with(chunk, account.charge(bytes)),
        };
        Pin::new(body).poll_frame(cx).map_ok(|frame| frame.map_data(count))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
