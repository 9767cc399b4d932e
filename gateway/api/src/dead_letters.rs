//! The REST API for the dead letters of integrations, sources and queues.

use axum::extract::{Path, State};
use axum::http::Uri;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Router};
use engine::Session;
use gateway_http::{Gateway, Params};
use model::integration::Direction;
use model::rules::Uuid;
use model::{Code, Error, Result};
use query::ast::Limit;
use serde_json::{Value, json};
use services::Retry;

use crate::api::{Page, Reply, User, ok};
use crate::integrations::id_of;

pub(crate) fn routes() -> Router<Gateway> {
    let routes_of = |direction: Direction| {
        Router::<Gateway>::new()
            .route(&format!("/api/{}/{{id}}/deadLetters", direction.noun()), get(list))
            .route(&format!("/api/{}/{{id}}/deadLetters/retry", direction.noun()), post(retry))
            .route_layer(Extension(direction))
    };
    routes_of(Direction::Sink)
        .merge(routes_of(Direction::Source))
        .route("/api/queues/{id}/deadLetters", get(list_of_queue))
        .route("/api/queues/{id}/deadLetters/retry", post(retry_of_queue))
}

async fn list(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    Path(id): Path<String>,
    uri: Uri,
) -> Reply {
    let (page, id) = (page(&uri)?, id_of(&gateway, direction, &id)?);
    let found = gateway.services.integrations.dead_letter_page(&session, id, limit(page)).await?;
    Ok(page.respond(found.events, found.total))
}

async fn retry(
    State(gateway): State<Gateway>,
    Extension(direction): Extension<Direction>,
    User(session): User,
    Path(id): Path<String>,
    uri: Uri,
) -> Reply {
    Params::only(&uri, &[])?;
    let id = id_of(&gateway, direction, &id)?;
    Ok(respond(gateway.services.integrations.retry_dead_letters(&session, id).await?))
}

async fn list_of_queue(
    State(gateway): State<Gateway>,
    User(session): User,
    Path(id): Path<String>,
    uri: Uri,
) -> Reply {
    let (page, name) = (page(&uri)?, queue_name(&gateway, &session, &id)?);
    let found = gateway.services.rules.dead_letter_page(&session, &name, limit(page)).await?;
    Ok(page.respond(found.events, found.total))
}

async fn retry_of_queue(
    State(gateway): State<Gateway>,
    User(session): User,
    Path(id): Path<String>,
    uri: Uri,
) -> Reply {
    Params::only(&uri, &[])?;
    let name = queue_name(&gateway, &session, &id)?;
    Ok(respond(gateway.services.rules.retry_dead_letters(&session, &name).await?))
}

fn queue_name(gateway: &Gateway, session: &Session, id: &str) -> Result<String> {
    let id = Value::from(id.parse::<Uuid>()?.to_string());
    let queues = gateway.services.rules.queue_entities(session)?;
    let queue = queues.iter().find(|queue| queue.pointer("/id/id") == Some(&id));
    let name = queue.and_then(|queue| queue.get("name")?.as_str()).map(str::to_owned);
    name.ok_or_else(|| Error::with(Code::RuleNotExist, format!("id={id}")).hint("GET /api/queues lists them"))
}

fn page(uri: &Uri) -> Result<Page> {
    Page::parse(&Params::only(uri, &["page", "pageSize"])?)
}

fn limit(page: Page) -> Limit {
    Limit { count: Some(page.size.into()), offset: page.offset() }
}

fn respond(retry: Retry) -> Response {
    let Retry { retried, failed, incomplete, .. } = retry;
    ok(
        &json!({ "retried": retried, "failed": failed, "incomplete": incomplete, "message": retry.to_string() }),
    )
}
