//! Sends messages to a webhook over HTTP/1.1. A 2xx status means delivered; redirects are not followed.

mod config;
mod connector;
mod endpoint;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderValue, Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use model::{Code, Error, Result};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::sync::Semaphore;
use tower::BoxError;

pub(super) use self::config::HttpConfig;
use self::config::URL_KEY;
use self::connector::{Connector, connector};
use self::endpoint::URL_VALUE;
use super::address_guard::AddressGuard;
use super::{Batching, OpenContext, Results, Sink};
use crate::envelope::Encoder;
use crate::item::Item;
use crate::template::{Renderer, Scope, Template};

const JSON: &str = "application/json";
/// The longest URL path with query, and the longest header value.
const RENDERED_BYTES_MAX: usize = 32 << 10;
/// What is encoded in a placeholder's value in a header. `%` is included so that the receiver can decode it.
const HEADER_VALUE: &AsciiSet = &CONTROLS.add(b'%');
/// How much of a response's body an error quotes.
const QUOTED_BYTES_MAX: usize = 4096;
/// Below the common keep-alive timeout of 5 s, because a request fails if the server closes the connection under it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct HttpSink {
    config: HttpConfig,
    encoder: Encoder,
    renderer: Renderer,
    client: Client<Connector, Full<Bytes>>,
    requests: Semaphore,
}

#[derive(Default)]
struct Body {
    bytes: Vec<u8>,
    media_type: Option<&'static str>,
}

struct Response {
    status: StatusCode,
    /// Reading stops once it is over the limit.
    body: Vec<u8>,
}

impl HttpSink {
    pub(super) fn open(config: &HttpConfig, context: &OpenContext<'_>) -> Result<Self> {
        let limits = &context.settings.integrations;
        let tls = config.endpoint.is_tls.then(|| config.tls.client_config()).transpose()?;
        let guard = AddressGuard { allows_local: limits.allow_local_network_hosts };
        let timeout = config.connect_timeout.min(Duration::from_secs(limits.connection_timeout_sec));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(config.parallel_requests)
            .build(connector(tls, guard, timeout));
        Ok(Self {
            config: config.clone(),
            encoder: Encoder::new(config.format, context),
            renderer: Renderer::new(config.is_missing_empty, context),
            client,
            requests: Semaphore::new(config.parallel_requests),
        })
    }

    /// Sends one request, and returns the result of all items that have none in `results`. Items are encoded once a slot
    /// is free, so that waiting ones take no memory.
    async fn deliver(&self, items: &[Item], results: &Results) -> Result<()> {
        let _slot = self.requests.acquire().await.map_err(Error::internal)?;
        let Some(body) = self.body(items, results) else { return Ok(()) };
        // The configuration allows batches only if the templates give the same result for all their messages.
        let request = self.request(self.config.method.clone(), &self.renderer.scope(items.first()), body)?;
        let response = self.exchange(request, Code::DeliveryFailed).await?;
        if !response.status.is_success() {
            return Err(self.rejected(Code::DeliveryFailed, &response));
        }
        if response.body.len() > self.config.response_bytes_max {
            let cause = format!("the response is longer than {} bytes", self.config.response_bytes_max);
            return Err(self.failed(Code::DeliveryFailed, cause).hint("raise maxInMemoryBufferSizeInKb"));
        }
        Ok(())
    }

    /// An item that cannot be encoded fails by itself. Returns `None` if no item is left.
    fn body(&self, items: &[Item], results: &Results) -> Option<Body> {
        if !self.config.has_body() {
            return Some(Body::default());
        }
        let mut bytes = Vec::with_capacity(256 * items.len());
        if self.config.batch_size == 1 {
            let encoded = self.encoder.encode(items.first()?, &mut bytes);
            let media_type = encoded.map_err(|error| results.set(0, Err(error))).ok()?;
            return Some(Body { bytes, media_type: Some(media_type) });
        }
        // With batching the body is always an array, so that the receiver sees one shape.
        bytes.push(b'[');
        for (index, item) in items.iter().enumerate() {
            match self.encoder.encode_json(item, &mut bytes) {
                Ok(()) => bytes.push(b','),
                Err(error) => results.set(index, Err(error)),
            }
        }
        bytes.pop_if(|last| *last == b',')?;
        bytes.push(b']');
        Some(Body { bytes, media_type: Some(JSON) })
    }

    fn request(&self, method: Method, scope: &Scope<'_>, body: Body) -> Result<Request<Full<Bytes>>> {
        let endpoint = &self.config.endpoint;
        let target = render(&URL_KEY, &endpoint.target, scope, URL_VALUE)?;
        let uri = endpoint.uri(&target).map_err(|problem| scope.unusable(&URL_KEY, problem))?;
        let mut request = Request::builder().method(method).uri(uri);
        for (name, template) in &self.config.headers {
            let text = render(&format_args!("headers.{name}"), template, scope, HEADER_VALUE)?;
            request = request.header(name, text);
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

    /// Sends `request` and reads the response. The read timeout starts once there is a connection.
    async fn exchange(&self, mut request: Request<Full<Bytes>>, code: Code) -> Result<Response> {
        let Some(timeout) = self.config.read_timeout else {
            return self.read(request).await.map_err(|error| self.failed(code, root_cause(&*error)));
        };
        let mut connection = capture_connection(&mut request);
        let expired = async {
            drop(connection.wait_for_connection_metadata().await);
            tokio::time::sleep(timeout).await;
        };
        tokio::select! {
            biased;
            response = self.read(request) => response.map_err(|error| self.failed(code, root_cause(&*error))),
            () = expired => {
                let cause = format!("timed out: no response within {} ms", timeout.as_millis());
                Err(self.failed(code, cause).hint("check the sink, or raise readTimeoutMs"))
            }
        }
    }

    async fn read(&self, request: Request<Full<Bytes>>) -> Result<Response, BoxError> {
        let (head, mut frames) = self.client.request(request).await?.into_parts();
        let mut body = Vec::new();
        while body.len() <= self.config.response_bytes_max
            && let Some(frame) = frames.frame().await
        {
            if let Some(data) = frame?.data_ref() {
                body.extend_from_slice(data);
            }
        }
        Ok(Response { status: head.status, body })
    }

    fn failed(&self, code: Code, cause: impl Display) -> Error {
        Error::with(code, format_args!("address={} cause={cause}", self.config.endpoint.address))
    }

    fn rejected(&self, code: Code, response: &Response) -> Error {
        let address = &self.config.endpoint.address;
        let mut text = format!("{}: address={address} status={}", code.message(), response.status.as_u16());
        let body = String::from_utf8_lossy(&response.body).into_owned();
        let body = self.config.secrets.iter().fold(body, |body, secret| body.replace(secret, "***"));
        let quoted = body.get(..body.floor_char_boundary(QUOTED_BYTES_MAX)).unwrap_or_default().trim();
        if !quoted.is_empty() {
            text.push_str(" body=");
            text.push_str(&quoted.replace(char::is_control, " "));
        }
        let error = Error::relayed(code, &text);
        if response.status.is_redirection() {
            error.hint("redirects are not followed; use the final URL")
        } else {
            error
        }
    }
}

#[async_trait]
impl Sink for HttpSink {
    fn batching(&self) -> Batching {
        Batching::Requests(self.config.batch_size)
    }

    async fn send(&self, items: &[Item], results: &Results) {
        results.set_rest(&self.deliver(items, results).await);
    }

    /// Sends HEAD. There is no message, so the placeholders that need one are empty.
    async fn check(&self) -> Result<Vec<String>> {
        let request = self.request(Method::HEAD, &self.renderer.scope(None), Body::default());
        let request = request.map_err(|error| self.failed(Code::ConnectionCheck, error.message()))?;
        let response = self.exchange(request, Code::ConnectionCheck).await?;
        let endpoint = &self.config.endpoint;
        let reason = match response.status {
            status if status.is_success() => return Ok(Vec::new()),
            StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => "does not support HEAD",
            StatusCode::NOT_FOUND if endpoint.target.has_placeholders() => {
                "does not know the URL without a message's values"
            }
            _ => return Err(self.rejected(Code::ConnectionCheck, &response)),
        };
        let status = response.status.as_u16();
        Ok(vec![format!("the sink is reachable, but {reason}: address={} status={status}", endpoint.address)])
    }
}

/// In the values of placeholders, non-ASCII bytes and those in `encoded` are percent-encoded.
fn render(
    key: &dyn Display,
    template: &Template,
    scope: &Scope<'_>,
    encoded: &'static AsciiSet,
) -> Result<String> {
    scope.render_with(key, template, |_, value, text| {
        text.extend(utf8_percent_encode(value, encoded));
        if text.len() > RENDERED_BYTES_MAX { Err("is too long") } else { Ok(()) }
    })
}

/// The outer errors of hyper only name the stage that failed.
fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
