//! The REST API for integrations, with the routes and JSON shapes of TBMQ.

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Uri};
use axum::routing::{get, post};
use gateway_http::{Gateway, Params};
use model::integration::IntegrationId;
use model::{Code, Error};
use serde_json::{Value, json};
use services::EventFilter;

use crate::api::{ListQuery, Page, Reply, User, ok, one_of, read_entity};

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

async fn save(
    State(gateway): State<Gateway>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let connect = Params::of(&uri).flag("check")?;
    let entity = read_entity(&gateway, &headers, body).await?;
    Ok(ok(&gateway.services.integrations.save_integration(&session, entity, connect).await?))
}

async fn check(State(gateway): State<Gateway>, User(session): User, headers: HeaderMap, body: Body) -> Reply {
    let entity = read_entity(&gateway, &headers, body).await?;
    Ok(ok(&json!({ "warnings": gateway.services.integrations.check_integration(&session, entity).await? })))
}

async fn show(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    let id: IntegrationId = id.parse()?;
    let (entities, text) = (gateway.services.integrations.integrations(&session).await?, id.to_string());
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
    gateway.services.integrations.restart_integration(&session, id.parse()?).await?;
    Ok(ok(&json!({})))
}

async fn delete(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    gateway.services.integrations.drop_integration(&session, id.parse()?).await?;
    Ok(ok(&json!({})))
}

async fn list(State(gateway): State<Gateway>, User(session): User, uri: Uri) -> Reply {
    let query = ListQuery::parse(&uri, &SORT_PROPERTIES)?;
    Ok(query.respond(gateway.services.integrations.integrations(&session).await?))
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
    let found = gateway.services.integrations.integration_events(&session, id.parse()?, filter).await?;
    Ok(page.respond(found.events, found.total))
}
