//! Keeps the requests of the `Session` service small unless they have a valid token. Otherwise anybody could take the budget
//! for clients by declaring large messages.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use engine::Engine;
use futures::future::BoxFuture;
use proto::v1::session_server::{SERVICE_NAME, SessionServer};
use tonic::Request;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;

use crate::call::session;
use crate::memory::UNRESERVED_BYTES_MAX;
use crate::session::{SessionService, Verified};

/// All calls of the `Session` service.
#[derive(Clone)]
pub(super) struct SessionRoutes {
    engine: Arc<Engine>,
    verified: SessionServer<SessionService>,
    unverified: SessionServer<SessionService>,
}

impl SessionRoutes {
    pub(super) fn new(engine: Arc<Engine>) -> Self {
        let verified = SessionServer::new(SessionService(Arc::clone(&engine)));
        let unverified = verified.clone().max_decoding_message_size(UNRESERVED_BYTES_MAX);
        Self { engine, verified, unverified }
    }
}

impl NamedService for SessionRoutes {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for SessionRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if !request.uri().path().ends_with("/Ping") {
            return self.unverified.call(request);
        }
        let metadata = MetadataMap::from_headers(request.headers().clone());
        let head = Request::from_parts(metadata, request.extensions().clone(), ());
        let Err(refusal) = session(&self.engine, &head) else {
            request.extensions_mut().insert(Verified);
            return self.verified.call(request);
        };
        // A probe needs no token. Any other ping fails at once, with its status in the headers.
        let response = self.unverified.call(request);
        Box::pin(async move {
            response.await.map(|response| {
                if response.headers().contains_key("grpc-status") { refusal.into_http() } else { response }
            })
        })
    }
}
