//! Prometheus remote write and remote read. A metric is a super table, and its labels are tags.

mod matcher;
mod metric;
mod read;
mod select;
mod snappy;
mod wire;
mod write;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use gateway_http::agent::Failure;
use gateway_http::{Departure, Gateway};

use crate::agents::AgentRequest;

pub(crate) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/prometheus/v1/remote_write/{db}", post(write::answer))
        .route("/prometheus/v1/remote_read/{db}", post(remote_read))
}

async fn remote_read(
    State(gateway): State<Gateway>,
    Path(database): Path<String>,
    departure: Departure,
    request: Request,
) -> Result<Response, TextFailure> {
    departure.allow_cancel();
    let mut request = AgentRequest::authenticate(gateway, request).await?;
    let body = request.read_snappy().await?;
    let body = read::answer(&request.gateway.engine, &request.session, &database, body).await?;
    Ok(([(CONTENT_TYPE, "application/x-protobuf"), (CONTENT_ENCODING, "snappy")], body).into_response())
}

/// A plain-text error, which Prometheus logs.
struct TextFailure(Failure);

impl<T: Into<Failure>> From<T> for TextFailure {
    fn from(failure: T) -> Self {
        Self(failure.into())
    }
}

impl IntoResponse for TextFailure {
    fn into_response(self) -> Response {
        gateway_http::with_retry_after((self.0.status, self.0.message).into_response())
    }
}

#[cfg(test)]
mod tests;
