//! `rest api call`: sends a message in an HTTP request, and passes the response on.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use http::Method;
use model::Result;
use model::fields::Fields;
use model::rules::{ChainLevel, Message, Metadata};
use rules::{Context, Node, Output, Setup, Template};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Lazy, for_messages, payload};
use crate::Settings;
use crate::sink::credentials::{Credentials, Login};
use crate::sink::http::{
    Body, ClientConfig, HEADER_VALUE, HttpClient, JSON, Response, URL_VALUE, push_encoded,
};
use crate::template::{self, Piece};

const URL_KEY: &str = "restEndpointUrlPattern";
const QUERY_KEY: &str = "queryParams";
const BODY_KEY: &str = "requestBodyTemplate";
const TEXT: &str = "text/plain; charset=utf-8";

struct RestApiCall {
    config: ClientConfig,
    settings: Arc<Settings>,
    /// The path and the query.
    target: Template,
    /// The values of the configured headers.
    headers: Vec<Template>,
    has_body: bool,
    body: Option<Template>,
    is_plain_text: bool,
    client: Lazy<HttpClient>,
}

pub(super) fn build(setup: &mut Setup<'_>, settings: &Arc<Settings>) -> Result<Box<dyn Node>> {
    let fields = &mut *setup.config;
    let mut config = ClientConfig::parse(fields, URL_KEY, Credentials::parse_for_node)?;
    read_proxy(fields, &mut config)?;
    config.keeps_header_case = setup.info.level == ChainLevel::Current;
    // Earlier versions have these.
    fields.ignore(&[
        "useSimpleClientHttpFactory",
        "useRedisQueueForMsgPersistence",
        "trimQueue",
        "maxQueueSize",
    ]);
    let was_plain_text = fields.boolean("trimDoubleQuotes")?;
    let header = |(name, value): &(_, _)| for_messages(&format!("headers.{name}"), value);
    let body = fields.text(BODY_KEY)?.filter(|text| !text.trim().is_empty());
    Ok(Box::new(RestApiCall {
        target: target(fields, &config.endpoint.target)?,
        headers: config.headers.iter().map(header).collect(),
        has_body: !fields.boolean("ignoreRequestBody")?.unwrap_or(false) && config.method != Method::GET,
        body: body.map(|text| Template::of_free_text(BODY_KEY, &text)),
        is_plain_text: fields.boolean("parseToPlainText")?.or(was_plain_text).unwrap_or(false),
        config,
        settings: Arc::clone(settings),
        client: Lazy::new(),
    }))
}

fn read_proxy(fields: &mut Fields, config: &mut ClientConfig) -> Result<()> {
    if fields.boolean("enableProxy")? == Some(true) {
        if fields.boolean("useSystemProxyProperties")? == Some(true) {
            return Err(fields
                .invalid("useSystemProxyProperties", "is not supported")
                .hint("set it to false, and set proxyHost and proxyPort"));
        }
        if fields.choice("proxyScheme", &[("http", ())]).is_err() {
            return Err(fields.invalid("proxyScheme", "must be http"));
        }
        let host = crate::address::host(fields, "proxyHost")?;
        let port = fields.integer("proxyPort", 1..=65_535)?.and_then(|port| port.try_into().ok());
        let port = port.ok_or_else(|| fields.invalid("proxyPort", "is required"))?;
        let password = fields.text("proxyPassword")?.unwrap_or_default();
        let login = fields.text("proxyUser")?.map(|username| Login::Basic { username, password });
        config.use_proxy(fields, &crate::address::address(&host, port), login.as_ref())?;
    }
    fields.ignore(&["useSystemProxyProperties", "proxyScheme", "proxyHost", "proxyPort"]);
    fields.ignore(&["proxyUser", "proxyPassword"]);
    Ok(())
}

/// The path and query of the URL, followed by `queryParams`.
fn target(fields: &mut Fields, url: &template::Template) -> Result<Template> {
    let parameters = fields.value(QUERY_KEY).unwrap_or_else(|| Value::Array(Vec::new()));
    let invalid = || fields.invalid(QUERY_KEY, "must be an array of objects with the strings key and value");
    let (mut pieces, mut has_query) = (url.pieces().to_vec(), url.sample().contains('?'));
    for parameter in parameters.as_array().ok_or_else(invalid)? {
        for (separator, member) in [(if has_query { "&" } else { "?" }, "key"), ("=", "value")] {
            let text = parameter.get(member).and_then(Value::as_str).ok_or_else(invalid)?;
            let part =
                template::Template::parse(text).map_err(|problem| fields.invalid(QUERY_KEY, problem))?;
            pieces.push(Piece::Literal(separator.to_owned()));
            pieces.extend_from_slice(part.encode_literals(URL_VALUE).pieces());
        }
        has_query = true;
    }
    Ok(Template::of_pieces(URL_KEY, pieces))
}

impl RestApiCall {
    fn body(&self, message: &Message) -> Result<Body> {
        let text = match &self.body {
            _ if !self.has_body => return Ok(Body::default()),
            None => payload(&message.data, self.is_plain_text).into_owned(),
            Some(template) if self.is_plain_text => template.render_text(message)?,
            Some(template) => json_body(template, message)?,
        };
        Ok(Body { bytes: text.into_bytes(), media_type: Some(if self.is_plain_text { TEXT } else { JSON }) })
    }

    fn uri_and_headers(&self, message: &Message) -> Result<(http::Uri, Vec<String>)> {
        let render = |template: &Template, encoded| {
            template.render_with(message, |_, value, text| push_encoded(value, encoded, text))
        };
        let uri = self.config.endpoint.uri(&render(&self.target, URL_VALUE)?);
        let headers = self.headers.iter().map(|header| render(header, HEADER_VALUE));
        Ok((uri.map_err(|problem| self.target.unusable(problem))?, headers.collect::<Result<_>>()?))
    }
}

#[async_trait]
impl Node for RestApiCall {
    async fn process(&self, mut message: Message, cx: &Context<'_>) -> Result<Output> {
        let ((uri, headers), body) = (self.uri_and_headers(&message)?, self.body(&message)?);
        if cx.services.is_dry_run() {
            return Ok(Output::success(message));
        }
        let opener = || {
            let (config, settings) = (self.config.clone(), Arc::clone(&self.settings));
            move || HttpClient::open(config, &settings)
        };
        let client = self.client.get(opener).await?;
        let request = client.request(self.config.method.clone(), uri, headers, body)?;
        let _slot = client.slot().await?;
        let response = client.exchange(request, model::Code::DeliveryFailed).await?;
        let spellings =
            if self.config.keeps_header_case { response.spellings().await? } else { BTreeMap::new() };
        describe(&response, &spellings, &mut message.metadata);
        if let Err(error) = client.check_delivered(&response) {
            if !response.status.is_success() {
                message.metadata.set("error_body", client.redacted(&response));
            }
            return Ok(Output::Failure(message, error));
        }
        let data =
            if response.body.is_empty() { "{}".into() } else { String::from_utf8_lossy(&response.body) };
        Ok(Output::success(message.with_data(data)))
    }
}

/// Adds the headers and the status. Several values of one header become a JSON array.
fn describe(response: &Response, spellings: &BTreeMap<String, String>, metadata: &mut Metadata) {
    for name in response.headers.keys() {
        let values = response.headers.get_all(name).iter();
        let values = Vec::from_iter(values.map(|value| String::from_utf8_lossy(value.as_bytes())));
        let key = spellings.get(name.as_str()).map_or(name.as_str(), String::as_str);
        match values.as_slice() {
            [value] => metadata.set(key, value.as_ref()),
            _ => metadata.set(key, Value::from(values).to_string()),
        }
    }
    let reason = response.status.canonical_reason().unwrap_or_default();
    metadata.set("status", reason.replace([' ', '-'], "_").to_ascii_uppercase());
    metadata.set("statusCode", response.status.as_str());
    metadata.set("statusReason", reason);
}

/// A value is escaped inside a JSON string, and is one JSON value elsewhere, so it cannot change the structure.
fn json_body(template: &Template, message: &Message) -> Result<String> {
    let is_json = |text: &str| serde_json::from_str::<IgnoredAny>(text).is_ok();
    let (mut scanned, mut is_in_string, mut is_escaped) = (0, false, false);
    let body = template.render_with(message, |_, value, text| {
        for byte in text.bytes().skip(scanned) {
            is_in_string ^= byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
        }
        scanned = text.len();
        if is_escaped {
            return Err("has a backslash before a placeholder");
        }
        let quoted = Value::from(value).to_string();
        text.push_str(match quoted.get(1..quoted.len() - 1) {
            Some(escaped) if is_in_string => escaped,
            _ if is_json(value) => value,
            _ => &quoted,
        });
        Ok(())
    })?;
    if is_json(&body) { Ok(body) } else { Err(template.unusable("is not valid JSON")) }
}
