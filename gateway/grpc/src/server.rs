//! Builds the gRPC server from its services.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use model::{Code, Error, Result};
use node::cluster::{Discovery, PeerGuard, PeerService};
use proto::MESSAGE_BYTES_MAX;
use proto::backup::backup_server::BackupServer;
use proto::executor::executor_server::ExecutorServer;
use proto::influx::influx_server::InfluxServer;
use proto::v1::sql_server::SqlServer;
use proto::v1::writer_server::WriterServer;
use services::Services;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::service::{InterceptorLayer, Routes};
use tonic::transport::Server;
use tonic::transport::server::Connected as _;
use tonic::{Request, Status};

use crate::consume_route::SubscriptionRoutes;
use crate::handshake::secure;
use crate::influx::{DefineInflux, InfluxService};
use crate::memory::{CountLayer, CountedSocket};
use crate::session_route::SessionRoutes;
use crate::{backup, call, executor, sql, writer};

/// Large enough that round trips do not limit a stream's throughput.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// Room for 128 full streams, so that write streams under backpressure do not stall the other calls of their connection.
const CONNECTION_WINDOW_BYTES: u32 = 128 * STREAM_WINDOW_BYTES;
/// A sender makes a system call for each frame, and each may wake the server. HTTP/2's default is 16 KiB.
const FRAME_BYTES_MAX: u32 = 512 << 10;
/// The longest statement with its database and zone. A longer request is refused by its length prefix, unread.
const SQL_REQUEST_BYTES_MAX: usize = model::limits::STATEMENT_BYTES_MAX + 4_096;
/// Room for a dead letter of the largest size, after others.
const EXECUTOR_REQUEST_BYTES_MAX: usize = 64 << 20;
/// A peer that answers no ping for this long is gone.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// Calls that their callers gave up before a busy server has read them. One more closes the connection, with all other
/// calls on it. The default of 20 is less than a node's Raft groups send during a short pause.
const ABANDONED_CALLS_MAX: usize = 1_024;
/// How long startup waits for the connections of [`discover`] to close. The rest close in the background.
const DISCOVERY_DRAIN: Duration = Duration::from_millis(100);

/// Serves until the engine's shutdown has begun and the calls in progress have ended. `other_routes` share the
/// port, and do their own authentication.
///
/// # Errors
/// [`Code::Io`] of the listener.
#[inline(never)]
pub fn serve(
    services: Arc<Services>,
    other_routes: Routes,
    define: DefineInflux,
    peers: Option<(PeerService, PeerGuard)>,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    connections: BoxStream<'static, TcpStream>,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(serve_until_shutdown(services, other_routes, define, peers, tls, connections))
}

async fn serve_until_shutdown(
    services: Arc<Services>,
    other_routes: Routes,
    define: DefineInflux,
    peers: Option<(PeerService, PeerGuard)>,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    connections: BoxStream<'static, TcpStream>,
) -> Result<()> {
    let engine = Arc::clone(&services.engine);
    // Checked before the body is read, so that unauthenticated clients cannot make the server buffer messages.
    let sessions = Arc::clone(&engine);
    let known = move |request: Request<()>| call::session(&sessions, &request).map(|_| request);
    let guard = peers.as_ref().map(|(_, guard)| guard.clone());
    let count = CountLayer(guard.clone().map(Arc::new));
    let memory = engine.client_memory();
    let connections = secure(connections, tls).map(move |socket| {
        let tcp = socket.connect_info();
        std::io::Result::Ok(CountedSocket::new(socket, tcp, memory.account("grpc"), STREAM_WINDOW_BYTES))
    });
    let query_worker =
        engine.query_worker().zip(guard).map(|(worker, guard)| InterceptedService::new(worker, guard));
    let peer_service = peers.map(|(service, _)| service);
    // Only a server with a cluster secret accepts executors.
    let executor_service = peer_service.is_some().then(|| {
        let service = ExecutorServer::new(executor::ExecutorService(Arc::clone(&services)));
        let engine = Arc::clone(&engine);
        let admit = move |request| executor::admit(&engine, request);
        InterceptedService::new(service.max_decoding_message_size(EXECUTOR_REQUEST_BYTES_MAX), admit)
    });
    Server::builder()
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .http2_max_pending_accept_reset_streams(Some(ABANDONED_CALLS_MAX))
        .layer(InterceptorLayer::new(count_request))
        .layer(count)
        .add_routes(other_routes)
        .add_service(SessionRoutes::new(Arc::clone(&engine)))
        .add_service(InterceptedService::new(
            SqlServer::new(sql::SqlService(Arc::clone(&engine)))
                .max_decoding_message_size(SQL_REQUEST_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX),
            known.clone(),
        ))
        .add_service(InterceptedService::new(
            BackupServer::new(backup::BackupService(Arc::clone(&engine))),
            known.clone(),
        ))
        .add_service(InterceptedService::new(
            InfluxServer::new(InfluxService { engine: Arc::clone(&engine), define }),
            known.clone(),
        ))
        .add_service(InterceptedService::new(
            WriterServer::new(writer::WriterService(Arc::clone(&engine)))
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
            known.clone(),
        ))
        .add_service(InterceptedService::new(SubscriptionRoutes::new(Arc::clone(&engine)), known))
        .add_optional_service(peer_service)
        .add_optional_service(query_worker)
        .add_optional_service(executor_service)
        .serve_with_incoming_shutdown(connections.boxed(), engine.shutting_down())
        .await
        .map_err(listener_failed)
}

/// Passes all calls to `discovery` until it has its result, then closes the connections.
///
/// # Errors
/// [`Code::Io`] of the listener.
#[inline(never)]
pub fn discover(
    discovery: Discovery,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    connections: BoxStream<'_, TcpStream>,
) -> BoxFuture<'_, Result<Option<String>>> {
    Box::pin(async move {
        let peer = discovery.peer().shared();
        let serving = Server::builder()
            .layer(InterceptorLayer::new(discovery.clone()))
            .add_routes(Routes::default())
            .serve_with_incoming_shutdown(
                secure(connections, tls).map(std::io::Result::Ok),
                peer.clone().map(drop),
            );
        tokio::select! {
            served = serving => served.map_err(listener_failed)?,
            () = peer.clone().then(|_| tokio::time::sleep(DISCOVERY_DRAIN)) => {}
        }
        Ok(peer.await)
    })
}

fn listener_failed(e: tonic::transport::Error) -> Error {
    Error::text(Code::Io, format!("the gRPC listener failed: {e}")).caused_by(e)
}

fn count_request(request: Request<()>) -> Result<Request<()>, Status> {
    metrics::counter!("tidemark_grpc_requests_total").increment(1);
    Ok(request)
}
