//! The settings and services that all HTTP handlers share.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use engine::Engine;
use futures::future::BoxFuture;
use services::Services;

/// Settings of the HTTP port.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The largest request body or WebSocket message, before and after decompression.
    pub body_bytes_max: usize,
    /// The most open connections, WebSockets included.
    pub connections_max: usize,
    /// How long a client may be idle between requests, or stall while it sends or receives.
    pub timeout: Duration,
    /// Origins such as `https://app.example.com` whose pages may call the server.
    pub allowed_origins: Vec<String>,
    /// Whether the listener is bound to a loopback address.
    pub is_loopback: bool,
    /// Serve `/metrics` without credentials on any address.
    pub public_metrics: bool,
    /// Answer `/query` in MessagePack if the client asks for it.
    pub influxql_msgpack: bool,
}

/// The state of the router.
#[derive(Clone, Debug)]
pub struct Gateway {
    /// The engine of `services`.
    pub engine: Arc<Engine>,
    /// The services around the engine.
    pub services: Arc<Services>,
    /// The settings of the port.
    pub settings: Arc<Settings>,
}

/// Routes that another crate adds to the HTTP port.
pub struct Mount {
    /// They get the same origin check and request metrics as the port's own routes.
    pub routes: Router<Gateway>,
    /// Work that runs while the port is served. The port stops if it ends.
    pub background: BoxFuture<'static, ()>,
}
