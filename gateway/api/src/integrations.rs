//! The REST API for integrations, with the routes and JSON shapes of TBMQ, and the same for sources.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Uri};
use axum::routing::{get, post};
use axum::{Extension, Router};
use gateway_http::{Gateway, Params};
use model::integration::{Direction, IntegrationId};
use model::{Code, Error, Result};
use serde_json::{Value, json};
use services::EventFilter;

use crate::api::{ListQuery, Page, Reply, User, ok, one_of, read_entity};

const SORT_PROPERTIES: [&str; 4] = ["createdTime", "name", "type", "enabled"];
const EVENT_TYPES: [&str; 3] = ["LC_EVENT", "STATS", "ERROR"];

pub(crate) fn routes() -> Router<Gateway> {
    routes_of(Direction::Sink).merge(routes_of(Direction::Source))
}

fn routes_of(direction: Direction) -> Router<Gateway> {
    let (noun, keyword) = (direction.noun(), direction.keyword());
    Router::new()
        .route(&format!("/api/{noun}"), post(save))
        .route(&format!("/api/{noun}/check"), post(check))
        .route(&format!("/api/{noun}/{{id}}"), get(show).post(restart).delete(delete))
        .route(&format!("/api/{noun}s"), get(list))
        .route(&format!("/api/events/{keyword}/{{id}}/{{type}}"), get(events))
        .route_layer(Extension(direction))
}

/// The id in a path. The routes of integrations do not find a source, or the reverse.
pub(crate) fn id_of(gateway: &Gateway, direction: Direction, text: &str) -> Result<IntegrationId> {
    let id = text.parse()?;
    match gateway.engine.metadata().integration_by_id(id) {
        Some(found) if found.direction() != direction => Err(missing(direction, id)),
        _ => Ok(id),
    }
}

fn missing(direction: Direction, id: IntegrationId) -> Error {
    direction.missing(format_args!("id={id}")).hint(format!("GET /api/{}s lists them", direction.noun()))
}

async fn save(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let connect = Params::of(&uri).flag("check")?;
    let entity = read_entity(&gateway, &headers, body).await?;
    Ok(ok(&gateway.services.integrations.save_json(&session, direction, entity, connect).await?))
}

async fn check(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let entity = read_entity(&gateway, &headers, body).await?;
    let warnings = gateway.services.integrations.check_json(&session, direction, entity).await?;
    Ok(ok(&json!({ "warnings": warnings })))
}

async fn show(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    Path(id): Path<String>,
) -> Reply {
    let id = id_of(&gateway, direction, &id)?;
    let (entities, text) =
        (gateway.services.integrations.entities(&session, direction).await?, id.to_string());
    if let Some(entity) =
        entities.iter().find(|entity| entity.get("id").and_then(Value::as_str) == Some(&text))
    {
        return Ok(ok(entity));
    }
    let error = match gateway.engine.metadata().integration_by_id(id) {
        Some(_) => Error::with(Code::NoPrivilege, format!("id={id}")).hint("ask its owner or root"),
        None => missing(direction, id),
    };
    Err(error.into())
}

async fn restart(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    Path(id): Path<String>,
) -> Reply {
    let id = id_of(&gateway, direction, &id)?;
    gateway.services.integrations.restart_integration(&session, id).await?;
    Ok(ok(&json!({})))
}

async fn delete(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    Path(id): Path<String>,
) -> Reply {
    let id = id_of(&gateway, direction, &id)?;
    let warning = gateway.services.integrations.drop_integration(&session, id).await?;
    Ok(ok(&warning.map_or_else(|| json!({}), |warning| json!({ "warnings": [warning] }))))
}

async fn list(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    uri: Uri,
) -> Reply {
    let query = ListQuery::parse(&uri, &SORT_PROPERTIES)?;
    Ok(query.respond(gateway.services.integrations.entities(&session, direction).await?))
}

async fn events(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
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
    let id = id_of(&gateway, direction, &id)?;
    let found = gateway.services.integrations.integration_events(&session, id, filter).await?;
    Ok(page.respond(found.events, found.total))
}
