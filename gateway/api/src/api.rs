//! What the REST APIs of integrations and of rule chains share: the session, JSON bodies, pages and errors.

use std::cmp::Ordering;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequestParts, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use engine::{Engine, Session};
use gateway_http::{Authorization, Gateway, Params, Peer, describe, status_of};
use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use serde_json::{Value, json};

/// Parsed JSON takes many times the memory of its text, so this is far below the limit of other bodies.
const ENTITY_BYTES_MAX: usize = 1 << 20;
const PAGE_SIZE_DEFAULT: u32 = 100;
const PAGE_SIZE_MAX: u32 = 1_000;

pub(crate) type Reply = Result<Response, Failure>;

/// Searches, sorts and pages a list of entities with names.
pub(crate) struct ListQuery {
    page: Page,
    property: Option<&'static str>,
    is_descending: bool,
    search: String,
}

impl ListQuery {
    pub fn parse(uri: &Uri, sort_properties: &[&'static str]) -> Result<Self> {
        let params = Params::of(uri);
        let page = Page::parse(&params)?;
        let property = params
            .parse("sortProperty", &sort_properties.join(" or "), |text| one_of(sort_properties, text))?;
        let order = params.parse("sortOrder", "ASC or DESC", |text| one_of(&["ASC", "DESC"], text))?;
        let search = params.get("textSearch").unwrap_or_default().to_lowercase();
        Ok(Self { page, property, is_descending: order == Some("DESC"), search })
    }

    pub fn respond(self, mut entities: Vec<Value>) -> Response {
        let Self { page, property, is_descending, search } = self;
        entities.retain(|entity| {
            entity
                .get("name")
                .and_then(Value::as_str)
                .is_some_and(|name| name.to_lowercase().contains(&search))
        });
        if let Some(property) = property {
            entities.cold_sort_by(|a, b| compare(a.get(property), b.get(property)));
        }
        if is_descending {
            entities.reverse();
        }
        let (total, skipped) = (entities.len() as u64, usize::try_from(page.offset()).unwrap_or(usize::MAX));
        page.respond(entities.into_iter().skip(skipped).take(page.size as usize).collect(), total)
    }
}

pub(crate) fn one_of(words: &[&'static str], text: &str) -> Option<&'static str> {
    words.iter().copied().find(|word| word.eq_ignore_ascii_case(text))
}

/// Orders two values of a sort property.
fn compare(a: Option<&Value>, b: Option<&Value>) -> Ordering {
    fn key(value: &Value) -> (Option<i64>, Option<&str>, Option<bool>) {
        (value.as_i64(), value.as_str(), value.as_bool())
    }
    a.map(key).cmp(&b.map(key))
}

pub(crate) async fn read_entity(gateway: &Gateway, headers: &HeaderMap, body: Body) -> Result<Value> {
    let body = gateway_http::read_body(gateway, headers, body).await?;
    if body.len() > ENTITY_BYTES_MAX {
        return Err(Error::with(
            Code::RequestTooLarge,
            format!("bytes={} bytes_max={ENTITY_BYTES_MAX}", body.len()),
        )
        .hint("send one entity in each request"));
    }
    serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body)).map_err(|cause| {
        Error::with(Code::BadRequest, format!("the body is not valid JSON: {cause}"))
            .hint("send a JSON object in UTF-8")
    })
}

pub(crate) fn ok(body: &Value) -> Response {
    ([(CACHE_CONTROL, "no-store")], gateway_http::json(StatusCode::OK, body.to_string())).into_response()
}

/// The session that the request's credentials open.
pub(crate) struct User(pub Session);

impl FromRequestParts<Gateway> for User {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, gateway: &Gateway) -> Result<Self, Failure> {
        gateway.engine.await_metadata().await?;
        let peer = parts.extensions.get().map(|Peer(address)| *address);
        let authorization = Authorization::of(&parts.headers).map_err(Error::from)?;
        Ok(Self(gateway.engine.authenticate(authorization.credentials(), peer).await?))
    }
}

/// The requested part of a list. Pages count from 0.
#[derive(Clone, Copy)]
pub(crate) struct Page {
    number: u32,
    pub size: u32,
}

impl Page {
    pub fn parse(params: &Params) -> Result<Self> {
        let size = params.parse("pageSize", &format!("a number from 1 to {PAGE_SIZE_MAX}"), |text| {
            text.parse().ok().filter(|size| (1..=PAGE_SIZE_MAX).contains(size))
        })?;
        let number = params.parse("page", "a page number, counted from 0", |text| text.parse().ok())?;
        Ok(Self { number: number.unwrap_or(0), size: size.unwrap_or(PAGE_SIZE_DEFAULT) })
    }

    pub fn offset(self) -> u64 {
        u64::from(self.number) * u64::from(self.size)
    }

    pub fn respond(self, data: Vec<Value>, total: u64) -> Response {
        let pages = total.div_ceil(self.size.into());
        let has_next = u64::from(self.number) + 1 < pages;
        ok(&json!({ "data": data, "totalPages": pages, "totalElements": total, "hasNext": has_next }))
    }
}

pub(crate) struct Failure(Error);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let code = self.0.code();
        let status = match code {
            Code::NoExecutor => StatusCode::GATEWAY_TIMEOUT,
            // The sink is unavailable, not this server.
            Code::ConnectionCheck => StatusCode::BAD_REQUEST,
            _ => status_of(&self.0),
        };
        let number = format!("{:#06x}", code.number());
        let body = json!({ "status": status.as_u16(), "message": describe(&self.0), "errorCode": number });
        let mut response = gateway_http::json(status, body.to_string());
        response.extensions_mut().insert(self.0);
        response
    }
}

/// Answers 503 instead of a refusal that may come from out-of-date metadata.
pub(crate) async fn retry_if_stale(State(engine): State<Arc<Engine>>, mut response: Response) -> Response {
    match response.extensions_mut().remove::<Error>() {
        Some(error) if matches!(response.status(), StatusCode::NOT_FOUND | StatusCode::FORBIDDEN) => {
            Failure(engine.retry_if_stale(error)).into_response()
        }
        _ => response,
    }
}
