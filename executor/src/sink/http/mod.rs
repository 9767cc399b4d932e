//! Sends messages to a webhook over HTTP/1.1. A 2xx status means delivered; redirects are not followed.

mod client;
mod config;
mod connector;
mod endpoint;
#[cfg(test)]
mod tests;

use std::fmt::Display;

use async_trait::async_trait;
use http::{Method, StatusCode, Uri};
use model::{Code, Result};
use percent_encoding::AsciiSet;

use self::client::Request;
pub(crate) use self::client::{Body, HEADER_VALUE, HttpClient, JSON, Response, push_encoded};
use self::config::URL_KEY;
pub(crate) use self::config::{ClientConfig, HttpConfig};
pub(crate) use self::endpoint::URL_VALUE;
use super::{Batching, OpenContext, Results, Sink};
use crate::envelope::Encoder;
use crate::item::Item;
use crate::template::{Renderer, Scope, Template};

pub(super) struct HttpSink {
    config: HttpConfig,
    encoder: Encoder,
    renderer: Renderer,
    client: HttpClient,
    /// The URL, if it has no placeholders.
    fixed_uri: Option<Uri>,
}

impl HttpSink {
    pub(super) fn open(config: &HttpConfig, context: &OpenContext<'_>) -> Result<Self> {
        let endpoint = &config.client.endpoint;
        let fixed = (!endpoint.target.has_placeholders()).then(|| endpoint.target.sample());
        Ok(Self {
            fixed_uri: fixed.and_then(|target| endpoint.uri(&target).ok()),
            config: config.clone(),
            encoder: Encoder::new(config.format, context),
            renderer: Renderer::new(config.is_missing_empty, context),
            client: HttpClient::open(config.client.clone(), context.settings)?,
        })
    }

    /// Sends one request, and returns the result of all items that have none in `results`. Items are encoded once a slot
    /// is free, so that waiting ones take no memory.
    async fn deliver(&self, items: &[Item], results: &Results) -> Result<()> {
        let _slot = self.client.slot().await?;
        let Some(body) = self.body(items, results) else { return Ok(()) };
        // The configuration allows batches only if the templates give the same result for all their messages.
        let request =
            self.request(self.config.client.method.clone(), &self.renderer.scope(items.first()), body)?;
        self.client.check_delivered(&self.client.exchange(request, Code::DeliveryFailed).await?)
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
        Batching::Requests(self.config.batch_size)
    }

    async fn send(&self, items: &[Item], results: &Results) {
        results.set_rest(&self.deliver(items, results).await);
    }

    /// Sends HEAD. There is no message, so the placeholders that need one are empty.
    async fn check(&self) -> Result<Vec<String>> {
        let request = self.request(Method::HEAD, &self.renderer.scope(None), Body::default());
        let request = request.map_err(|error| self.client.failed(Code::ConnectionCheck, error.message()))?;
        let response = self.client.exchange(request, Code::ConnectionCheck).await?;
        let endpoint = &self.config.client.endpoint;
        let reason = match response.status {
            status if status.is_success() => return Ok(Vec::new()),
            StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => "does not support HEAD",
            StatusCode::NOT_FOUND if endpoint.target.has_placeholders() => {
                "does not know the URL without a message's values"
            }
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
