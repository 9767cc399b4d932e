//! The statuses and codes of REST errors. Connectors tell SQL errors from transport errors by them.

use axum::http::StatusCode;
use axum::response::Response;
use gateway_http::{AuthorizationError, describe, status_of};
use model::{Code, Error};
use tokio::time::Instant;

/// The code of errors that only their text describes.
const GENERIC: u16 = 0xffff;

#[derive(Debug)]
pub(super) struct Failure {
    status: StatusCode,
    code: u16,
    text: String,
}

impl Failure {
    fn new(status: StatusCode, code: u16, text: impl Into<String>) -> Self {
        Self { status, code, text: text.into() }
    }

    pub fn parameter(error: Error) -> Self {
        Self::new(StatusCode::BAD_REQUEST, GENERIC, describe(&error))
    }

    /// The statement did not reach the engine.
    pub fn transport(error: Error) -> Self {
        Self { status: status_of(&error), ..error.into() }
    }

    pub fn login(error: Error) -> Self {
        match error.code() {
            Code::AuthFailure => Self::new(StatusCode::UNAUTHORIZED, 0x0003, Code::AuthFailure.message()),
            _ => Self::transport(error),
        }
    }

    pub fn empty_body() -> Self {
        Self::new(StatusCode::BAD_REQUEST, 0x1106, "request is empty")
    }

    pub fn blank_statement() -> Self {
        Self::new(StatusCode::BAD_REQUEST, 0x1107, "no sql input")
    }

    pub fn user_name() -> Self {
        Self::new(StatusCode::BAD_REQUEST, 0x110a, "invalid user name; it has 1 to 24 bytes")
    }

    pub fn taosd_token() -> Self {
        Self::new(
            StatusCode::UNAUTHORIZED,
            0x1125,
            "invalid taosd Authorization; get a new token from /rest/login",
        )
    }

    pub fn into_response(self, started: Instant) -> Response {
        let (code, text) = (self.code, serde_json::Value::from(self.text));
        let timing = started.elapsed().as_nanos();
        gateway_http::json(self.status, format!(r#"{{"code":{code},"desc":{text},"timing":{timing}}}"#))
    }
}

impl From<Error> for Failure {
    /// Errors of the engine, a wrong password among them, come with status 200.
    fn from(error: Error) -> Self {
        let status = match error.code() {
            Code::Overloaded | Code::ShuttingDown => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::OK,
        };
        Self::new(status, error.code().number(), describe(&error))
    }
}

impl From<AuthorizationError> for Failure {
    fn from(error: AuthorizationError) -> Self {
        let code = match error {
            AuthorizationError::Missing => 0x1105,
            AuthorizationError::UnknownScheme => 0x1122,
            AuthorizationError::InvalidBasic => 0x1124,
        };
        Self::new(StatusCode::UNAUTHORIZED, code, Error::from(error).message())
    }
}
