//! The session cookie, and the preferences that the scripts keep in cookies.

use axum::http::header::{COOKIE, HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cookie::{Cookie, SameSite};
use model::{Error, Result};
use sha2::{Digest as _, Sha256};

pub(crate) fn read(headers: &HeaderMap, name: &str) -> Option<String> {
    headers.get_all(COOKIE).iter().find_map(|line| {
        // Another application on this host may have set a cookie that is not UTF-8.
        let line = String::from_utf8_lossy(line.as_bytes());
        let found = Cookie::split_parse(&*line).flatten().find(|cookie| cookie.name() == name);
        found.map(|cookie| cookie.value().to_owned())
    })
}

pub(super) fn session_token(headers: &HeaderMap) -> Option<String> {
    read(headers, &session_name(headers))
}

/// The `Set-Cookie` value that answers `request` and stores `token`, or deletes the cookie.
pub(crate) fn set_session(request: &HeaderMap, token: Option<&str>) -> Result<HeaderValue> {
    // The origin also shows TLS that a proxy terminates.
    let is_https = request.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
    let mut cookie = Cookie::build((session_name(request), token.unwrap_or_default()))
        .path("/console")
        .http_only(true)
        .secure(is_https)
        // A link in an alert must find the session. No GET changes anything.
        .same_site(SameSite::Lax)
        .build();
    if token.is_none() {
        cookie.make_removal();
    }
    cookie.to_string().parse().map_err(Error::internal)
}

/// Browsers share cookies between the ports of a host, but each node has its own sessions.
fn session_name(headers: &HeaderMap) -> String {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let port = host.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    format!("tidemark_session_{}", port.unwrap_or_default())
}

/// A hash of `text` that differs for each `purpose`.
pub(super) fn digest(purpose: &str, text: &str) -> String {
    URL_SAFE_NO_PAD
        .encode(Sha256::new().chain_update(purpose).chain_update([0]).chain_update(text).finalize())
}
