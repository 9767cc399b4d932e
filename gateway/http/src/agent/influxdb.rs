//! InfluxDB's error responses.

use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::Error;
use serde_json::json;

use crate::agents::Failure;

const HEADER_BYTES_MAX: usize = 1_024;

/// One body serves all clients: those of versions 1 and 3 read `error`, and those of version 2 read `code` and `message`.
#[derive(Debug)]
pub(super) struct InfluxFailure {
    code: &'static str,
    failure: Failure,
}

impl InfluxFailure {
    /// A missing parameter, as TDengine reports it.
    pub fn missing(parameter: &str) -> Self {
        Self {
            code: "not found",
            failure: Failure::new(StatusCode::BAD_REQUEST, format!("{parameter} required")),
        }
    }
}

impl From<Failure> for InfluxFailure {
    fn from(failure: Failure) -> Self {
        let code = match failure.status {
            StatusCode::UNAUTHORIZED => "unauthorized",
            StatusCode::FORBIDDEN => "forbidden",
            StatusCode::NOT_FOUND => "not found",
            StatusCode::PAYLOAD_TOO_LARGE => "request too large",
            StatusCode::UNSUPPORTED_MEDIA_TYPE => "unsupported media type",
            StatusCode::SERVICE_UNAVAILABLE => "unavailable",
            status if status.is_server_error() => "internal error",
            _ => "invalid",
        };
        Self { code, failure }
    }
}

impl From<Error> for InfluxFailure {
    fn from(error: Error) -> Self {
        Failure::from(error).into()
    }
}

impl IntoResponse for InfluxFailure {
    fn into_response(self) -> Response {
        let Failure { status, message, line } = self.failure;
        let mut body = json!({ "code": self.code, "message": message, "error": message });
        if let Some(line) = line {
            body["line"] = line.into();
        }
        let mut response = gateway_http::json(status, body.to_string());
        let ascii =
            message.chars().take(HEADER_BYTES_MAX).map(|c| if c.is_ascii_graphic() { c } else { ' ' });
        if let Ok(header) = HeaderValue::try_from(ascii.collect::<String>()) {
            response.headers_mut().insert("x-influxdb-error", header);
        }
        response
    }
}
