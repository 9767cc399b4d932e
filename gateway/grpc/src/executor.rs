//! The `Executor` service, which executors in other processes call.

use std::sync::Arc;

use engine::Engine;
use model::executor::{Process, Report};
use model::{Code, Error, Release, Result};
use proto::executor::{Body, executor_server};
use proto::status::to_status;
use serde::Serialize;
use serde::de::DeserializeOwned;
use services::Services;
use tonic::{Request, Status};

use crate::call::{Reply, reply, session};
use crate::failover::refuse_if_stopping;

#[derive(Debug)]
pub(super) struct ExecutorService(pub Arc<Services>);

#[tonic::async_trait]
impl executor_server::Executor for ExecutorService {
    async fn sync(&self, request: Request<Body>) -> Reply<Body> {
        let session = session(&self.0.engine, &request)?;
        let address = request.remote_addr().map(|peer| peer.ip().to_string()).unwrap_or_default();
        let synced = async {
            let body = request.get_ref();
            let release = Release::announced(body.release.clone(), body.supported_level);
            let report = Report { process: Process::separate(address, release), ..decode_body(body)? };
            let orders = self.0.integrations.executor_sync(&session, report).await?;
            // An executor of 0.5.0 stops if no level follows.
            encode_body(&(orders, self.0.engine.metadata().level().number()))
        };
        reply(synced.await)
    }

    async fn record(&self, request: Request<Body>) -> Reply<Body> {
        refuse_if_stopping(&self.0.engine)?;
        let session = session(&self.0.engine, &request)?;
        let recorded =
            async { self.0.integrations.record_events(&session, decode_body(request.get_ref())?).await };
        reply(recorded.await.map(|()| Body::default()))
    }

    async fn ingest(&self, request: Request<Body>) -> Reply<Body> {
        refuse_if_stopping(&self.0.engine)?;
        let session = session(&self.0.engine, &request)?;
        let stored = async {
            let pack = decode_body(&request.into_inner())?;
            encode_body(&self.0.integrations.ingest(&session, pack).await?)
        };
        reply(stored.await)
    }

    async fn make_durable(&self, request: Request<Body>) -> Reply<Body> {
        let session = session(&self.0.engine, &request)?;
        let synced = async {
            encode_body(&self.0.integrations.make_durable(&session, decode_body(request.get_ref())?).await?)
        };
        reply(synced.await)
    }

    async fn source_session(&self, request: Request<Body>) -> Reply<Body> {
        let session = session(&self.0.engine, &request)?;
        let answered = async {
            encode_body(&self.0.integrations.source_session(&session, decode_body(request.get_ref())?).await?)
        };
        reply(answered.await)
    }

    async fn retry_dead_letters(&self, request: Request<Body>) -> Reply<Body> {
        refuse_if_stopping(&self.0.engine)?;
        let session = session(&self.0.engine, &request)?;
        let answered = async {
            encode_body(&self.0.integrations.executor_retry(&session, decode_body(request.get_ref())?).await?)
        };
        reply(answered.await)
    }

    async fn call_rules(&self, request: Request<Body>) -> Reply<Body> {
        refuse_if_stopping(&self.0.engine)?;
        let session = session(&self.0.engine, &request)?;
        let called = async {
            let (requests, ids) = decode_body(request.get_ref())?;
            encode_body(&self.0.rules.rule_calls(&session, requests, ids).await?)
        };
        reply(called.await)
    }
}

/// Refuses other users before their message is read, because decoding it takes several times its size.
pub(super) fn admit(engine: &Engine, request: Request<()>) -> Result<Request<()>, Status> {
    let session = session(engine, &request)?;
    if session.uses_second_secret() {
        metrics::counter!("tidemark_second_secret_calls_total", "caller" => "executor").increment(1);
    }
    if session.is_executor() {
        return Ok(request);
    }
    let error = Error::with(Code::NoPrivilege, "only executors may call this service");
    Err(to_status(&error.hint("start the executor with the cluster secret")))
}

/// Encodes a message between an executor and a server, and announces this release.
pub fn encode_body(message: &impl Serialize) -> Result<Body> {
    let postcard = postcard::to_vec(message).map_err(Error::internal)?.into();
    let Release { name, level } = Release::current();
    Ok(Body { postcard, release: name, supported_level: level })
}

/// Decodes a message between an executor and a server.
pub fn decode_body<T: DeserializeOwned>(body: &Body) -> Result<T> {
    postcard::from_bytes(&body.postcard).map_err(undecodable)
}

fn undecodable(cause: impl std::fmt::Display) -> Error {
    Error::with(Code::BadRequest, format!("cannot decode an executor message: cause={cause}"))
        .hint("run the same release on the executor and the server")
}
