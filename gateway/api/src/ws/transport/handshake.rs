//! Upgrades an HTTP request to a WebSocket.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::SEC_WEBSOCKET_EXTENSIONS;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use gateway_http::{Gateway, Params, Peer};
use hyper_util::rt::TokioIo;
use model::{Code, Error};
use yawc::WebSocket;

use super::{Protocol, socket};
use crate::ws::login::Login;

/// The one reply that every connector accepts.
const DEFLATE: &str = "permessage-deflate; server_no_context_takeover; client_no_context_takeover";

pub(in crate::ws) async fn upgrade<P: Protocol>(
    State(gateway): State<Gateway>,
    Extension(Peer(peer)): Extension<Peer>,
    mut request: Request,
) -> Response {
    // Taken before yawc can take it, because the link wraps the connection.
    let upgraded = hyper::upgrade::on(&mut request);
    let mut response = match WebSocket::upgrade(&mut request) {
        Ok((response, _)) => response.into_response(),
        Err(cause) => {
            let error = Error::with(Code::BadRequest, format!("not a WebSocket handshake: {cause}"))
                .hint("connect with a WebSocket client, or POST statements to /rest/sql");
            return gateway_http::refusal(StatusCode::BAD_REQUEST, &error);
        }
    };
    let extension = offers_deflate(request.headers()).then_some(DEFLATE);
    if let Some(extension) = extension {
        response.headers_mut().insert(SEC_WEBSOCKET_EXTENSIONS, HeaderValue::from_static(extension));
    }
    let login = Arc::new(Login::new(peer, Params::of(request.uri()).get("token").is_some()));
    tokio::spawn(async move {
        match upgraded.await {
            Ok(stream) => socket::serve::<P>(gateway, login, TokioIo::new(stream), extension).await,
            Err(error) => tracing::debug!(%peer, %error, "WebSocket upgrade failed"),
        }
    });
    response
}

/// yawc's own negotiation cannot parse a list of offers, which the Java connector sends. An offer that restricts the
/// server's window is declined.
fn offers_deflate(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(SEC_WEBSOCKET_EXTENSIONS).iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|offer| {
        offer.split(';').next().map(str::trim) == Some("permessage-deflate")
            && !offer.contains("server_max_window_bits")
    })
}
