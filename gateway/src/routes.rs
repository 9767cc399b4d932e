//! The route table of the HTTP port.

use std::sync::Arc;

use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use engine::Engine;
use futures::Stream;
use model::{Code, Error};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::console::History;
use crate::state::{Gateway, Settings};
use crate::{http, monitoring};

/// Serves HTTP on `connections` until the engine's shutdown has begun and the requests in progress have ended.
pub async fn serve(
    engine: Arc<Engine>,
    settings: Settings,
    tls: Option<TlsAcceptor>,
    connections: impl Stream<Item = TcpStream>,
) {
    let gateway = Gateway { engine, settings: Arc::new(settings) };
    let history = Arc::new(History::default());
    let router = Router::new()
        .merge(monitoring::routes())
        .merge(crate::console::routes().layer(Extension(Arc::clone(&history))))
        .merge(crate::influxdb::routes())
        .merge(crate::integrations::routes())
        .merge(crate::opentsdb::routes())
        .merge(crate::prometheus::routes())
        .merge(crate::rest::routes())
        .merge(crate::rules::routes())
        .merge(crate::ws::routes())
        .fallback(no_route)
        .method_not_allowed_fallback(wrong_method)
        .layer(from_fn_with_state(Arc::clone(&gateway.settings), http::origin::guard))
        .layer(from_fn(monitoring::record_request))
        .with_state(gateway.clone());
    tokio::select! {
        () = http::server::serve(&gateway.settings, Some(Arc::clone(&gateway.engine)), router, tls, connections) => {}
        () = history.record(&gateway.engine) => {}
        () = monitoring::upkeep() => {}
    }
}

/// Serves only `/metrics` and `/ping`, without credentials, for a process that has no engine. It does not end by itself.
pub async fn serve_metrics(
    settings: Settings,
    tls: Option<TlsAcceptor>,
    connections: impl Stream<Item = TcpStream>,
) {
    let settings = Arc::new(settings);
    let router = Router::new()
        .route("/metrics", get(async || monitoring::exposition("")))
        .route("/ping", get(StatusCode::NO_CONTENT))
        .fallback(no_route)
        .method_not_allowed_fallback(wrong_method)
        .layer(from_fn_with_state(Arc::clone(&settings), http::origin::guard));
    tokio::select! {
        () = http::server::serve(&settings, None, router, tls, connections) => {}
        () = monitoring::upkeep() => {}
    }
}

async fn no_route(uri: Uri) -> Response {
    let error = Error::with(Code::BadRequest, format!("no route for path={}", uri.path()))
        .hint("see docs/http.md for the routes");
    http::refusal(StatusCode::NOT_FOUND, &error)
}

async fn wrong_method(method: Method) -> Response {
    let error = Error::with(Code::BadRequest, format!("this route does not accept method={method}"))
        .hint("use a method that the Allow header names");
    http::refusal(StatusCode::METHOD_NOT_ALLOWED, &error)
}
