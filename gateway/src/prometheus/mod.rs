//! Prometheus remote write 1.0 and remote read. A metric is a super table, and its labels are tags.

mod matcher;
mod read;
mod select;
mod snappy;
mod wire;
mod write;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use gateway_http::Gateway;

use crate::ingest::{AgentRequest, Failure};

pub(crate) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/prometheus/v1/remote_write/{db}", post(remote_write))
        .route("/prometheus/v1/remote_read/{db}", post(remote_read))
}

async fn remote_write(
    State(gateway): State<Gateway>,
    Path(database): Path<String>,
    request: Request,
) -> Result<StatusCode, TextFailure> {
    let mut request = AgentRequest::authenticate(gateway, request).await?;
    let content_type = request.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    // A later version would decode as an empty request.
    if content_type.is_some_and(|text| text.contains("proto=") && !text.contains("prometheus.WriteRequest")) {
        let message = "only remote write 1.0 is supported: set protobuf_message to prometheus.WriteRequest";
        return Err(Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, message).into());
    }
    let body = request.read_body().await?;
    let Gateway { engine, settings, .. } = &request.gateway;
    let body = snappy::decompress(engine, body, settings.body_bytes_max).await?;
    Ok(request.write(database, Arc::new(write::WriteDecoder(body))).await?)
}

async fn remote_read(
    State(gateway): State<Gateway>,
    Path(database): Path<String>,
    request: Request,
) -> Result<Response, TextFailure> {
    let mut request = AgentRequest::authenticate(gateway, request).await?;
    let body = request.read_body().await?;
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
        (self.0.status, self.0.message).into_response()
    }
}

#[cfg(test)]
mod tests;
