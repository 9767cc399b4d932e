//! Keeps web pages of other origins from driving the server through a visitor's browser.
//!
//! Credentials alone do not: a loopback server may have the default password, and browsers open WebSockets and send
//! simple POSTs to any origin.

use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use model::{Code, Error, Result};

use crate::response::refusal;
use crate::state::Settings;

/// Makes all routes refuse the requests of foreign pages, and add CORS headers for the allowed ones.
pub fn check_origins(router: Router, settings: Arc<Settings>) -> Router {
    router.layer(from_fn_with_state(settings, guard))
}

async fn guard(State(settings): State<Arc<Settings>>, request: Request, next: Next) -> Response {
    let origin = match check(&settings, request.headers(), is_console_link(&request)) {
        Ok(None) => return next.run(request).await,
        Ok(Some(origin)) => origin.clone(),
        Err(error) => return refusal(StatusCode::FORBIDDEN, &error),
    };
    let mut response = if request.method() == Method::OPTIONS {
        let allowed = [
            (header::ACCESS_CONTROL_ALLOW_HEADERS, "authorization, content-type, content-encoding"),
            (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, DELETE"),
        ];
        (StatusCode::NO_CONTENT, allowed).into_response()
    } else {
        next.run(request).await
    };
    response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    response.headers_mut().append(header::VARY, HeaderValue::from_static("origin"));
    response
}

/// Returns the request's origin if the settings list it.
fn check<'a>(settings: &Settings, headers: &'a HeaderMap, is_link: bool) -> Result<Option<&'a HeaderValue>> {
    let text = |name| lower_case(headers, name);
    let (origin, host) = (text("origin"), text("host").unwrap_or_default());
    let allowed = &settings.allowed_origins;
    if origin.as_ref().is_some_and(|origin| allowed.contains(origin)) {
        return Ok(headers.get(header::ORIGIN));
    }
    // With DNS rebinding, a foreign page has the same origin as the server. Only the host name shows it.
    let name = host_name(&host);
    if settings.is_loopback
        && is_public_name(name)
        && !allowed.iter().any(|origin| authority(origin).map(host_name) == Some(name))
    {
        return Err(Error::with(Code::ForeignOrigin, format!("host={host}"))
            .hint(format!("connect to localhost, or add http://{host} to http_allowed_origins")));
    }
    match origin {
        Some(origin) if authority(&origin) == Some(&host) => Ok(None),
        Some(origin) => Err(Error::with(Code::ForeignOrigin, format!("origin={origin}"))),
        None if is_link => Ok(None),
        // Browsers send no origin for images, scripts and links.
        None => match text("sec-fetch-site").as_deref() {
            None | Some("none" | "same-origin") => Ok(None),
            Some(site) => Err(Error::with(Code::ForeignOrigin, format!("Sec-Fetch-Site={site}"))),
        },
    }
}

/// The origin of a request to a port that serves no pages, unless `allowed` lists it or it is that port itself.
///
/// Client libraries, such as Paho, send the address that they connect to as their origin. A page can do that only through
/// DNS rebinding, which needs a public name and fails with TLS.
#[must_use]
pub fn foreign_origin(headers: &HeaderMap, allowed: &[String], is_tls: bool) -> Option<String> {
    let (origin, host) = (lower_case(headers, "origin")?, lower_case(headers, "host").unwrap_or_default());
    let is_own = authority(&origin) == Some(&host) && (is_tls || !is_public_name(host_name(&host)));
    (!is_own && !allowed.contains(&origin)).then_some(origin)
}

fn lower_case(headers: &HeaderMap, name: &str) -> Option<String> {
    headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase())
}

/// Whether the user follows a link to the console. The linking page cannot read the result, and a GET changes nothing.
fn is_console_link(request: &Request) -> bool {
    let path = request.uri().path();
    request.method() == Method::GET
        && (path == "/" || path == "/console" || path.starts_with("/console/"))
        && request.headers().get("sec-fetch-dest").is_some_and(|destination| destination == "document")
}

fn authority(origin: &str) -> Option<&str> {
    origin.split_once("://").map(|(_scheme, authority)| authority)
}

/// An authority without its port.
fn host_name(authority: &str) -> &str {
    authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(authority, |(name, _)| name)
}

/// Whether someone else could register the name in public DNS.
fn is_public_name(name: &str) -> bool {
    let name = name.trim_end_matches('.');
    let is_address = name.starts_with('[') || name.parse::<Ipv4Addr>().is_ok();
    let is_reserved = [".localhost", ".localdomain", ".internal"].iter().any(|suffix| name.ends_with(suffix));
    name.contains('.') && !is_address && !is_reserved
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_foreign_unless_it_is_listed_or_no_page_can_have_it() {
        let allowed = ["https://dashboard.example".to_owned()];
        for (origin, host, is_tls, is_foreign) in [
            (None, "broker.example:8083", false, false),
            (Some("https://Dashboard.example"), "broker.example:8083", false, false),
            (Some("http://127.0.0.1:8083"), "127.0.0.1:8083", false, false),
            (Some("http://[::1]:8083"), "[::1]:8083", false, false),
            (Some("http://broker:8083"), "broker:8083", false, false),
            (Some("https://broker.example"), "broker.example", true, false),
            (Some("http://rebound.example:8083"), "rebound.example:8083", false, true),
            (Some("http://127.0.0.1:3000"), "127.0.0.1:8083", false, true),
            (Some("http://dashboard.example"), "broker.example", true, true),
            (Some("null"), "", false, true),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, HeaderValue::from_static(host));
            headers.extend(origin.map(|origin| (header::ORIGIN, HeaderValue::from_static(origin))));
            assert_eq!(foreign_origin(&headers, &allowed, is_tls).is_some(), is_foreign, "{origin:?}");
        }
    }
}
