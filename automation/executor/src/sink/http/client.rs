//! A pool of HTTP/1.1 connections to one endpoint.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, USER_AGENT};
use http::{Extensions, HeaderMap, HeaderValue, Method, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use model::{Code, Error, Result};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use tower::BoxError;

use super::config::ClientConfig;
use super::connector::{Connector, connector};
use super::stream::Opened;
use crate::Settings;
use crate::sink::address_guard::AddressGuard;
use crate::sink::tls::Refusal;

pub(crate) const JSON: &str = "application/json";
/// The longest URL path with query, and the longest header value.
const RENDERED_BYTES_MAX: usize = 32 << 10;
/// What is encoded in a placeholder's value in a header. `%` is included so that the receiver can decode it.
pub(crate) const HEADER_VALUE: &AsciiSet = &CONTROLS.add(b'%');
/// How much of a response's body an error quotes.
const QUOTED_BYTES_MAX: usize = 4096;
/// A secret of this length is in a response only if the server has echoed it.
const LONG_SECRET_BYTES: usize = 24;
/// A segment of a webhook's path with this length may be its token.
const SECRET_SEGMENT_BYTES: usize = 16;
/// Below the common keep-alive timeout of 5 s, because a request is repeated if the server closes the connection under it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a sink waits for a body, which it needs only to quote it or to keep the connection.
const BODY_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) type Request = http::Request<Full<Bytes>>;

pub(crate) struct HttpClient {
    config: ClientConfig,
    client: Client<Connector, Full<Bytes>>,
    /// Opens a connection for each request.
    unpooled: Client<Connector, Full<Bytes>>,
    pub(super) requests: Semaphore,
}

#[derive(Default)]
pub(crate) struct Body {
    pub bytes: Vec<u8>,
    /// It is sent unless the configuration has a Content-Type header.
    pub media_type: Option<&'static str>,
}

pub(crate) struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub(super) extensions: Extensions,
    /// Reading stops once it is over the limit.
    pub body: Vec<u8>,
}

impl HttpClient {
    /// Uses no network. May block to read the system's CA certificates.
    pub(crate) fn open(config: ClientConfig, settings: &Settings) -> Result<Self> {
        let limits = &settings.integrations;
        let tls = config.endpoint.is_tls.then(|| config.tls.client_config()).transpose()?;
        let guard = AddressGuard { allows_local: limits.allow_local_network_hosts };
        let timeout = config.connect_timeout.min(Duration::from_secs(limits.connection_timeout_sec));
        let connector = connector(tls, config.proxy.clone(), guard, timeout);
        let mut builder = Client::builder(TokioExecutor::new());
        builder.http1_preserve_header_case(config.keeps_header_case);
        let unpooled = builder.clone().pool_max_idle_per_host(0).build(connector.clone());
        let client = builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(config.parallel_requests)
            .build(connector);
        Ok(Self { client, unpooled, requests: Semaphore::new(config.parallel_requests), config })
    }

    /// Waits until another request may be sent.
    pub(crate) async fn slot(&self) -> Result<SemaphorePermit<'_>> {
        self.requests.acquire().await.map_err(Error::internal)
    }

    /// `values` are those of the configured headers, in their order.
    pub(crate) fn request(
        &self,
        method: Method,
        uri: Uri,
        values: Vec<String>,
        body: Body,
    ) -> Result<Request> {
        // hyper leaves this header out, and a server may then answer 411.
        let lacks_length =
            body.bytes.is_empty() && matches!(method, Method::POST | Method::PUT | Method::PATCH);
        let mut request = http::Request::builder().method(method).uri(uri);
        if lacks_length {
            request = request.header(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        for ((name, _), value) in self.config.headers.iter().zip(values) {
            request = request.header(name, value);
        }
        if let Some(value) = &self.config.authorization {
            request = request.header(AUTHORIZATION, value);
        }
        let is_set = |name| self.config.headers.iter().any(|(other, _)| *other == name);
        if let Some(media_type) = body.media_type.filter(|_| !is_set(CONTENT_TYPE)) {
            request = request.header(CONTENT_TYPE, HeaderValue::from_static(media_type));
        }
        if !is_set(USER_AGENT) {
            request = request.header(USER_AGENT, HeaderValue::from_static("tidemark"));
        }
        request.body(Full::from(body.bytes)).map_err(|error| self.failed(Code::DeliveryFailed, error))
    }

    /// Sends `request` and reads the response.
    pub(crate) async fn exchange(&self, request: Request, code: Code) -> Result<Response> {
        self.within_read_timeout(request, code, |request| async move {
            let (head, frames) = self.send(request).await?.into_parts();
            Ok(Response {
                status: head.status,
                headers: head.headers,
                extensions: head.extensions,
                body: self.read(frames).await?,
            })
        })
        .await
    }

    /// Sends `request` and waits only for the status and the headers.
    pub(super) async fn head(&self, request: Request, code: Code) -> Result<http::Response<Incoming>> {
        self.within_read_timeout(request, code, |request| async move { Ok(self.send(request).await?) }).await
    }

    /// The body is empty if it breaks off or is late, because a part could end inside a secret.
    pub(super) async fn with_prompt_body(&self, response: http::Response<Incoming>) -> Response {
        let (head, frames) = response.into_parts();
        let body = tokio::time::timeout(BODY_TIMEOUT, self.read(frames)).await.ok().and_then(Result::ok);
        Response {
            status: head.status,
            headers: head.headers,
            extensions: head.extensions,
            body: body.unwrap_or_default(),
        }
    }

    /// The timeout starts once there is a connection.
    async fn within_read_timeout<T, F: Future<Output = Result<T, BoxError>>>(
        &self,
        mut request: Request,
        code: Code,
        exchange: impl FnOnce(Request) -> F,
    ) -> Result<T> {
        let Some(timeout) = self.config.read_timeout else {
            return exchange(request).await.map_err(|error| self.unanswered(code, &*error));
        };
        let mut connection = capture_connection(&mut request);
        let expired = async {
            drop(connection.wait_for_connection_metadata().await);
            tokio::time::sleep(timeout).await;
        };
        tokio::select! {
            biased;
            response = exchange(request) => response.map_err(|error| self.unanswered(code, &*error)),
            () = expired => {
                let cause = format!("timed out: no response within {} ms", timeout.as_millis());
                Err(self.failed(code, cause).hint("check the sink, or raise readTimeoutMs"))
            }
        }
    }

    async fn read(&self, mut frames: Incoming) -> hyper::Result<Vec<u8>> {
        let mut body = Vec::new();
        while body.len() <= self.config.response_bytes_max
            && let Some(frame) = frames.frame().await
        {
            if let Some(data) = frame?.data_ref() {
                body.extend_from_slice(data);
            }
        }
        Ok(body)
    }

    /// A server may close an idle connection just as it is reused. The request is then sent once more, on a new one
    /// (RFC 9112, section 9.3.1).
    async fn send(&self, request: Request) -> Result<http::Response<Incoming>, legacy::Error> {
        let started = Instant::now();
        let was_idle =
            |extensions: &Extensions| extensions.get::<Opened>().is_some_and(|opened| opened.0 < started);
        let sent = self.client.request(request.clone()).await;
        let is_stale = match &sent {
            Ok(response) => {
                response.status() == StatusCode::REQUEST_TIMEOUT && was_idle(response.extensions())
            }
            Err(error) => {
                let mut extensions = Extensions::new();
                if let Some(connection) = error.connect_info() {
                    connection.get_extras(&mut extensions);
                }
                let cause =
                    std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<hyper::Error>());
                was_idle(&extensions) && !cause.is_some_and(hyper::Error::is_parse)
            }
        };
        if is_stale { self.unpooled.request(request).await } else { sent }
    }

    fn unanswered(&self, code: Code, error: &(dyn std::error::Error + 'static)) -> Error {
        match Refusal::within(error) {
            Some(refusal) => self.failed(code, refusal).hint(refusal.remedy),
            None => self.failed(code, root_cause(error)),
        }
    }

    /// Fails unless the status is 2xx and the body is complete.
    pub(crate) fn check_delivered(&self, response: &Response) -> Result<()> {
        if !response.status.is_success() {
            return Err(self.rejected(Code::DeliveryFailed, response));
        }
        if response.body.len() > self.config.response_bytes_max {
            let cause = format!("the response is longer than {} bytes", self.config.response_bytes_max);
            return Err(self.failed(Code::DeliveryFailed, cause).hint("raise maxInMemoryBufferSizeInKb"));
        }
        Ok(())
    }

    /// The body as text for a rule chain, without the request's secrets. Chains parse it, so it is masked as a whole only
    /// if a short secret is part of a word.
    pub(crate) fn redacted(&self, response: &Response) -> String {
        self.masked(&response.body, is_inside_word)
    }

    /// A short secret can be among the server's own words, where a gap would spell it. So it masks the whole body if
    /// `is_guessable` holds for the body and the secret.
    fn masked(&self, body: &[u8], is_guessable: fn(&str, &str) -> bool) -> String {
        let body = String::from_utf8_lossy(body).into_owned();
        self.config.secrets.iter().fold(body, |body, secret| {
            let masks_all = secret.len() < LONG_SECRET_BYTES && is_guessable(&body, secret);
            if masks_all { "***".to_owned() } else { body.replace(secret, "***") }
        })
    }

    pub(super) fn failed(&self, code: Code, cause: impl Display) -> Error {
        Error::with(code, format_args!("address={} cause={cause}", self.config.endpoint.address))
    }

    /// Where a redirect leads. It often repeats the request's URL, so its query and the long parts of the configured path
    /// are left out.
    fn location(&self, response: &Response) -> Option<String> {
        let header = response.headers.get(LOCATION).filter(|_| response.status.is_redirection())?;
        let location = String::from_utf8_lossy(header.as_bytes()).split(['?', '#']).next()?.to_owned();
        let target = self.config.endpoint.target.sample();
        let secrets = target.split(['/', '?']).filter(|segment| segment.len() >= SECRET_SEGMENT_BYTES);
        Some(secrets.fold(location, |location, secret| location.replace(secret, "***")))
    }

    pub(super) fn rejected(&self, code: Code, response: &Response) -> Error {
        let address = &self.config.endpoint.address;
        let mut text = format!("{}: address={address} status={}", code.message(), response.status.as_u16());
        let location = self.location(response).unwrap_or_default();
        for (label, value) in [(" location=", location.as_bytes()), (" body=", response.body.as_slice())] {
            let value = self.masked(value, |value, secret| value.contains(secret));
            let quoted = value.get(..value.floor_char_boundary(QUOTED_BYTES_MAX)).unwrap_or_default().trim();
            if !quoted.is_empty() {
                text.push_str(label);
                text.push_str(&quoted.replace(char::is_control, " "));
            }
        }
        let error = Error::relayed(code, &text);
        if response.status.is_redirection() {
            error.hint("redirects are not followed; use the final URL")
        } else {
            error
        }
    }
}

/// Appends the value of a placeholder. Non-ASCII bytes and those in `encoded` are percent-encoded.
pub(crate) fn push_encoded(
    value: &str,
    encoded: &'static AsciiSet,
    text: &mut String,
) -> Result<(), &'static str> {
    text.extend(utf8_percent_encode(value, encoded));
    if text.len() > RENDERED_BYTES_MAX { Err("is too long") } else { Ok(()) }
}

fn is_inside_word(body: &str, secret: &str) -> bool {
    let mut pairs = body.split(secret).zip(body.split(secret).skip(1));
    pairs.any(|(before, after)| {
        before.ends_with(char::is_alphanumeric) || after.starts_with(char::is_alphanumeric)
    })
}

/// The outer errors of hyper only name the stage that failed.
fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
