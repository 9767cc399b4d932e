//! The `Influx` service, which `tidemark import URL` calls.

use std::sync::Arc;

use engine::{Engine, Session};
use futures::future::BoxFuture;
use model::Result;
use proto::influx::{DefineRequest, DefineResponse, influx_server};
use tonic::Request;

use crate::call::{Reply, reply, session};
use crate::failover::refuse_if_stopping;

/// Answers the service's call. It is passed in, so that this crate does not wait for InfluxQL's to compile.
pub type DefineInflux = fn(Arc<Engine>, Session, DefineRequest) -> BoxFuture<'static, Result<DefineResponse>>;

#[derive(Debug)]
pub(super) struct InfluxService {
    pub engine: Arc<Engine>,
    pub define: DefineInflux,
}

#[tonic::async_trait]
impl influx_server::Influx for InfluxService {
    async fn define(&self, request: Request<DefineRequest>) -> Reply<DefineResponse> {
        refuse_if_stopping(&self.engine)?;
        let session = session(&self.engine, &request)?;
        reply((self.define)(Arc::clone(&self.engine), session, request.into_inner()).await)
    }
}
