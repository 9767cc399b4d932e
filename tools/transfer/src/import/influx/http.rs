//! Sends queries to InfluxDB, and reads the answers chunk by chunk. `max-row-limit` does not apply to chunks.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use client::{pem, verifier_trusting};
use model::{Code, Error, Result};
use reqwest::header::AUTHORIZATION;
use reqwest::redirect::Policy;
use reqwest::{Client, Response, StatusCode};
use serde::Deserialize;
use tokio::time::sleep;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use super::address::Address;

/// The code of an error that a query for a shorter time may avoid.
pub(super) const TOO_LARGE: Code = Code::RequestTooLarge;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// InfluxDB sends nothing while it counts.
const SILENCE_MAX: Duration = Duration::from_mins(30);
/// Finds a dead host sooner.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// Below the time after which proxies close a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
const BUSY_PAUSE: Duration = Duration::from_secs(1);
const BUSY_RETRIES_MAX: u32 = 60;
const CHUNK_VALUES: usize = 50_000;
const CHUNK_BYTES_MAX: usize = 32 << 20;

/// Consecutive rows of one series.
#[derive(Deserialize)]
pub(super) struct Series {
    #[serde(default)]
    pub name: String,
    /// A tag that the series lacks is empty.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// Numbers keep their text, so none is rounded.
    #[serde(default)]
    pub values: Vec<Vec<serde_json::Value>>,
    #[serde(default)]
    partial: bool,
}

#[derive(Deserialize)]
struct Chunk {
    #[serde(default)]
    results: Vec<Outcome>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Outcome {
    #[serde(default)]
    series: Vec<Series>,
    error: Option<String>,
    #[serde(default)]
    partial: bool,
}

/// One database of InfluxDB.
pub(super) struct Influx {
    pub address: Address,
    client: Client,
}

impl Influx {
    pub fn new(address: Address, ca_file: Option<&Path>) -> Result<Self> {
        let builder = Client::builder()
            .use_preconfigured_tls(tls_config(address.is_tls, ca_file)?)
            // The login goes only to the host in the URL.
            .no_proxy()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(SILENCE_MAX)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .tcp_keepalive(KEEPALIVE)
            // reqwest's own limits would end a long query after an outage of 30 s.
            .tcp_keepalive_interval(None)
            .tcp_keepalive_retries(None);
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(None);
        Ok(Self { address, client: builder.build().map_err(Error::internal)? })
    }

    /// The whole answer to a query with few rows.
    pub async fn all(&self, query: &str) -> Result<Vec<Series>> {
        let (mut answer, mut all) = (self.query(query, 1).await?, Vec::new());
        while let Some(series) = answer.next_series().await? {
            all.push(series);
        }
        Ok(all)
    }

    /// Starts a query that selects `columns` values besides the time. It waits while InfluxDB runs too many others.
    pub async fn query(&self, query: &str, columns: usize) -> Result<Answer<'_>> {
        for _ in 0..BUSY_RETRIES_MAX {
            match self.start(query, columns).await {
                Err(error) if error.code() == Code::Overloaded => sleep(BUSY_PAUSE).await,
                started => return started,
            }
        }
        self.start(query, columns).await
    }

    async fn start(&self, query: &str, columns: usize) -> Result<Answer<'_>> {
        let url = self.address.shown.as_str();
        let response = self.send(query, columns).await?;
        let status = response.status();
        let mut answer = Answer { response, chunks: Chunks::new(url) };
        if !status.is_success() {
            // A proxy's own page is not shown, because it could repeat the login.
            let line = answer.line().await.ok().flatten();
            let chunk = line.and_then(|line| serde_json::from_slice::<Chunk>(&line).ok());
            return Err(rejected(url, status, chunk.and_then(|chunk| chunk.error)));
        }
        answer.read_chunk().await?;
        Ok(answer)
    }

    async fn send(&self, query: &str, columns: usize) -> Result<Response> {
        let Address { shown: url, endpoint, database, authorization, .. } = &self.address;
        let chunk_size = CHUNK_VALUES.div_ceil(columns + 1).to_string();
        let mut request = self.client.post(endpoint.as_str()).form(&[
            ("db", database.as_str()),
            ("q", query),
            ("epoch", "ns"),
            ("chunked", "true"),
            ("chunk_size", chunk_size.as_str()),
        ]);
        if let Some(login) = authorization {
            request = request.header(AUTHORIZATION, login.as_str());
        }
        request.send().await.map_err(|cause| {
            if !cause.is_builder() {
                return lost(url, &cause);
            }
            Error::with(Code::InvalidParameters, format!("url={url} cause={}", root_cause(&cause)))
                .hint("percent-encode the special characters of the URL")
        })
    }
}

/// An answer that is being received. Dropping it cancels the query.
pub(super) struct Answer<'a> {
    response: Response,
    chunks: Chunks<'a>,
}

impl Answer<'_> {
    /// `None` only after the whole answer.
    pub async fn next_series(&mut self) -> Result<Option<Series>> {
        loop {
            if let Some(series) = self.chunks.series.next() {
                return Ok(Some(series));
            }
            if !self.read_chunk().await? {
                return Ok(None);
            }
        }
    }

    /// Returns whether there was one.
    async fn read_chunk(&mut self) -> Result<bool> {
        match self.line().await? {
            Some(line) => self.chunks.decode(&line).map(|()| true),
            None => self.chunks.check_end().map(|()| false),
        }
    }

    async fn line(&mut self) -> Result<Option<Vec<u8>>> {
        let url = self.chunks.url;
        loop {
            if let Some(line) = self.chunks.take_line()? {
                return Ok(Some(line));
            }
            let data = self.response.chunk().await.map_err(|cause| lost(url, &cause))?;
            let Some(data) = data else { return Ok(None) };
            self.chunks.bytes.extend_from_slice(&data);
        }
    }
}

/// Decodes an answer, which has a line of JSON for each chunk.
struct Chunks<'a> {
    url: &'a str,
    bytes: Vec<u8>,
    /// This many of `bytes` have no line end.
    searched: usize,
    series: std::vec::IntoIter<Series>,
    /// Whether the last chunk announced no other.
    is_complete: bool,
}

impl<'a> Chunks<'a> {
    fn new(url: &'a str) -> Self {
        Self { url, bytes: Vec::new(), searched: 0, series: Vec::new().into_iter(), is_complete: false }
    }

    fn take_line(&mut self) -> Result<Option<Vec<u8>>> {
        if let Some(at) = self.bytes.iter().skip(self.searched).position(|byte| *byte == b'\n') {
            let end = std::mem::take(&mut self.searched) + at;
            return Ok(Some(self.bytes.drain(..=end).collect()));
        }
        self.searched = self.bytes.len();
        if self.searched > CHUNK_BYTES_MAX {
            let text =
                format!("a chunk of InfluxDB is longer than {CHUNK_BYTES_MAX} bytes: url={}", self.url);
            return Err(Error::text(TOO_LARGE, text).hint("import a file of line protocol instead"));
        }
        Ok(None)
    }

    fn decode(&mut self, line: &[u8]) -> Result<()> {
        let chunk: Chunk = serde_json::from_slice(line).map_err(|_| unexpected("JSON", self.url))?;
        if let Some(text) = chunk.error {
            return Err(failed(self.url, &text));
        }
        let outcome = chunk.results.into_iter().next().ok_or_else(|| unexpected("a result", self.url))?;
        if let Some(text) = outcome.error {
            return Err(failed(self.url, &text));
        }
        self.is_complete = !outcome.partial && !outcome.series.iter().any(|series| series.partial);
        self.series = outcome.series.into_iter();
        Ok(())
    }

    /// A proxy can end an answer in good order after InfluxDB has gone.
    fn check_end(&self) -> Result<()> {
        if self.is_complete && self.bytes.is_empty() {
            return Ok(());
        }
        Err(Error::text(Code::Unreachable, format!("the answer of InfluxDB is cut off: url={}", self.url))
            .hint("check InfluxDB's log and any proxy, and run the command again"))
    }
}

/// An answer lacks `what`.
pub(super) fn unexpected(what: &str, url: &str) -> Error {
    Error::text(Code::InvalidMessage, format!("expected {what} in the answer of InfluxDB: url={url}"))
        .hint("check that the URL is that of InfluxDB 1")
}

/// The outer errors of reqwest only name the stage that failed.
fn root_cause(mut cause: &dyn std::error::Error) -> String {
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

fn lost(url: &str, cause: &reqwest::Error) -> Error {
    Error::text(
        Code::Unreachable,
        format!("cannot read from InfluxDB: url={url} cause={}", root_cause(cause)),
    )
    .hint("check the URL and that InfluxDB is running; for a private CA, pass --influx-ca")
}

fn rejected(url: &str, status: StatusCode, cause: Option<String>) -> Error {
    let (code, hint) = match status.as_u16() {
        401 => (Code::AuthFailure, "put its login in the URL, or in INFLUX_USERNAME and INFLUX_PASSWORD"),
        403 => (Code::NoPrivilege, "check the database's name, and that InfluxDB's user may read it"),
        300..=399 => (Code::Unreachable, "redirects are not followed: use the final URL"),
        _ => (Code::Unreachable, "check the URL, and that InfluxDB is running"),
    };
    let cause = cause.map(|cause| format!(" cause={}", cause.escape_debug())).unwrap_or_default();
    let text = format!("InfluxDB refused a query: url={url} status={}{cause}", status.as_u16());
    Error::text(code, text).hint(hint)
}

/// InfluxDB's errors have no codes.
fn failed(url: &str, cause: &str) -> Error {
    let kinds = [
        ("max-select-point", TOO_LARGE, "raise max-select-point in InfluxDB's configuration"),
        ("query-timeout", TOO_LARGE, "raise query-timeout in InfluxDB's configuration"),
        ("max-select-series", Code::InvalidConfig, "set max-select-series = 0 in InfluxDB's configuration"),
        ("max-concurrent-queries", Code::Overloaded, "run the command again when InfluxDB is less busy"),
        ("database not found", Code::DatabaseNotExist, "end the URL with a database of InfluxDB"),
    ];
    let known = kinds.into_iter().find(|(words, ..)| cause.contains(*words));
    let (_, code, hint) = known.unwrap_or(("", Code::Io, "check InfluxDB's log, and run the command again"));
    Error::text(code, format!("a query failed in InfluxDB: url={url} cause={}", cause.escape_debug()))
        .hint(hint)
}

/// reqwest's own verifier would refuse a self-signed certificate that is marked as a CA, as OpenSSL makes them.
fn tls_config(is_tls: bool, ca_file: Option<&Path>) -> Result<ClientConfig> {
    #[allow(deprecated, reason = "ring lacks post-quantum key exchange; the SDK uses it as well")]
    let provider = rustls::crypto::ring::default_provider();
    let builder = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .map_err(Error::internal)?;
    if !is_tls {
        return Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth());
    }
    let trusted = match ca_file {
        Some(path) => pem::read(path).and_then(|text| pem::certificates(&text)),
        None => Ok(rustls_native_certs::load_native_certs().certs),
    };
    let verifier = trusted.and_then(verifier_trusting).map_err(|cause| {
        Error::text(Code::InvalidParameters, format!("cannot load the CAs for InfluxDB: {cause}"))
            .hint("pass --influx-ca with a PEM file of certificates")
    })?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTIAL: &str = "{\"results\":[{\"series\":[{\"values\":[[1,2]]}],\"partial\":true}]}\n";
    const LAST: &str = "{\"results\":[{\"series\":[{\"values\":[[3,4],[5,6]]}]}]}\n";

    /// The number of rows in an answer that arrives byte by byte.
    fn rows(answer: &str) -> Result<usize> {
        let (mut chunks, mut rows) = (Chunks::new("u"), 0);
        for byte in answer.bytes() {
            chunks.bytes.push(byte);
            if let Some(line) = chunks.take_line()? {
                chunks.decode(&line)?;
                rows += chunks.series.by_ref().map(|series| series.values.len()).sum::<usize>();
            }
        }
        chunks.check_end().map(|()| rows)
    }

    #[test]
    fn an_answer_that_is_cut_anywhere_is_an_error() {
        let answer = [PARTIAL, LAST].concat();
        assert_eq!(rows(&answer).unwrap(), 3);
        for end in 0..answer.len() {
            assert_eq!(rows(&answer[..end]).unwrap_err().code(), Code::Unreachable, "end={end}");
        }
    }

    #[test]
    fn a_limit_can_end_an_answer_after_some_rows() {
        let limit = "{\"results\":[{\"error\":\"max-select-point limit exceeed: (9/5)\"}]}\n";
        assert_eq!(rows(&[PARTIAL, limit].concat()).unwrap_err().code(), TOO_LARGE);
    }
}
