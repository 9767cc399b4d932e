//! Sends messages to a webhook over HTTP/1.1. Only the status of the answer counts, and redirects are not followed.

mod client;
mod config;
mod connector;
mod endpoint;
mod header_case;
mod retry_after;
mod stream;
#[cfg(test)]
mod tests;

use std::fmt::Display;

use async_trait::async_trait;
use http::{Method, StatusCode, Uri};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use percent_encoding::AsciiSet;
use tokio::time::Instant;

use self::client::Request;
pub(crate) use self::client::{Body, HEADER_VALUE, HttpClient, JSON, Response, push_encoded};
use self::config::{BODY_KEY, URL_KEY};
pub(crate) use self::config::{ClientConfig, HttpConfig};
pub(crate) use self::endpoint::URL_VALUE;
use super::interface::Sink;
use crate::envelope::Encoder;
use crate::item::Item;
use crate::pack::{Batching, Results};
use crate::sink_context::OpenContext;
use crate::template::{Renderer, Scope, Template};

const REDIRECT_HINT: &str = "redirects are not followed; correct the URL or the credentials, or list the status in \
    successStatuses if the receiver has taken the message";

pub(super) struct HttpSink {
    config: HttpConfig,
    encoder: Encoder,
    renderer: Renderer,
    client: HttpClient,
    /// The URL, if it has no placeholders.
    fixed_uri: Option<Uri>,
    /// The latest time that a `Retry-After` has named. It holds for all partitions.
    paused_until: Mutex<Option<Instant>>,
}

impl HttpSink {
    pub(super) fn open(config: &HttpConfig, context: &OpenContext<'_>) -> Result<Self> {
        let endpoint = &config.client.endpoint;
        let fixed = (!endpoint.target.has_placeholders()).then(|| endpoint.target.sample());
        Ok(Self {
            fixed_uri: fixed.and_then(|target| endpoint.uri(&target).ok()),
            paused_until: Mutex::default(),
            config: config.clone(),
            encoder: Encoder::new(config.format, context),
            renderer: Renderer::new(config.is_missing_empty, context),
            client: HttpClient::open(config.client.clone(), context.settings)?,
        })
    }

    /// Sends one request for the items that can be encoded, and returns their result.
    async fn deliver(&self, items: &[Item], results: &Results) -> Result<()> {
        // There are batches only if the templates give the same result for all their messages.
        let scope = self.renderer.scope(items.first());
        let body = match &self.config.body {
            Some(template) => {
                Some(Body { bytes: template.render(&BODY_KEY, &scope)?.into(), media_type: Some(JSON) })
            }
            None => self.body(items, results),
        };
        let Some(body) = body else { return Ok(()) };
        let request = self.request(self.config.client.method.clone(), &scope, body)?;
        let head = self.client.head(request, Code::DeliveryFailed).await?;
        if self.is_success(head.status()) {
            // The result comes first, because the body may never end. It is read only to keep the connection.
            results.set_rest(&Ok(()));
            self.client.with_prompt_body(head).await;
            return Ok(());
        }
        let response = self.client.with_prompt_body(head).await;
        let error = self.client.rejected(Code::DeliveryFailed, &response);
        // The receiver may have carried out the request, so a retry could repeat it for ever. It may also be a login page.
        if matches!(response.status, StatusCode::FOUND | StatusCode::SEE_OTHER) {
            results.refuse();
            return Err(error.hint(REDIRECT_HINT));
        }
        if self.config.gives_up_refused && self.is_refusal(response.status) {
            results.refuse();
        }
        Err(self.obey_retry_after(&response, results, error))
    }

    fn is_success(&self, status: StatusCode) -> bool {
        status.is_success() || self.config.success_statuses.contains(&status)
    }

    /// Whether the status refuses this message for good, while others may be taken.
    fn is_refusal(&self, status: StatusCode) -> bool {
        match status.as_u16() {
            407 | 408 | 421 | 423 | 425 | 429 => false,
            // With one URL, these refuse every message until an operator repairs the URL or the credentials.
            401 | 403 | 404 | 405 | 410 => self.config.has_varying_url,
            _ => status.is_client_error(),
        }
    }

    /// Begins the pause that a refusal asks for, if any, and adds it to the refusal's `error`.
    fn obey_retry_after(&self, response: &Response, results: &Results, error: Error) -> Error {
        #[expect(clippy::disallowed_methods, reason = "the header can name a time of day")]
        let now = chrono::Utc::now();
        let Some(pause) = retry_after::pause(response.status, &response.headers, now) else { return error };
        let (until, mut paused_until) = (Instant::now() + pause, self.paused_until.lock());
        *paused_until = (*paused_until).max(Some(until));
        results.defer(until);
        error.about(format_args!("retry_after_ms={}", pause.as_millis())).hint(
            "the sink is busy or limits the rate; with RETRY_ALL the message is sent again after that time",
        )
    }

    /// An item that cannot be encoded fails by itself. Returns `None` if no item is left.
    fn body(&self, items: &[Item], results: &Results) -> Option<Body> {
        if !self.config.has_body() {
            return Some(Body::default());
        }
        let mut bytes = Vec::with_capacity(512 * items.len());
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

    fn request(&self, method: Method, scope: &Scope<'_>, body: Body) -> Result<Request> {
        let ClientConfig { endpoint, headers, .. } = &self.config.client;
        let uri = match &self.fixed_uri {
            Some(uri) => uri.clone(),
            None => {
                let target = render(&URL_KEY, &endpoint.target, scope, URL_VALUE)?;
                endpoint.uri(&target).map_err(|problem| scope.unusable(&URL_KEY, problem))?
            }
        };
        let values = headers
            .iter()
            .map(|(name, template)| render(&format_args!("headers.{name}"), template, scope, HEADER_VALUE));
        self.client.request(method, uri, values.collect::<Result<_>>()?, body)
    }
}

#[async_trait]
impl Sink for HttpSink {
    fn batching(&self) -> Batching {
        let varies = self.config.has_varying_url || self.config.has_varying_headers;
        Batching::Requests(if varies { 1 } else { self.config.batch_size })
    }

    async fn send(&self, items: &[Item], results: &Results) {
        // Items are encoded once a slot is free, so that waiting ones take no memory.
        let _slot = match results.queued(self.client.slot()).await {
            Ok(slot) => slot,
            Err(error) => return results.set_rest(&Err(error)),
        };
        let paused_until = *self.paused_until.lock();
        match paused_until.filter(|until| *until > Instant::now()) {
            Some(until) => results.defer(until),
            None => {
                let result = self.deliver(items, results).await;
                if self.config.gives_up_refused
                    && result.as_ref().is_err_and(|it| it.code() == Code::TemplateField)
                {
                    results.refuse();
                }
                results.set_rest(&result);
            }
        }
    }

    /// Sends HEAD. There is no message, so the placeholders that need one are empty.
    async fn check(&self) -> Result<Vec<String>> {
        let request = self.request(Method::HEAD, &self.renderer.scope(None), Body::default());
        let request = request.map_err(|error| self.client.failed(Code::ConnectionCheck, error.message()))?;
        let head = self.client.head(request, Code::ConnectionCheck).await?;
        let response = self.client.with_prompt_body(head).await;
        let endpoint = &self.config.client.endpoint;
        let reason = match response.status {
            status if self.is_success(status) => return Ok(Vec::new()),
            StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => "does not support HEAD",
            StatusCode::NOT_FOUND if self.config.has_varying_url => {
                "does not know the URL without a message's values"
            }
            StatusCode::NOT_FOUND => "either does not know the URL or does not support HEAD for it",
            _ => return Err(self.client.rejected(Code::ConnectionCheck, &response)),
        };
        let status = response.status.as_u16();
        Ok(vec![format!("the sink is reachable, but {reason}: address={} status={status}", endpoint.address)])
    }
}

fn render(
    key: &dyn Display,
    template: &Template,
    scope: &Scope<'_>,
    encoded: &'static AsciiSet,
) -> Result<String> {
    scope.render_with(key, template, |_, value, text| push_encoded(value, encoded, text))
}
