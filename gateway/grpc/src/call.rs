//! What every call needs: its session, and errors as gRPC statuses.

use engine::{Engine, Session};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use model::Result;
use proto::status::to_status;
use tonic::{Request, Response, Status};

pub(super) type Reply<T> = Result<Response<T>, Status>;

/// The session that the call's bearer token names.
pub(super) fn session<T>(engine: &Engine, request: &Request<T>) -> Result<Session, Status> {
    let header = request.metadata().get("authorization").and_then(|value| value.to_str().ok());
    let token = header.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
    engine.session_from(token, request.remote_addr()).map_err(|error| to_status(&error))
}

pub(super) fn reply<T>(result: Result<T>) -> Reply<T> {
    result.map(Response::new).map_err(|error| to_status(&error))
}

pub(super) fn with_statuses<T>(
    stream: impl Stream<Item = Result<T>> + Send + 'static,
) -> BoxStream<'static, Result<T, Status>> {
    stream.map_err(|error| to_status(&error)).boxed()
}
