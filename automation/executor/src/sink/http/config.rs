//! The configuration of an HTTP sink, and the part that it shares with the `rest api call` node.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use model::Result;
use model::cold::ColdSort as _;
use model::fields::Fields;

use super::client::JSON;
use super::connector::Proxy;
use super::endpoint::Endpoint;
use crate::envelope::Format;
use crate::sink::credentials::{Credentials, Login};
use crate::sink::tls::TlsOptions;
use crate::sink_context::Context;
use crate::template::{BodyTemplate, Piece, Template, parse_missing};

const SUCCESS_STATUSES: &str = "successStatuses";
pub(super) const URL_KEY: &str = "restEndpointUrl";
pub(super) const BODY_KEY: &str = "requestBodyTemplate";

const PARALLEL_REQUESTS_DEFAULT: u32 = 64;
const PARALLEL_REQUESTS_MAX: u32 = 1024;
const BATCH_SIZE_MAX: u32 = 100_000;
/// A header whose name contains one of these holds a secret.
const SECRET_HEADERS: [&str; 5] = ["authorization", "cookie", "key", "token", "secret"];

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct HttpConfig {
    pub(super) client: ClientConfig,
    /// Replaces the envelope.
    pub(super) body: Option<BodyTemplate>,
    pub(super) batch_size: usize,
    /// Whether the messages of a pack can differ in their URL, or in any header.
    pub(super) has_varying_url: bool,
    pub(super) has_varying_headers: bool,
    /// Besides 2xx.
    pub(super) success_statuses: Vec<StatusCode>,
    pub(super) format: Format,
    pub(super) is_missing_empty: bool,
    /// Set for notifications without a limit on retries. One that is refused for good would hold up those of all alerts.
    pub(crate) gives_up_refused: bool,
}

/// Where and how requests are sent. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct ClientConfig {
    pub(crate) endpoint: Endpoint,
    pub(crate) method: Method,
    pub(crate) headers: Vec<(HeaderName, Template)>,
    pub(super) authorization: Option<HeaderValue>,
    pub(super) tls: TlsOptions,
    /// Removed from a response before it is quoted, because servers echo requests. The longest is first.
    pub(super) secrets: Vec<String>,
    pub(super) connect_timeout: Duration,
    pub(super) read_timeout: Option<Duration>,
    pub(super) parallel_requests: usize,
    pub(super) response_bytes_max: usize,
    pub(super) proxy: Option<Proxy>,
    /// Whether responses have [their spellings](super::Response::spellings).
    pub(crate) keeps_header_case: bool,
}

impl ClientConfig {
    /// `url_key` names the member with the URL.
    pub(crate) fn parse(
        fields: &mut Fields,
        url_key: &str,
        credentials: fn(&mut Fields) -> Result<Credentials>,
    ) -> Result<Self> {
        let url = fields.required_text(url_key)?;
        let endpoint = Endpoint::parse(&url).map_err(|problem| fields.invalid(url_key, problem))?;
        let methods = [
            ("POST", Method::POST),
            ("PUT", Method::PUT),
            ("PATCH", Method::PATCH),
            ("GET", Method::GET),
            ("DELETE", Method::DELETE),
        ];
        let headers = fields.object("headers", headers)?;
        let Credentials { login, tls } = fields.object("credentials", credentials)?;
        if tls.is_set() && !endpoint.is_tls {
            return Err(fields.invalid(url_key, "must start with https:// if credentials has a certificate"));
        }
        let has_header = headers.iter().any(|(name, _)| name == AUTHORIZATION);
        if [login.is_some(), endpoint.login.is_some(), has_header]
            .into_iter()
            .filter(|is_set| *is_set)
            .count()
            > 1
        {
            return Err(fields
                .invalid("credentials", "is given more than once")
                .hint("use only one of credentials, an Authorization header and a user name in the URL"));
        }
        let mut secrets = header_secrets(&headers);
        let login = login.as_ref().or(endpoint.login.as_ref());
        let authorization = login.map(|login| authorization(fields, login, &mut secrets)).transpose()?;
        secrets.retain(|secret| !secret.is_empty());
        secrets.cold_sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        let milliseconds = |count: u32| Duration::from_millis(count.into());
        let parallel = fields.integer("maxParallelRequestsCount", 0..=PARALLEL_REQUESTS_MAX)?;
        let response_kib = fields.integer("maxInMemoryBufferSizeInKb", 1..=25_000)?.unwrap_or(256);
        Ok(Self {
            endpoint,
            method: fields.choice("requestMethod", &methods)?.unwrap_or(Method::POST),
            headers,
            authorization,
            tls,
            secrets,
            connect_timeout: milliseconds(
                fields.integer("connectTimeoutMs", 1..=u32::MAX)?.unwrap_or(10_000),
            ),
            read_timeout: fields
                .integer("readTimeoutMs", 0..=u32::MAX)?
                .filter(|ms| *ms > 0)
                .map(milliseconds),
            parallel_requests: parallel.filter(|count| *count > 0).unwrap_or(PARALLEL_REQUESTS_DEFAULT)
                as usize,
            response_bytes_max: response_kib as usize * 1024,
            proxy: None,
            keeps_header_case: false,
        })
    }

    /// Sends all requests through a tunnel of the HTTP proxy at `address`.
    pub(crate) fn use_proxy(&mut self, fields: &Fields, address: &str, login: Option<&Login>) -> Result<()> {
        let uri =
            format!("http://{address}").parse().map_err(|_| fields.invalid("proxyHost", "is not valid"))?;
        // The endpoint never sees these secrets, so it cannot echo them.
        let authorization = login.map(|login| authorization(fields, login, &mut Vec::new())).transpose();
        let authorization =
            authorization.map_err(|_| fields.invalid("proxyUser", "cannot contain a colon"))?;
        self.proxy = Some(Proxy { uri, authorization });
        Ok(())
    }
}

impl HttpConfig {
    pub(in crate::sink) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        let client = ClientConfig::parse(fields, URL_KEY, Credentials::parse)?;
        let config = Self {
            body: body_template(fields, &client, context)?,
            has_varying_url: varies(&client.endpoint.target, context),
            has_varying_headers: client.headers.iter().any(|(_, template)| varies(template, context)),
            success_statuses: success_statuses(fields)?,
            client,
            batch_size: fields.integer("batchSize", 1..=BATCH_SIZE_MAX)?.unwrap_or(1) as usize,
            format: Format::parse_with_content_type(fields)?,
            is_missing_empty: parse_missing(fields)?,
            gives_up_refused: context.reads_alerts
                && context.delivery.retry.is_some_and(|retry| retry.retries == 0),
        };
        config.check_combinations(fields, context)?;
        Ok(config)
    }

    pub(super) fn has_body(&self) -> bool {
        !matches!(self.client.method, Method::GET | Method::DELETE)
    }

    fn check_combinations(&self, fields: &mut Fields, context: &Context<'_>) -> Result<()> {
        if self.batch_size > 1 && !self.has_body() {
            return Err(fields.invalid(
                "batchSize",
                format_args!("must be 1, because {} has no body", self.client.method),
            ));
        }
        if self.body.is_some() && !self.has_body() {
            return Err(fields.invalid(
                BODY_KEY,
                format_args!("cannot be set, because {} has no body", self.client.method),
            ));
        }
        if self.body.is_some() && self.batch_size > 1 {
            return Err(fields.invalid("batchSize", format_args!("must be 1 with {BODY_KEY}")));
        }
        let headers =
            self.client.headers.iter().map(|(name, template)| (format!("headers.{name}"), template));
        for (key, template) in headers.chain([(URL_KEY.to_owned(), &self.client.endpoint.target)]) {
            if self.batch_size > 1 && template.varies_in_pack(context) {
                return Err(fields
                    .invalid(&key, "cannot use values that differ between messages if batchSize is above 1")
                    .hint("remove the placeholder, or set batchSize to 1"));
            }
            template.check(fields, &key, context)?;
        }
        Ok(())
    }
}

/// A pack of notifications can be about several databases.
fn varies(template: &Template, context: &Context<'_>) -> bool {
    let is_database = |piece: &Piece| matches!(piece, Piece::Variable(name) if name == "db");
    template.varies_in_pack(context) || (context.reads_alerts && template.pieces().iter().any(is_database))
}

/// Reads one status, an array, or a text with commas.
fn success_statuses(fields: &mut Fields) -> Result<Vec<StatusCode>> {
    let Some(value) = fields.value(SUCCESS_STATUSES) else { return Ok(Vec::new()) };
    let text = value.to_string();
    let statuses = text
        .split([',', ' ', '"', '[', ']'])
        .filter(|word| !word.is_empty())
        .map(|word| word.parse::<StatusCode>().ok().filter(|status| (200..600).contains(&status.as_u16())));
    statuses.collect::<Option<_>>().ok_or_else(|| {
        fields.invalid(SUCCESS_STATUSES, "must be statuses from 200 to 599, separated by commas")
    })
}

fn body_template(
    fields: &mut Fields,
    client: &ClientConfig,
    context: &Context<'_>,
) -> Result<Option<BodyTemplate>> {
    let Some(text) = fields.text(BODY_KEY)?.filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    let content_type = match client.headers.iter().find(|(name, _)| name == CONTENT_TYPE) {
        Some((_, value)) if value.has_placeholders() => {
            return Err(fields
                .invalid("headers.Content-Type", format_args!("cannot have placeholders with {BODY_KEY}")));
        }
        Some((_, value)) => value.sample(),
        None => JSON.to_owned(),
    };
    let template = Template::of_field(fields, BODY_KEY, &text, context)?;
    BodyTemplate::new(template, &content_type).map(Some).map_err(|problem| {
        fields.invalid(BODY_KEY, problem).hint(
            "correct the template, or set headers.Content-Type to its type: JSON, a form, XML or text/plain",
        )
    })
}

fn headers(fields: &mut Fields) -> Result<Vec<(HeaderName, Template)>> {
    let texts = fields.remaining_texts()?;
    let header = |(key, text): (String, String)| {
        let name =
            HeaderName::try_from(&key).map_err(|_| fields.invalid(&key, "is not a valid header name"))?;
        let template = Template::parse(&text).map_err(|problem| fields.invalid(&key, problem))?;
        let problem = if [CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE].contains(&name) {
            "cannot be set"
        } else if name == HOST && template.has_placeholders() {
            "cannot have placeholders"
        } else if HeaderValue::try_from(template.sample()).is_err() {
            "cannot contain control characters"
        } else {
            return Ok((name, template));
        };
        Err(fields.invalid(&key, problem))
    };
    texts.into_iter().map(header).collect()
}

/// The values of secret headers, whole and without a scheme such as `Bearer`.
fn header_secrets(headers: &[(HeaderName, Template)]) -> Vec<String> {
    let secret =
        headers.iter().filter(|(name, _)| SECRET_HEADERS.iter().any(|word| name.as_str().contains(word)));
    let values =
        secret.filter(|(_, template)| !template.has_placeholders()).map(|(_, template)| template.sample());
    values.flat_map(|value| [value.split_once(' ').unwrap_or_default().1.to_owned(), value]).collect()
}

/// The value of the Authorization header. Adds its secret parts to `secrets`.
fn authorization(fields: &Fields, login: &Login, secrets: &mut Vec<String>) -> Result<HeaderValue> {
    let (scheme, token) = match login {
        Login::Basic { username, .. } if username.contains(':') => {
            return Err(fields.invalid("credentials.username", "cannot contain a colon"));
        }
        Login::Basic { username, password } => {
            secrets.push(password.clone());
            ("Basic", STANDARD.encode(format!("{username}:{password}")))
        }
        Login::Bearer { token } => ("Bearer", token.clone()),
    };
    let mut value = HeaderValue::try_from(format!("{scheme} {token}"))
        .map_err(|_| fields.invalid("credentials.token", "cannot contain control characters"))?;
    value.set_sensitive(true);
    secrets.push(token);
    Ok(value)
}
