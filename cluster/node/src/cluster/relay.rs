//! Passes on the calls of a node that cannot reach their callee.
//!
//! A call is forwarded as the HTTP/2 stream that it is, with the caller's credentials. So every service works through a
//! relay, and flow control and cancellation reach from end to end.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error, Result};
use proto::status::to_status;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::metadata::MetadataMap;

use super::connection::relayed_call;
use super::credentials::Claim;
use super::links::Links;
use super::route::Route;
use super::wire::malformed;

/// A relay refuses calls to a peer that it has not heard for this long, so that they fail as not sent.
const SILENCE_MAX: Duration = Duration::from_millis(1500);

/// The callee's response, or the relay's own refusal.
pub(super) fn forward(
    links: Arc<Links>,
    request: http::Request<Body>,
) -> BoxFuture<'static, http::Response<Body>> {
    Box::pin(async move {
        try_forward(&links, request).await.unwrap_or_else(|error| to_status(&error).into_http())
    })
}

async fn try_forward(links: &Links, mut request: http::Request<Body>) -> Result<http::Response<Body>> {
    let verified = links
        .connector
        .secret
        .verify(&MetadataMap::from_headers(request.headers().clone()))
        .map(|(claim, _)| claim);
    let to = match verified {
        Ok(Claim { cluster: Some(cluster), from: Some(_), to: Some(to) }) if cluster == links.cluster => to,
        refused => {
            metrics::counter!("tidemark_peer_refused_total").increment(1);
            let foreign =
                || Error::with(Code::ClusterMismatch, "only its own cluster can use a node as a relay");
            return Err(refused.err().unwrap_or_else(foreign));
        }
    };
    let (lane, path) = relayed_call(request.uri()).ok_or_else(|| malformed("the path of a relayed call"))?;
    let link = links.link(to)?;
    // One hop at most, so calls cannot circle.
    if link.route() != Route::Direct || link.silence() >= SILENCE_MAX {
        return Err(Error::with(Code::Unreachable, format_args!("dnode={to} relay={}", links.id))
            .hint(Code::DnodeOffline.help()));
    }
    *request.uri_mut() = path;
    metrics::counter!("tidemark_peer_relayed_calls_total").increment(1);
    links.connection_by(Route::Direct, to, lane)?.forward(request).await
}

#[cfg(test)]
mod tests {
    use model::{ClusterLevel, DnodeId, SharedLevel};
    use tokio::net::TcpListener;
    use tonic::Status;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::cluster::connection::{Connector, RELAY_PATH};
    use crate::cluster::credentials::{ClusterSecret, HEADER};
    use crate::local::identity::Identity;

    const SECRET: &str = "0123456789abcdef";

    #[tokio::test]
    async fn a_relay_serves_only_its_own_cluster_and_its_direct_peers() {
        let callee = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peers = [(DnodeId(3), callee.local_addr().unwrap().to_string())].into();
        let connector = Connector {
            secret: ClusterSecret::new(SECRET).unwrap(),
            dialer: Arc::new(|address| {
                Endpoint::from_shared(format!("http://{address}")).map_err(Error::internal)
            }),
            channels: Arc::new(Endpoint::connect_lazy),
            refusals: Arc::default(),
            origin: String::new(),
            level: SharedLevel::new(ClusterLevel::PREVIOUS),
        };
        let links = Arc::new(Links::new(&Identity { cluster: 7, dnode: DnodeId(2), peers }, connector));
        let refusal = async |secret: &str, cluster: u64, to: u32| {
            let claim = Claim { cluster: Some(cluster), from: Some(DnodeId(1)), to: Some(DnodeId(to)) };
            let signed =
                ClusterSecret::new(secret).unwrap().sign(ClusterLevel::PREVIOUS.number(), claim, "").unwrap();
            let request =
                http::Request::post(format!("{RELAY_PATH}1/a.B/C")).header(HEADER, signed.as_bytes());
            let response = forward(Arc::clone(&links), request.body(Body::empty()).unwrap()).await;
            proto::status::from_status(&Status::from_header_map(response.headers()).unwrap()).code()
        };
        assert_eq!(refusal("another secret of this length", 7, 3).await, Code::ClusterMismatch);
        assert_eq!(refusal(SECRET, 8, 3).await, Code::ClusterMismatch);
        assert_eq!(refusal(SECRET, 7, 2).await, Code::Unreachable, "the relay itself");
        assert_eq!(refusal(SECRET, 7, 9).await, Code::Unreachable, "an unknown callee");
        links.link(DnodeId(3)).unwrap().set_route(Route::Through(DnodeId(1)));
        assert_eq!(refusal(SECRET, 7, 3).await, Code::Unreachable, "a second hop");
    }
}
