//! Opens the connections of an HTTP sink, through the address guard and within the connect timeout.

use std::time::Duration;

use futures::{FutureExt as _, TryFutureExt as _};
use http::Uri;
use hyper_rustls::{HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::rustls::ClientConfig;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::sink::address_guard::AddressGuard;

pub(super) type Connector = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;

/// `timeout` covers the DNS lookup, TCP and the TLS handshake together. Proxy variables are ignored.
pub(super) fn connector(tls: Option<ClientConfig>, guard: AddressGuard, timeout: Duration) -> Connector {
    let resolver = service_fn(move |name: Name| {
        async move { guard.resolve(name.as_str()).await.map(Vec::into_iter) }.boxed()
    });
    let mut tcp = HttpConnector::new_with_resolver(resolver);
    tcp.set_nodelay(true);
    // This is divided among a name's addresses, so that a silent one does not use up all the time.
    tcp.set_connect_timeout(Some(timeout));
    tcp.enforce_http(tls.is_none());
    let inner = match tls {
        Some(tls) => Connector::new(
            HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().wrap_connector(tcp),
        ),
        None => Connector::new(tcp.map_response(MaybeHttpsStream::Http).map_err(BoxError::from)),
    };
    Connector::new(service_fn(move |uri: Uri| connect(inner.clone(), uri, guard, timeout)))
}

async fn connect(
    inner: Connector,
    uri: Uri,
    guard: AddressGuard,
    timeout: Duration,
) -> Result<MaybeHttpsStream<TokioIo<TcpStream>>, BoxError> {
    // `HttpConnector` does not call its resolver for an IP address.
    if let Ok(address) = uri.host().unwrap_or_default().trim_matches(['[', ']']).parse() {
        guard.check(address)?;
    }
    let late = |_| format!("no connection within {} ms", timeout.as_millis());
    tokio::time::timeout(timeout, inner.oneshot(uri)).map_err(late).await?
}
