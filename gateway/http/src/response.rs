//! JSON responses, and the HTTP form of errors.

use axum::body::Body;
use axum::http::header::{ACCEPT_ENCODING, CONTENT_TYPE, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use model::{Code, Error, ErrorKind};

/// A shorter result fits one packet anyway, so it is not compressed.
pub const GZIP_BYTES_MIN: usize = 1_024;
const NOTE_CHARS_MAX: usize = 2_000;

/// A response whose body is JSON text.
pub fn json(status: StatusCode, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    with_retry_after(response)
}

/// Whether the headers of a request allow a response compressed with gzip.
pub fn accepts_gzip(request: &HeaderMap) -> bool {
    let accepted = request.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    accepted.split(',').any(|entry| {
        let (coding, weight) = entry.split_once(';').unwrap_or((entry, ""));
        let is_refused = weight.trim().strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0));
        coding.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}

/// Adds `Retry-After` if the status is 503.
pub fn with_retry_after(mut response: Response) -> Response {
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

/// Adds the header `Tidemark-Note`, escaped to printable ASCII, unless `note` is empty.
pub fn with_note(mut response: Response, note: &str) -> Response {
    let escaped: String = note.escape_default().take(NOTE_CHARS_MAX).collect();
    if !escaped.is_empty()
        && let Ok(value) = HeaderValue::from_str(&escaped)
    {
        response.headers_mut().insert("tidemark-note", value);
    }
    response
}

/// An error response for requests that reach no protocol.
pub fn refusal(status: StatusCode, error: &Error) -> Response {
    json(status, serde_json::json!({ "code": error.code().number(), "desc": describe(error) }).to_string())
}

/// The message, place and hint of an error, for protocols that carry its code in a separate field.
pub fn describe(error: &Error) -> String {
    let text = error.to_string();
    text.split_once(": ").map_or(&*text, |(_code, rest)| rest).to_owned()
}

/// The status for an error. The routes of metric agents have their own.
pub fn status_of(error: &Error) -> StatusCode {
    match error.code() {
        Code::AuthFailure | Code::UserDisabled => StatusCode::UNAUTHORIZED,
        Code::RequestTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::RequestTimeout => StatusCode::REQUEST_TIMEOUT,
        Code::ColdObjectLost | Code::TieringNotConfigured => StatusCode::INTERNAL_SERVER_ERROR,
        code if code.may_retry() => StatusCode::SERVICE_UNAVAILABLE,
        code => match code.kind() {
            ErrorKind::Denied => StatusCode::FORBIDDEN,
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::Busy | ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ErrorKind::Damaged | ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            ErrorKind::Invalid
            | ErrorKind::Exists
            | ErrorKind::Limit
            | ErrorKind::State
            | ErrorKind::Unsupported => StatusCode::BAD_REQUEST,
        },
    }
}
