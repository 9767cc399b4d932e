//! The REST API for integrations, with the routes and JSON shapes of TBMQ.

use std::cmp::Ordering;

use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use engine::{EventFilter, Session};
use model::integration::IntegrationId;
use model::{Code, Error, Result};
use serde_json::{Value, json};

use crate::http::{self, Authorization, Params, Peer, describe, status_of};
use crate::state::Gateway;

/// Parsed JSON takes many times the memory of its text, so this is far below the limit of other bodies.
const ENTITY_BYTES_MAX: usize = 1 << 20;
const PAGE_SIZE_DEFAULT: u32 = 100;
const PAGE_SIZE_MAX: u32 = 1_000;
const SORT_PROPERTIES: [&str; 4] = ["createdTime", "name", "type", "enabled"];
const EVENT_TYPES: [&str; 3] = ["LC_EVENT", "STATS", "ERROR"];

pub(crate) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/api/integration", post(save))
        .route("/api/integration/check", post(check))
        .route("/api/integration/{id}", get(show).post(restart).delete(delete))
        .route("/api/integrations", get(list))
        .route("/api/events/INTEGRATION/{id}/{type}", get(events))
}

type Reply = Result<Response, Failure>;

async fn save(
    State(gateway): State<Gateway>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let connect = Params::of(&uri).flag("check")?;
    let entity = read_entity(&gateway, &headers, body).await?;
    Ok(ok(&gateway.engine.save_integration(&session, entity, connect).await?))
}

async fn check(State(gateway): State<Gateway>, User(session): User, headers: HeaderMap, body: Body) -> Reply {
    let entity = read_entity(&gateway, &headers, body).await?;
    Ok(ok(&json!({ "warnings": gateway.engine.check_integration(&session, entity).await? })))
}

async fn show(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    let id: IntegrationId = id.parse()?;
    let (entities, text) = (gateway.engine.integrations(&session).await?, id.to_string());
    if let Some(entity) =
        entities.iter().find(|entity| entity.get("id").and_then(Value::as_str) == Some(&text))
    {
        return Ok(ok(entity));
    }
    let error = match gateway.engine.metadata().integration_by_id(id) {
        Some(_) => Error::with(Code::NoPrivilege, format!("id={id}")).hint("ask its owner or root"),
        None => Error::with(Code::IntegrationNotExist, format!("id={id}"))
            .hint("GET /api/integrations lists them"),
    };
    Err(error.into())
}

async fn restart(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    gateway.engine.restart_integration(&session, id.parse()?).await?;
    Ok(ok(&json!({})))
}

async fn delete(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    gateway.engine.drop_integration(&session, id.parse()?).await?;
    Ok(ok(&json!({})))
}

async fn list(State(gateway): State<Gateway>, User(session): User, uri: Uri) -> Reply {
    let params = Params::of(&uri);
    let page = Page::parse(&params)?;
    let property =
        params.parse("sortProperty", &SORT_PROPERTIES.join(" or "), |text| one_of(&SORT_PROPERTIES, text))?;
    let order = params.parse("sortOrder", "ASC or DESC", |text| one_of(&["ASC", "DESC"], text))?;
    let search = params.get("textSearch").unwrap_or_default().to_lowercase();
    let mut entities = gateway.engine.integrations(&session).await?;
    entities.retain(|entity| {
        entity.get("name").and_then(Value::as_str).is_some_and(|name| name.to_lowercase().contains(&search))
    });
    if let Some(property) = property {
        entities.sort_by(|a, b| compare(a.get(property), b.get(property)));
    }
    if order == Some("DESC") {
        entities.reverse();
    }
    let (total, skipped) = (entities.len() as u64, usize::try_from(page.offset()).unwrap_or(usize::MAX));
    Ok(page.respond(entities.into_iter().skip(skipped).take(page.size as usize).collect(), total))
}

async fn events(
    State(gateway): State<Gateway>,
    User(session): User,
    Path((id, kind)): Path<(String, String)>,
    uri: Uri,
) -> Reply {
    let params = Params::of(&uri);
    let page = Page::parse(&params)?;
    let time = |name| params.parse(name, "milliseconds since the epoch", |text| text.parse().ok());
    let kind = one_of(&EVENT_TYPES, &kind).ok_or_else(|| {
        Error::with(Code::InvalidParameters, format!("type={kind}"))
            .hint(format!("write {}", EVENT_TYPES.join(" or ")))
    })?;
    let filter = EventFilter {
        kind: Some(kind.to_owned()),
        start_ms: time("startTime")?,
        end_ms: time("endTime")?,
        offset: page.offset(),
        limit: page.size.into(),
    };
    let found = gateway.engine.integration_events(&session, id.parse()?, filter).await?;
    Ok(page.respond(found.events, found.total))
}

fn one_of(words: &[&'static str], text: &str) -> Option<&'static str> {
    words.iter().copied().find(|word| word.eq_ignore_ascii_case(text))
}

/// Orders two values of one of [`SORT_PROPERTIES`].
fn compare(a: Option<&Value>, b: Option<&Value>) -> Ordering {
    fn key(value: &Value) -> (Option<i64>, Option<&str>, Option<bool>) {
        (value.as_i64(), value.as_str(), value.as_bool())
    }
    a.map(key).cmp(&b.map(key))
}

async fn read_entity(gateway: &Gateway, headers: &HeaderMap, body: Body) -> Result<Value> {
    let body = http::read_body(gateway, headers, body).await?;
    if body.len() > ENTITY_BYTES_MAX {
        return Err(Error::with(
            Code::RequestTooLarge,
            format!("bytes={} bytes_max={ENTITY_BYTES_MAX}", body.len()),
        )
        .hint("send one integration in each request"));
    }
    serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body)).map_err(|cause| {
        Error::with(Code::BadRequest, format!("the body is not valid JSON: {cause}"))
            .hint("send a JSON object in UTF-8")
    })
}

fn ok(body: &Value) -> Response {
    ([(CACHE_CONTROL, "no-store")], http::json(StatusCode::OK, body.to_string())).into_response()
}

/// The session that the request's credentials open.
struct User(Session);

impl FromRequestParts<Gateway> for User {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, gateway: &Gateway) -> Result<Self, Failure> {
        let peer = parts.extensions.get().map(|Peer(address)| *address);
        let authorization = Authorization::of(&parts.headers).map_err(Error::from)?;
        Ok(Self(gateway.engine.authenticate(authorization.credentials(), peer).await?))
    }
}

/// The requested part of a list. Pages count from 0.
#[derive(Clone, Copy)]
struct Page {
    number: u32,
    size: u32,
}

impl Page {
    fn parse(params: &Params) -> Result<Self> {
        let size = params.parse("pageSize", &format!("a number from 1 to {PAGE_SIZE_MAX}"), |text| {
            text.parse().ok().filter(|size| (1..=PAGE_SIZE_MAX).contains(size))
        })?;
        let number = params.parse("page", "a page number, counted from 0", |text| text.parse().ok())?;
        Ok(Self { number: number.unwrap_or(0), size: size.unwrap_or(PAGE_SIZE_DEFAULT) })
    }

    fn offset(self) -> u64 {
        u64::from(self.number) * u64::from(self.size)
    }

    fn respond(self, data: Vec<Value>, total: u64) -> Response {
        let pages = total.div_ceil(self.size.into());
        let has_next = u64::from(self.number) + 1 < pages;
        ok(&json!({ "data": data, "totalPages": pages, "totalElements": total, "hasNext": has_next }))
    }
}

struct Failure(Error);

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
        http::json(status, body.to_string())
    }
}
