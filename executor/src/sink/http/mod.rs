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
use percent_encoding::{AsciiSet, CONTROLS};
use tokio::sync::Semaphore;
use tower::BoxError;

pub(super) use self::config::HttpConfig;
use self::config::URL_KEY;
use self::connector::{Connector, connector};
use self::endpoint::URL_VALUE;
use super::Sink;
use super::address_guard::AddressGuard;
use crate::Settings;
use crate::config::Metadata;
use crate::envelope::{Decoded, Envelope, INTEGRATION_NAME};
use crate::item::Item;
use crate::template::{RenderError, Scope, Template};

/// What is encoded in a placeholder's value in a header. `%` is included so that the receiver can decode it.
const HEADER_VALUE: &AsciiSet = &CONTROLS.add(b'%');
/// How much of a response's body an error quotes.
const QUOTED_BYTES_MAX: usize = 4096;
/// Below the common keep-alive timeout of 5 s, because a request fails if the server closes the connection under it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct HttpSink {
    config: HttpConfig,
    name: String,
    metadata: Metadata,
    client: Client<Connector, Full<Bytes>>,
    requests: Semaphore,
}

struct Response {
    status: StatusCode,
    /// Reading stops once it is over the limit.
    body: Vec<u8>,
}

impl HttpSink {
    pub(super) fn open(
        config: &HttpConfig,
        metadata: &Metadata,
        name: &str,
        settings: &Settings,
    ) -> Result<Self> {
        let limits = &settings.integrations;
        let tls = config.endpoint.is_tls.then(|| config.tls.client_config()).transpose()?;
        let guard = AddressGuard { allows_local: limits.allow_local_network_hosts };
        let timeout = config.connect_timeout.min(Duration::from_secs(limits.connection_timeout_sec));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(config.parallel_requests)
            .build(connector(tls, guard, timeout));
        let mut metadata = metadata.clone();
        metadata.insert(INTEGRATION_NAME.to_owned(), name.to_owned());
        let requests = Semaphore::new(config.parallel_requests);
        Ok(Self { config: config.clone(), name: name.to_owned(), metadata, client, requests })
    }

    /// Sends one request. `decode` runs once a slot is free, so that waiting messages take no memory.
    async fn deliver<'a>(&self, decode: impl FnOnce() -> Vec<Decoded<'a>>) -> Result<()> {
        let _slot = self.requests.acquire().await.map_err(Error::internal)?;
        let request = {
            let messages = decode();
            // The configuration allows batches only if the templates give the same result for all their messages.
            let scope = Scope::new(&self.metadata, messages.first(), self.config.is_missing_empty);
            self.request(self.config.method.clone(), &scope, self.body(&messages)?)?
        };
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

    fn body(&self, messages: &[Decoded<'_>]) -> Result<Bytes> {
        if !self.config.has_body() {
            return Ok(Bytes::new());
        }
        // With batching the body is always an array, so that the receiver sees one shape.
        let is_array = self.config.batch_size > 1;
        let mut body = Vec::from(if is_array { "[" } else { "" });
        for (index, message) in messages.iter().enumerate() {
            body.extend((index > 0).then_some(b','));
            let written = if self.config.is_payload_only {
                serde_json::to_writer(&mut body, &message.payload)
            } else {
                serde_json::to_writer(&mut body, &Envelope { message, metadata: &self.metadata })
            };
            written.map_err(Error::internal)?;
        }
        body.extend(is_array.then_some(b']'));
        Ok(body.into())
    }

    fn request(&self, method: Method, scope: &Scope<'_>, body: Bytes) -> Result<Request<Full<Bytes>>> {
        let endpoint = &self.config.endpoint;
        let target = self.render(&URL_KEY, &endpoint.target, scope, URL_VALUE)?;
        let uri = endpoint.uri(&target).map_err(|problem| self.unusable(&URL_KEY, problem))?;
        let mut request = Request::builder().method(method).uri(uri);
        for (name, template) in &self.config.headers {
            let text = self.render(&format_args!("headers.{name}"), template, scope, HEADER_VALUE)?;
            request = request.header(name, text);
        }
        if let Some(value) = &self.config.authorization {
            request = request.header(AUTHORIZATION, value);
        }
        let is_set = |name| self.config.headers.iter().any(|(other, _)| *other == name);
        if !body.is_empty() && !is_set(CONTENT_TYPE) {
            request = request.header(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        if !is_set(USER_AGENT) {
            request = request.header(USER_AGENT, HeaderValue::from_static("tidemark"));
        }
        request.body(Full::new(body)).map_err(|error| self.failed(Code::DeliveryFailed, error))
    }

    fn render(
        &self,
        key: &dyn Display,
        template: &Template,
        scope: &Scope<'_>,
        encoded: &'static AsciiSet,
    ) -> Result<String> {
        template.render(scope, encoded).map_err(|error| match error {
            RenderError::Missing(field) => Error::with(
                Code::TemplateField,
                format_args!("integration={} template={key} field={field}", self.name),
            ),
            RenderError::TooLong => self.unusable(key, "is too long"),
        })
    }

    fn unusable(&self, key: &dyn Display, problem: &str) -> Error {
        let text = format!("the result of a template {problem}: integration={} template={key}", self.name);
        Error::text(Code::TemplateField, text).hint("correct the template or the message's values")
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
    fn batch_size(&self) -> usize {
        self.config.batch_size
    }

    async fn send(&self, items: &[Item]) -> Result<()> {
        self.deliver(|| items.iter().map(Item::decode).collect()).await
    }

    /// Sends HEAD. There is no message, so the placeholders that need one are empty.
    async fn check(&self) -> Result<Vec<String>> {
        let request = self.request(Method::HEAD, &Scope::new(&self.metadata, None, true), Bytes::new());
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

/// The outer errors of hyper only name the stage that failed.
fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
