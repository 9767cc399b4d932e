//! A webhook that reads each request and answers 200.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, Empty, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::Reading;
use crate::error::{Error, Result};

/// The default of the sink's `maxParallelRequestsCount`.
const REQUESTS_MAX: usize = 64;

/// A server in this process.
pub struct Webhook {
    pub(super) url: String,
    _accepting: JoinSet<()>,
}

impl Webhook {
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(Error::io("cannot listen"))?;
        let address = listener.local_addr().map_err(Error::io("cannot listen"))?;
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(socket), service_fn(answer)),
                );
            }
        });
        Ok(Self { url: format!("http://{address}/readings"), _accepting: accepting })
    }

    pub(super) async fn send(&self, readings: &[Reading], in_flight: usize) -> Result<()> {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let client = &Client::builder(TokioExecutor::new()).build(connector);
        let post = |reading: &Reading| {
            let request = Request::post(&self.url).header("content-type", "application/json");
            let request = request.body(Full::new(reading.json.clone()));
            async move {
                let response = client.request(request.map_err(Error::peer("HTTP"))?).await;
                let body = response.map_err(Error::peer("HTTP"))?.collect().await;
                body.map(drop).map_err(Error::peer("HTTP"))
            }
        };
        stream::iter(readings).map(Ok).try_for_each_concurrent(in_flight.min(REQUESTS_MAX), post).await
    }
}

async fn answer(request: Request<Incoming>) -> hyper::Result<Response<Empty<Bytes>>> {
    request.collect().await.map(|_| Response::new(Empty::new()))
}
