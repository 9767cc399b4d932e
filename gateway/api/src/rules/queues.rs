//! The routes of queues.

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Uri};
use axum::routing::get;
use gateway_http::{Gateway, Params};
use model::rules::Uuid;
use model::{Code, Error};
use serde_json::{Value, json};

use crate::api::{ListQuery, Reply, User, ok, read_entity};

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/api/queues", get(list).post(save))
        .route("/api/queues/{id}", get(show).delete(delete))
}

async fn list(State(gateway): State<Gateway>, User(session): User, uri: Uri) -> Reply {
    let query = ListQuery::parse(&uri, &["createdTime", "name", "topic"])?;
    Ok(query.respond(gateway.services.rules.queue_entities(&session)?))
}

async fn show(State(gateway): State<Gateway>, User(session): User, Path(id): Path<String>) -> Reply {
    let id = Value::from(id.parse::<Uuid>()?.to_string());
    let queues = gateway.services.rules.queue_entities(&session)?;
    let missing = || Error::with(Code::RuleNotExist, format!("id={id}")).hint("GET /api/queues lists them");
    Ok(ok(queues.iter().find(|queue| queue.pointer("/id/id") == Some(&id)).ok_or_else(missing)?))
}

async fn save(
    State(gateway): State<Gateway>,
    User(session): User,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    // ThingsBoard's clients send `serviceType`, which has no effect here.
    Params::only(&uri, &["serviceType"])?;
    let entity = read_entity(&gateway, &headers, body).await?;
    Ok(ok(&gateway.services.rules.save_queue(&session, entity).await?))
}

async fn delete(
    State(gateway): State<Gateway>,
    User(session): User,
    Path(id): Path<String>,
    uri: Uri,
) -> Reply {
    Params::only(&uri, &[])?;
    let note = gateway.services.rules.delete_queue(&session, id.parse()?).await?;
    Ok(ok(&json!({ "warnings": Vec::from_iter(note) })))
}
