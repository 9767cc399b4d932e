//! InfluxDB's version headers and error responses.

use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::Error;
use serde_json::json;

use super::Failure;

/// The version that clients are told. InfluxDB 1.8 has the write APIs 1 and 2.
pub const INFLUXDB_VERSION: &str = "1.8.10";
/// What the paths of InfluxDB 1 begin with: its own, and TDengine's.
pub const INFLUXDB_PREFIXES: [&str; 2] = ["", "/influxdb/v1"];
const HEADER_BYTES_MAX: usize = 1_024;

/// Middleware that adds the headers by which clients recognize InfluxDB.
pub async fn add_influxdb_version(mut response: Response) -> Response {
    response.headers_mut().insert("x-influxdb-version", HeaderValue::from_static(INFLUXDB_VERSION));
    response.headers_mut().insert("x-influxdb-build", HeaderValue::from_static("Tidemark"));
    response
}

/// One body serves all clients: those of versions 1 and 3 read `error`, and those of version 2 read `code` and `message`.
#[derive(Debug)]
pub struct InfluxFailure {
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

    /// The text of `error`.
    pub fn message(&self) -> &str {
        &self.failure.message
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
        let mut response = crate::response::json(status, body.to_string());
        let ascii =
            message.chars().take(HEADER_BYTES_MAX).map(|c| if c.is_ascii_graphic() { c } else { ' ' });
        if let Ok(header) = HeaderValue::try_from(ascii.collect::<String>()) {
            response.headers_mut().insert("x-influxdb-error", header);
        }
        response
    }
}
