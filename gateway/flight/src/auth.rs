//! Authenticates each call from its headers, so that strangers cannot make the server buffer large messages.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use arrow_flight::flight_service_server::FlightServiceServer;
use axum::http::{Request, Response};
use engine::{Engine, Session};
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use gateway_http::Authorization;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use hyper::body::Frame;
use model::{Code, Error, Result};
use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;

use super::call::{status, transport_error};
use super::service::FlightSql;
use super::upload::MESSAGE_BYTES_MAX;

/// What any client may send before its credentials are verified.
const UNVERIFIED_BYTES_MAX: usize = 64 << 10;
/// Larger calls that may wait for verification. Each can fill one HTTP/2 stream window.
const LARGE_UNVERIFIED_CALLS_MAX: usize = 4;

/// The Flight SQL service, to be added to a tonic server.
#[derive(Clone)]
pub(super) struct FlightSqlServer {
    engine: Arc<Engine>,
    service: Arc<FlightSql>,
    large_calls: Arc<Semaphore>,
}

impl FlightSqlServer {
    /// Serves `engine`.
    pub fn new(engine: Arc<Engine>) -> Self {
        let service = Arc::new(FlightSql::new(Arc::clone(&engine)));
        Self { engine, service, large_calls: Arc::new(Semaphore::new(LARGE_UNVERIFIED_CALLS_MAX)) }
    }

    async fn handle(self, request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let service = FlightServiceServer::from_arc(Arc::clone(&self.service));
        if request.uri().path().ends_with("/Handshake") {
            return service.max_decoding_message_size(UNVERIFIED_BYTES_MAX).call(request).await;
        }
        match self.authenticate(request).await {
            Ok(request) => service.max_decoding_message_size(MESSAGE_BYTES_MAX).call(request).await,
            Err(error) => Ok(status(error).into_http()),
        }
    }

    /// Adds the [`Session`] to the request's extensions.
    async fn authenticate(&self, request: Request<Body>) -> Result<Request<Body>> {
        let (mut head, body) = request.into_parts();
        let authorization = Authorization::of(&head.headers)?;
        let peer = tonic::Request::from_parts(Default::default(), head.extensions.clone(), ()).remote_addr();
        let verify = self.engine.authenticate(authorization.credentials(), peer);
        let (session, body): (Session, _) = hold_body(verify, body, &self.large_calls).await?;
        head.extensions.insert(session);
        Ok(Request::from_parts(head, body))
    }
}

/// Waits for `verify`, which is slow for wrong credentials. A body that grows large meanwhile needs a permit.
async fn hold_body<T>(
    verify: impl Future<Output = Result<T>>,
    mut body: Body,
    permits: &Semaphore,
) -> Result<(T, Body)> {
    let mut verify = pin!(verify);
    let mut start = Vec::new();
    let verified = loop {
        let frame = tokio::select! {
            biased;
            verified = &mut verify => break verified?,
            frame = body.frame() => frame.transpose().map_err(transport_error)?,
        };
        let Some(data) = frame.and_then(|frame| frame.into_data().ok()) else {
            body = Body::empty();
            break verify.await?;
        };
        start.extend_from_slice(&data);
        if start.len() > UNVERIFIED_BYTES_MAX {
            let _permit = permits.try_acquire().map_err(|_| {
                Error::with(Code::Overloaded, "too many large calls are waiting for authentication")
                    .hint("try again, or log in with a handshake first")
            })?;
            break verify.await?;
        }
    };
    let start = stream::iter((!start.is_empty()).then(|| Ok(Frame::data(start.into()))));
    Ok((verified, Body::new(StreamBody::new(start.chain(BodyStream::new(body))))))
}

impl NamedService for FlightSqlServer {
    const NAME: &'static str = FlightServiceServer::<FlightSql>::NAME;
}

impl Service<Request<Body>> for FlightSqlServer {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().handle(request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_large_unverified_bodies_need_a_permit() {
        let large = UNVERIFIED_BYTES_MAX + 1;
        for (bytes, permits, expected) in
            [(10, 0, Ok(10)), (large, 1, Ok(large)), (large, 0, Err(Code::Overloaded))]
        {
            let slow = async {
                tokio::task::yield_now().await;
                Ok(())
            };
            let received = match hold_body(slow, Body::new("x".repeat(bytes)), &Semaphore::new(permits)).await
            {
                Ok(((), body)) => Ok(body.collect().await.unwrap().to_bytes().len()),
                Err(error) => Err(error.code()),
            };
            assert_eq!(received, expected);
        }
    }
}
