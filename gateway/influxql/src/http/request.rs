//! The parameters of a request, from its URL and its body.

use axum::http::header::{ACCEPT, CONTENT_TYPE, ORIGIN, USER_AGENT};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method};
use bytes::Bytes;
use gateway_http::{Params, Settings};
use model::{Code, Error, Result};

use super::multipart;
use crate::context::Memory;
use crate::output::{Encoding, Format};
use crate::statement::{Batch, change_keywords};
use crate::syntax::ast::Statement;
use crate::syntax::{self, Parameters, TEXT_BYTES_MAX};

/// Holds the longest text with each byte escaped, and its parameters.
const FORM_BYTES_MAX: usize = 4 << 20;
const CHUNK_ROWS_DEFAULT: usize = 10_000;
pub(super) const MSGPACK_TYPE: &str = "application/x-msgpack";

pub(super) struct Fields {
    form: Vec<(String, String)>,
    url: Params,
}

impl Fields {
    /// Any body but a multipart one is a URL-encoded form, whatever its type and the method are.
    pub fn new(headers: &HeaderMap, url: Params, body: Bytes) -> Result<Self> {
        if body.len() > FORM_BYTES_MAX {
            return Err(Error::with(
                Code::RequestTooLarge,
                format!("the form exceeds {FORM_BYTES_MAX} bytes"),
            )
            .hint("send the statements in several requests"));
        }
        let form = match multipart::boundary(header(headers, &CONTENT_TYPE)) {
            Some(boundary) => multipart::fields(&body, boundary)?,
            None => {
                Params::of_form(&body)?.pairs().map(|(name, value)| (name.into(), value.into())).collect()
            }
        };
        Ok(Self { form, url })
    }

    /// The body comes before the URL, and an empty value counts as absent.
    pub fn get(&self, name: &str) -> Option<&str> {
        let posted = self.form.iter().find(|(key, value)| key == name && !value.is_empty());
        posted.map(|(_, value)| value.as_str()).or_else(|| self.url.get(name))
    }

    /// As in InfluxDB, an unknown value is no error.
    pub fn format(&self, headers: &HeaderMap, encoding: Encoding) -> Format {
        let chunk_rows = self.get("chunk_size").and_then(|rows| rows.parse().ok()).filter(|rows| *rows > 0);
        Format {
            encoding,
            is_pretty: self.get("pretty") == Some("true"),
            accepts_gzip: gateway_http::accepts_gzip(headers),
            epoch_ns: self.get("epoch").map(str::trim).filter(|unit| !unit.is_empty()).map(unit_ns),
            chunk_rows: (self.get("chunked") == Some("true"))
                .then(|| chunk_rows.unwrap_or(CHUNK_ROWS_DEFAULT)),
        }
    }

    /// Parses the statements, and reserves `memory` for them.
    pub fn batch(self, head: &Parts, format: Format, memory: &mut Memory) -> Result<Batch> {
        let texts = ["q", "params"].into_iter().filter_map(|name| self.get(name));
        memory.grow(texts.map(syntax::tree_bytes).sum())?;
        let statements = self.parse()?;
        let is_get = head.method != Method::POST;
        if is_get {
            refuse_changes_by_link(&head.headers, &statements)?;
        }
        Ok(Batch {
            statements,
            is_get,
            is_chunked: format.chunk_rows.is_some() && format.encoding != Encoding::Csv,
        })
    }

    fn parse(&self) -> Result<Vec<Statement>> {
        let text = self.get("q").filter(|text| !text.trim().is_empty()).ok_or_else(|| {
            Error::text(Code::InvalidParameters, r#"missing required parameter "q""#)
                .hint("send the statements as q, in the URL or in a form")
        })?;
        let parameters = self.get("params").map(Parameters::from_json).transpose()?.unwrap_or_default();
        // The limit counts the white space too.
        syntax::parse(if text.len() > TEXT_BYTES_MAX { text } else { text.trim() }, &parameters)
    }
}

/// A client that asks for MessagePack reads JSON too, but gets other values from it. Only the setting changes what it gets.
pub(super) fn encoding(headers: &HeaderMap, settings: &Settings) -> Encoding {
    match header(headers, &ACCEPT) {
        "application/csv" | "text/csv" => Encoding::Csv,
        MSGPACK_TYPE if settings.influxql_msgpack => Encoding::MessagePack,
        _ => Encoding::Json,
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn unit_ns(epoch: &str) -> i64 {
    match epoch {
        "u" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        _ => 1,
    }
}

/// Any page or mail can make a browser GET a URL, with a cached login or the default password. The port's origin check cannot
/// see that: such a request has no origin, and over plain HTTP no `Sec-Fetch-Site` either. Client libraries send changes by GET
/// too, so only a browser is refused, and only if it does not say which page asks. Creating a database loses nothing, and
/// scripts that pass for a browser rely on it.
fn refuse_changes_by_link(headers: &HeaderMap, statements: &[Statement]) -> Result<()> {
    let is_browser = header(headers, &USER_AGENT).starts_with("Mozilla/");
    let is_own_page = headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin");
    if !is_browser || is_own_page || headers.contains_key(ORIGIN) {
        return Ok(());
    }
    let mut others =
        statements.iter().filter(|statement| !matches!(statement, Statement::CreateDatabase { .. }));
    match others.find_map(change_keywords) {
        None => Ok(()),
        Some(keywords) => {
            Err(Error::text(Code::ForeignOrigin, format!("a browser may not send {keywords} by GET"))
                .hint("nothing was executed: send the request by POST"))
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn only_a_browser_on_an_unknown_page_is_refused_a_change() {
        let browser = "Mozilla/5.0 (X11; Linux x86_64)";
        for (agent, page, text, is_refused) in [
            (browser, None, "SHOW DATABASES; DROP DATABASE d", true),
            (browser, None, "DELETE FROM m", true),
            (browser, None, "CREATE DATABASE d; SELECT v FROM m", false),
            (browser, Some(("origin", "http://localhost:6041")), "DROP DATABASE d", false),
            (browser, Some(("sec-fetch-site", "same-origin")), "DROP DATABASE d", false),
            (browser, Some(("sec-fetch-site", "none")), "DROP DATABASE d", true),
            ("python-requests/2.32", None, "DROP DATABASE d", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(USER_AGENT, HeaderValue::from_static(agent));
            headers.extend(
                page.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))),
            );
            let statements = syntax::parse(text, &Parameters::default()).unwrap();
            assert_eq!(refuse_changes_by_link(&headers, &statements).is_err(), is_refused, "{text}");
        }
    }
}
