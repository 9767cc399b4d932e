//! Accepts connections up to the limit.

use std::pin::pin;
use std::sync::Arc;

use engine::Engine;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::connection::{self, Shared};

/// Sockets beyond the limit, on which a client can still cancel a query or be told that the port is full.
const EXTRA_SOCKETS_MAX: usize = 64;

/// The limits of the PostgreSQL port.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The most open connections.
    pub connections_max: usize,
    /// Memory for the prepared statements and portals of all connections.
    pub statement_bytes_max: usize,
}

/// Serves until the engine shuts down and the statements in progress have ended. With `tls`, logins require it.
#[inline(never)]
pub fn serve(
    engine: Arc<Engine>,
    settings: Settings,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    mut incoming: BoxStream<'static, TcpStream>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Settings { connections_max, statement_bytes_max } = settings;
        let shared = Arc::new(Shared::new(Arc::clone(&engine), tls, connections_max, statement_bytes_max));
        let mut shutting_down = pin!(engine.shutting_down());
        let mut tasks = JoinSet::new();
        loop {
            let stream = tokio::select! {
                biased;
                () = &mut shutting_down => break,
                Some(_) = tasks.join_next() => continue,
                Some(stream) = incoming.next() => stream,
            };
            if tasks.len() < connections_max.saturating_add(EXTRA_SOCKETS_MAX) {
                tasks.spawn(connection::run(Arc::clone(&shared), stream));
            } else {
                shared.metrics.refused.increment(1);
            }
        }
        drop(incoming);
        while tasks.join_next().await.is_some() {}
    })
}
