//! The URL of an HTTP sink. Only its path and query can have placeholders.

use http::Uri;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str};
use url::{Position, Url};

use crate::sink::credentials::Login;
use crate::template::Template;

/// What is encoded in a placeholder's value, so that it stays within its path segment or query parameter.
pub(crate) const URL_VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// What is encoded in the text that the user wrote.
const URL_LITERAL: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

#[derive(Clone)]
pub(crate) struct Endpoint {
    pub is_tls: bool,
    /// `host:port`. Errors show only this part, because the path and query of a webhook are often secrets.
    pub address: String,
    /// `scheme://host[:port]`
    origin: String,
    /// The path and query.
    pub target: Template,
    /// From the URL's user information.
    pub login: Option<Login>,
}

impl Endpoint {
    /// The error continues a sentence that starts with the URL's key.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = text.trim().split_once("://").unwrap_or_default();
        let is_tls = scheme.eq_ignore_ascii_case("https");
        if !is_tls && !scheme.eq_ignore_ascii_case("http") {
            return Err("must start with http:// or https://");
        }
        let (authority, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        if Template::parse(authority)?.has_placeholders() {
            return Err("can have placeholders only in its path and query");
        }
        let invalid_host = "has an invalid host or port";
        let url = Url::parse(&format!("{scheme}://{authority}")).ok().filter(|_| !authority.contains('\\'));
        let url = url.ok_or(invalid_host)?;
        let host = url.host_str().ok_or(invalid_host)?;
        let port = url.port_or_known_default().filter(|port| *port != 0).ok_or(invalid_host)?;
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let login = (!url.username().is_empty() || url.password().is_some()).then(|| Login::Basic {
            username: decode(url.username()),
            password: decode(url.password().unwrap_or_default()),
        });
        let slash = if target.starts_with('/') { "" } else { "/" };
        let endpoint = Self {
            is_tls,
            address: format!("{host}:{port}"),
            origin: format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterPort]),
            target: Template::parse(&format!("{slash}{target}"))?.encode_literals(URL_LITERAL),
            login,
        };
        let sample = endpoint.target.sample();
        if sample.contains('#') {
            return Err("cannot have a fragment; write # as %23");
        }
        endpoint.uri(&sample)?;
        Ok(endpoint)
    }

    /// The URL for a rendered [`Self::target`].
    pub(crate) fn uri(&self, target: &str) -> Result<Uri, &'static str> {
        // Servers resolve these segments even if they are percent-encoded, so a value could select another path.
        let path = target.split('?').next().unwrap_or_default();
        let is_dots = |segment| matches!(&*percent_decode_str(segment).decode_utf8_lossy(), "." | "..");
        if path.split('/').any(is_dots) {
            return Err("has . or .. as a path segment");
        }
        format!("{}{target}", self.origin).parse().map_err(|_| "is not a valid URL")
    }
}
