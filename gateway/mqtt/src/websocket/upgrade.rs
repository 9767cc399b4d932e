//! Answers the HTTP request that opens a WebSocket.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use axum::http::header::{CONNECTION, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Version};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use yawc::WebSocket;

use super::stream::WebSocketStream;
use crate::socket::Transport;

/// In the order of preference. Clients of MQTT 3.1 offer the second.
const SUBPROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];
/// The request line and headers.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// Returns the bytes inside the WebSocket, and the headers of the request. A refused request gets status 400.
pub(crate) async fn upgrade(transport: Box<dyn Transport>) -> Result<(Box<dyn Transport>, HeaderMap)> {
    let answered = Arc::new(Mutex::new(None));
    let outcome = Arc::clone(&answered);
    let service = service_fn(move |mut request: Request<Incoming>| {
        // Taken before yawc can take it, because the stream wraps the connection.
        let upgraded = hyper::upgrade::on(&mut request);
        let (response, result) = match accept(&mut request) {
            Ok(response) => (response, Ok((upgraded, request.into_parts().0.headers))),
            Err(error) => (refusal(&error), Err(error)),
        };
        *outcome.lock() = Some(result);
        ready(Ok::<_, Infallible>(response))
    });
    let mut builder = http1::Builder::new();
    builder.max_header_size(HEAD_BYTES_MAX);
    let served = builder.serve_connection(TokioIo::new(transport), service).with_upgrades().await;
    let answered = answered.lock().take();
    let (upgraded, headers) = answered.unwrap_or_else(|| {
        let cause = served.err().map_or_else(|| "the client left".to_owned(), |error| error.to_string());
        Err(not_a_handshake(&cause))
    })?;
    let upgraded = upgraded.await.map_err(|error| not_a_handshake(&error.to_string()))?;
    let stream = WebSocketStream::new(TokioIo::new(upgraded)).map_err(Error::internal)?;
    Ok((Box::new(stream), headers))
}

/// Any path is accepted, and no extension.
fn accept(request: &mut Request<Incoming>) -> Result<Response> {
    let headers = request.headers();
    let is_upgrade = items(headers, UPGRADE).any(|item| item.eq_ignore_ascii_case("websocket"));
    if !is_upgrade || request.method() != Method::GET || request.version() != Version::HTTP_11 {
        return Err(not_a_handshake("expected an HTTP/1.1 GET with Upgrade: websocket"));
    }
    let is_offered = |name: &&str| items(headers, SEC_WEBSOCKET_PROTOCOL).any(|item| item == *name);
    let subprotocol = SUBPROTOCOLS.into_iter().find(is_offered).ok_or_else(|| {
        Error::with(Code::BadRequest, "the WebSocket subprotocol mqtt is not offered")
            .hint("send the header Sec-WebSocket-Protocol: mqtt")
    })?;
    let (response, _) =
        WebSocket::upgrade::<Incoming>(request).map_err(|e| not_a_handshake(&e.to_string()))?;
    let mut response = response.into_response();
    response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(subprotocol));
    Ok(response)
}

/// The items of a header that is a list, which may take several lines.
fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

fn not_a_handshake(cause: &str) -> Error {
    Error::with(Code::BadRequest, format!("not a WebSocket handshake: {cause}"))
        .hint("this port is for MQTT over WebSocket: connect an MQTT client to a ws:// or wss:// address")
}

fn refusal(error: &Error) -> Response {
    let headers = [(CONNECTION, "close"), (SEC_WEBSOCKET_VERSION, "13")];
    (headers, gateway_http::refusal(StatusCode::BAD_REQUEST, error)).into_response()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    /// The key is the example of RFC 6455, section 1.3.
    const REQUEST: &str = "GET /any/path?query HTTP/1.1\r\nHost: broker\r\nUpgrade: WebSocket\r\n\
        Connection: keep-alive, Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
        Sec-WebSocket-Extensions: permessage-deflate\r\nSec-WebSocket-Protocol: mqtt\r\n\
        Sec-WebSocket-Version: 13\r\n\r\n";

    /// The response, and the first byte of a frame that was sent together with the request.
    async fn exchange(request: &str) -> (String, Result<u8>) {
        let (mut client, server) = duplex(1 << 20);
        client.write_all(&[request.as_bytes(), b"\x82\x81\0\0\0\0\x10"].concat()).await.unwrap();
        let first = match upgrade(Box::new(server)).await {
            Ok((mut stream, _)) => Ok(stream.read_u8().await.unwrap()),
            Err(error) => Err(error),
        };
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        (response, first)
    }

    #[tokio::test]
    async fn the_reply_names_a_subprotocol_and_no_extension() {
        for (offer, chosen) in [
            ("mqtt", "mqtt"),
            ("mqttv3.1", "mqttv3.1"),
            ("chat,mqttv3.1 , mqtt", "mqtt"),
            ("chat\r\nSec-WebSocket-Protocol: mqtt", "mqtt"),
        ] {
            let (response, first) = exchange(&REQUEST.replace("mqtt", offer)).await;
            assert_eq!(first.unwrap(), 0x10);
            assert!(response.starts_with("HTTP/1.1 101 ") && !response.contains("deflate"), "{response}");
            assert!(response.contains(&format!("sec-websocket-protocol: {chosen}\r\n")), "{response}");
            assert!(response.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{response}");
        }
    }

    #[tokio::test]
    async fn a_bad_request_is_refused_with_its_cause() {
        let long = "x".repeat(HEAD_BYTES_MAX);
        for (from, to, status, cause) in [
            ("Sec-WebSocket-Protocol: mqtt\r\n", "", 400, "subprotocol"),
            ("mqtt", "mqtt2, chat", 400, "subprotocol"),
            ("Upgrade: WebSocket\r\n", "", 400, "Upgrade: websocket"),
            ("GET", "POST", 400, "GET"),
            ("HTTP/1.1", "HTTP/1.0", 400, "HTTP/1.1"),
            ("Version: 13", "Version: 8", 400, "must be 13"),
            ("Sec-WebSocket-Key", "Key", 400, "Key header is missing"),
            ("GET", "\x10\x0c\0\x04MQTT", 400, "method"),
            ("broker", long.as_str(), 431, "too large"),
        ] {
            let (response, first) = exchange(&REQUEST.replace(from, to)).await;
            let error = first.unwrap_err();
            assert!(error.message().contains(cause), "{from}: {error}");
            assert!(response.contains(&format!(" {status} ")), "{from}: {response}");
        }
    }
}
