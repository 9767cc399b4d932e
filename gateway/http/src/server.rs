//! Serves HTTP/1.1 connections, with or without TLS, up to the connection limit.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::header::CONNECTION;
use axum::http::{Request, StatusCode};
use engine::Engine;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use model::{Code, Error};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::departure::{Departure, HideDeparture};
use crate::response::refusal;
use crate::socket::Socket;
use crate::state::Settings;
use crate::unread::CountUnread;

/// The request line and headers.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Connections beyond the limit that are being told so. Further ones are closed without a response.
const REFUSALS_MAX: usize = 32;
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The record type that opens every TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// The client's address, an extension of every request.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub SocketAddr);

/// Serves `router` on `connections`. Ends after the shutdown of `engine`, if there is one.
#[inline(never)]
pub fn serve<'a>(
    settings: &'a Settings,
    engine: Option<Arc<Engine>>,
    router: Router,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    connections: BoxStream<'static, (TcpStream, SocketAddr)>,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let connections_max = settings.connections_max;
        let slots = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
        let refusals = Arc::new(Semaphore::new(REFUSALS_MAX));
        let full = Error::text(
            Code::Overloaded,
            format!("too many connections: http_connections_max={connections_max}"),
        )
        .hint("close unused connections, or raise http_connections_max and the limit on open files");
        let full = refusing(StatusCode::SERVICE_UNAVAILABLE, full);
        let mut tasks = JoinSet::new();
        let mut connections = Box::pin(connections.take_until(shutting_down(engine.as_deref())));
        while let Some((stream, peer)) = connections.next().await {
            while tasks.try_join_next().is_some() {}
            let (slot, router, timeout) = if let Ok(slot) = Arc::clone(&slots).try_acquire_owned() {
                (slot, router.clone(), settings.timeout)
            } else {
                metrics::counter!("tidemark_http_refused_connections_total").increment(1);
                let Ok(slot) = Arc::clone(&refusals).try_acquire_owned() else { continue };
                (slot, full.clone(), REFUSAL_TIMEOUT)
            };
            let connection = Connection { engine: engine.clone(), router, peer: Peer(peer), timeout };
            let tls = tls.as_ref().map(|current| current.borrow().clone());
            tasks.spawn(async move {
                if let Err(error) = connection.serve(Socket::new(stream, timeout, slot), tls).await {
                    tracing::debug!(%peer, %error, "HTTP connection failed");
                }
            });
        }
        drop(connections);
        while tasks.join_next().await.is_some() {}
        // A WebSocket outlives its HTTP task, but holds its slot until it ends.
        let _ = slots.acquire_many(connections_max.try_into().unwrap_or(u32::MAX)).await;
    })
}

async fn shutting_down(engine: Option<&Engine>) {
    match engine {
        Some(engine) => engine.shutting_down().await,
        None => std::future::pending().await,
    }
}

/// Answers the first request with `error` and closes the connection.
fn refusing(status: StatusCode, error: Error) -> Router {
    Router::new().fallback(move || async move { ([(CONNECTION, "close")], refusal(status, &error)) })
}

struct Connection {
    engine: Option<Arc<Engine>>,
    router: Router,
    peer: Peer,
    timeout: Duration,
}

impl Connection {
    async fn serve(mut self, socket: Socket, tls: Option<TlsAcceptor>) -> io::Result<()> {
        if let Some(tls) = tls {
            if timeout(self.timeout, socket.peek()).await?? == TLS_HANDSHAKE {
                let socket = timeout(self.timeout, tls.accept(socket)).await??;
                return self.serve_requests(Box::new(socket)).await;
            }
            let error =
                Error::with(Code::BadRequest, "this port requires TLS").hint("use https:// or wss://");
            self.router = refusing(StatusCode::BAD_REQUEST, error);
        }
        self.serve_requests(Box::new(socket)).await
    }

    async fn serve_requests(self, mut socket: Box<dyn Transport>) -> io::Result<()> {
        if let Some(engine) = &self.engine {
            socket = Box::new(CountUnread::new(socket, engine.client_memory().account("http")));
        }
        let (router, departure) = (TowerToHyperService::new(self.router), Departure::default());
        let socket = HideDeparture::new(socket, &departure);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(self.peer);
            departure.serve(&router, request)
        });
        let mut builder = http1::Builder::new();
        // This timeout also covers the idle time between requests.
        builder.timer(TokioTimer::new()).header_read_timeout(self.timeout).max_header_size(HEAD_BYTES_MAX);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(socket), service).with_upgrades());
        tokio::select! {
            result = connection.as_mut() => return result.map_err(io::Error::other),
            () = shutting_down(self.engine.as_deref()) => connection.as_mut().graceful_shutdown(),
        }
        connection.await.map_err(io::Error::other)
    }
}

/// A plain or encrypted socket.
trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}
