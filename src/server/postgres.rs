//! Binds the PostgreSQL port and serves it.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;

use engine::Engine;
use futures::future::BoxFuture;
use gateway_postgres::Settings;
use model::Result;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::accept::{self, Listener};
use super::config::Config;
use super::descriptors;
use super::tls::{Protocol, Tls};

/// The PostgreSQL port, before the engine exists.
pub(super) struct PostgresListener {
    listener: Listener,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    settings: Settings,
}

impl PostgresListener {
    /// `None` if the port is off.
    pub async fn bind(config: &Config, tls: Option<&Tls>) -> Result<Option<Self>> {
        let Some(address) = config.postgres.value else { return Ok(None) };
        let listener = Listener::bind("postgres", address).await?;
        if let Err(error) = keep_alive(&listener.socket) {
            tracing::warn!(%error, "cannot set SO_KEEPALIVE on the PostgreSQL port");
        }
        let settings = Settings {
            connections_max: config.postgres_connections_max.value.min(descriptors::connections()),
            statement_bytes_max: config.query_memory_bytes.value / 2,
        };
        Ok(Some(Self { listener, tls: tls.map(|tls| tls.acceptor(Protocol::Postgres)), settings }))
    }

    pub const fn address(&self) -> SocketAddr {
        self.listener.address
    }

    /// The future serves until the engine has shut down.
    pub fn serve(self, engine: Arc<Engine>) -> BoxFuture<'static, ()> {
        gateway_postgres::serve(engine, self.settings, self.tls, accept::incoming(self.listener.socket))
    }
}

/// Connections inherit the option. They may be idle for ever, so nothing else would end those of a vanished host.
fn keep_alive(listener: &TcpListener) -> io::Result<()> {
    TcpSocket::from_std_stream(listener.as_fd().try_clone_to_owned()?.into()).set_keepalive(true)
}
