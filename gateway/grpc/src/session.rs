//! The `Session` service: login, logout and ping.

use std::sync::Arc;

use engine::Engine;
use model::{Origin, Result};
use proto::v1;
use tonic::{Request, Response, Status};

use crate::call::{Reply, reply, session};
use crate::failover::node_status;

#[derive(Debug)]
pub(super) struct SessionService(pub Arc<Engine>);

/// The extension of a ping whose token is valid.
#[derive(Clone, Copy)]
pub(super) struct Verified;

impl SessionService {
    async fn log_in(&self, request: Request<v1::LoginRequest>) -> Result<v1::LoginResponse> {
        let (peer, request) = (request.remote_addr(), request.into_inner());
        let origin = if request.replicates { Origin::Replication } else { Origin::Client };
        let token = self.0.log_in(&request.user, &request.password, origin, peer).await?;
        Ok(v1::LoginResponse {
            token,
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
            has_standard_sql: true,
        })
    }
}

#[tonic::async_trait]
impl v1::session_server::Session for SessionService {
    async fn login(&self, request: Request<v1::LoginRequest>) -> Reply<v1::LoginResponse> {
        reply(self.log_in(request).await)
    }

    async fn logout(&self, request: Request<v1::LogoutRequest>) -> Reply<v1::LogoutResponse> {
        session(&self.0, &request)?.log_out();
        Ok(Response::new(v1::LogoutResponse {}))
    }

    async fn ping(&self, request: Request<v1::PingRequest>) -> Reply<v1::PingResponse> {
        if request.get_ref().probe {
            return Ok(Response::new(v1::PingResponse {
                node: Some(node_status(&self.0)),
                ..Default::default()
            }));
        }
        if request.extensions().get::<Verified>().is_none() {
            return Err(Status::unauthenticated("the ping has no valid token"));
        }
        Ok(Response::new(v1::PingResponse { payload: request.into_inner().payload, node: None }))
    }
}
