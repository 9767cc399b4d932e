//! The route table of the HTTP port.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{from_fn, map_response, map_response_with_state};
use axum::response::Response;
use axum::routing::get;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use gateway_http::{Gateway, Mount, Settings, check_origins};
use model::{Code, Error};
use services::Services;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::{monitoring, readiness};

/// Serves the protocols and `mount` on `connections`, until the engine's shutdown has begun and the requests in progress
/// have ended.
#[inline(never)]
pub fn serve(
    services: Arc<Services>,
    settings: Settings,
    mount: Mount,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    connections: BoxStream<'static, (TcpStream, SocketAddr)>,
) -> BoxFuture<'static, ()> {
    let (engine, settings) = (Arc::clone(&services.engine), Arc::new(settings));
    let Mount { routes, background } = mount;
    let api = crate::integrations::routes()
        .merge(crate::rules::routes())
        .merge(crate::dead_letters::routes())
        .route_layer(map_response_with_state(Arc::clone(&engine), crate::api::retry_if_stale));
    let agents = crate::influxdb::routes()
        .merge(crate::opentsdb::routes())
        .merge(crate::prometheus::routes())
        .route_layer(map_response(crate::agents::note_ttl));
    let router = Router::new()
        .merge(monitoring::routes())
        .merge(readiness::routes())
        .merge(routes)
        .merge(agents)
        .merge(api)
        .merge(crate::rest::routes())
        .merge(crate::ws::routes())
        .fallback(no_route)
        .method_not_allowed_fallback(wrong_method)
        .with_state(Gateway { engine: Arc::clone(&engine), services, settings: Arc::clone(&settings) });
    // The test of restricted users reads the paths from this line, so that no route escapes it.
    tracing::trace!(?router, "route table");
    let router = check_origins(router, Arc::clone(&settings)).layer(from_fn(monitoring::record_request));
    Box::pin(async move {
        tokio::select! {
            () = gateway_http::serve(&settings, Some(engine), router, tls, connections) => {}
            () = background => {}
            () = monitoring::upkeep() => {}
        }
    })
}

/// Serves only `/metrics`, `/ping` and `/ready`, without credentials, for a process that has no engine. It does not end by
/// itself.
#[inline(never)]
pub fn serve_metrics(
    settings: Settings,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    connections: BoxStream<'static, (TcpStream, SocketAddr)>,
) -> BoxFuture<'static, ()> {
    let settings = Arc::new(settings);
    let router = Router::new()
        .route("/metrics", get(async || monitoring::exposition("")))
        .route("/ping", get(StatusCode::NO_CONTENT))
        .route("/ready", get(async || readiness::answer(Ok(()))))
        .fallback(no_route)
        .method_not_allowed_fallback(wrong_method);
    let router = check_origins(router, Arc::clone(&settings));
    Box::pin(async move {
        tokio::select! {
            () = gateway_http::serve(&settings, None, router, tls, connections) => {}
            () = monitoring::upkeep() => {}
        }
    })
}

async fn no_route(uri: Uri) -> Response {
    let hint = match uri.path() {
        "/api/v1/query" | "/api/v1/query_range" => {
            "PromQL is not supported: send it to a Prometheus that has this server as its remote_read"
        }
        _ => "see `tidemark manual http` for the routes",
    };
    let error = Error::with(Code::BadRequest, format!("no route for path={}", uri.path())).hint(hint);
    gateway_http::refusal(StatusCode::NOT_FOUND, &error)
}

async fn wrong_method(method: Method) -> Response {
    let error = Error::with(Code::BadRequest, format!("this route does not accept method={method}"))
        .hint("use a method that the Allow header names");
    gateway_http::refusal(StatusCode::METHOD_NOT_ALLOWED, &error)
}
