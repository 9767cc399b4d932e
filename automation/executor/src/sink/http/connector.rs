//! Opens the connections of an HTTP sink, through the address guard and within the connect timeout.

use std::time::Duration;

use futures::FutureExt as _;
use http::{HeaderValue, Uri};
use hyper_rustls::{HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::rustls::ClientConfig;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _, service_fn};

use super::stream::Stream;
use crate::sink::address_guard::AddressGuard;

pub(super) type Connector = BoxCloneSyncService<Uri, Stream, BoxError>;
type MaybeTls = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;
type Tcp = BoxCloneSyncService<Uri, TokioIo<TcpStream>, BoxError>;

/// An HTTP proxy that supports CONNECT.
#[derive(Clone)]
pub(super) struct Proxy {
    pub uri: Uri,
    pub authorization: Option<HeaderValue>,
}

/// `timeout` covers the DNS lookup, TCP and the TLS handshake together. Proxy variables are ignored.
pub(super) fn connector(
    tls: Option<ClientConfig>,
    proxy: Option<Proxy>,
    guard: AddressGuard,
    timeout: Duration,
) -> Connector {
    let resolver = service_fn(move |name: Name| {
        async move { guard.resolve(name.as_str()).await.map(Vec::into_iter) }.boxed()
    });
    let mut tcp = HttpConnector::new_with_resolver(resolver);
    tcp.set_nodelay(true);
    // This is divided among a name's addresses, so that a silent one does not use up all the time.
    tcp.set_connect_timeout(Some(timeout));
    tcp.enforce_http(tls.is_none());
    let tcp = guarded(Tcp::new(tcp.map_err(BoxError::from)), guard);
    let tcp = match proxy {
        Some(proxy) => guarded(tunnel(tcp, proxy), guard),
        None => tcp,
    };
    let inner = match tls {
        Some(tls) => MaybeTls::new(
            HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().wrap_connector(tcp),
        ),
        None => MaybeTls::new(tcp.map_response(MaybeHttpsStream::Http)),
    };
    let late = move |_| format!("no connection within {} ms", timeout.as_millis());
    Connector::new(service_fn(move |uri: Uri| {
        let connecting = tokio::time::timeout(timeout, inner.clone().oneshot(uri));
        async move { connecting.await.map_err(late)?.map(Stream::new) }
    }))
}

/// Checks a host that is an IP address, for which `HttpConnector` does not call its resolver.
fn guarded(inner: Tcp, guard: AddressGuard) -> Tcp {
    Tcp::new(service_fn(move |uri: Uri| connect(inner.clone(), uri, guard)))
}

fn tunnel(tcp: Tcp, proxy: Proxy) -> Tcp {
    let mut tunnel = Tunnel::new(proxy.uri, tcp);
    if let Some(authorization) = proxy.authorization {
        tunnel = tunnel.with_auth(authorization);
    }
    // `Tunnel` assumes port 443 for every scheme.
    let with_port = |uri: Uri| match uri.host() {
        Some(host) if uri.port().is_none() && uri.scheme_str() == Some("http") => {
            format!("http://{host}:80").parse().unwrap_or(uri)
        }
        _ => uri,
    };
    Tcp::new(tunnel.map_request(with_port).map_err(BoxError::from))
}

async fn connect(inner: Tcp, uri: Uri, guard: AddressGuard) -> Result<TokioIo<TcpStream>, BoxError> {
    if let Ok(address) = uri.host().unwrap_or_default().trim_matches(['[', ']']).parse() {
        guard.check(address)?;
    }
    inner.oneshot(uri).await
}
