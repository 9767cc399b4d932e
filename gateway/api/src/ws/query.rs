//! Runs statements and fetches their results.

use engine::Session;
use model::Result;
use serde::Deserialize;
use serde_json::json;

use super::connection::Connection;
use super::reply::{FETCH_RAW_BLOCK, Reply, binary_head, length_field, timing};
use super::request::{Request, protocol_error};
use super::results::Results;

pub(super) async fn json_query(
    connection: &Connection,
    session: &Session,
    request: &Request,
) -> Result<Reply> {
    #[derive(Deserialize)]
    struct Args {
        sql: String,
    }
    execute(connection, session, request, &request.args::<Args>()?.sql).await
}

pub(super) async fn execute(
    connection: &Connection,
    session: &Session,
    request: &Request,
    sql: &str,
) -> Result<Reply> {
    // Boxed, because every request's task would otherwise have the size of this future.
    let outcome = connection.gateway.engine.execute(session, &connection.context(), sql).await;
    let code = outcome.as_ref().err().map_or(0, |error| error.code().number());
    tracing::debug!(req_id = request.req_id, user = &*session.user, code, "WebSocket statement");
    connection.register(session, outcome?).await.map(Reply::from)
}

pub(super) async fn validate(connection: &Connection, session: &Session, request: &Request) -> Result<Reply> {
    let sql = request.binary_sql()?;
    let checked = connection.gateway.engine.validate(session, &connection.context(), sql).await;
    Ok(json!({ "result_code": checked.err().map_or(0, |error| error.code().number()) }).into())
}

pub(super) async fn fetch_raw_block(results: &Results, request: &Request) -> Result<Reply> {
    request.versioned_body()?;
    let block = results.next_block(request.resource).await?;
    let mut out = binary_head(request, FETCH_RAW_BLOCK, None);
    out.push(block.is_none().into());
    if let Some(block) = block {
        out.extend(length_field(block.bytes.len()));
        out.extend(block.bytes);
    }
    Ok(Reply::Binary(out))
}

/// Announces the next block, which older connectors then get with [`fetch_block`].
pub(super) async fn fetch(results: &Results, request: &Request) -> Result<Reply> {
    let id = request.resource;
    let Some(block) = results.next_block(id).await? else {
        return Ok(json!({ "id": id, "completed": true, "lengths": null, "rows": 0 }).into());
    };
    let result = results.get(id)?;
    let fields = json!({ "id": id, "completed": false, "lengths": result.lengths, "rows": block.rows });
    *result.announced.lock() = Some(block);
    Ok(fields.into())
}

pub(super) fn fetch_block(results: &Results, request: &Request) -> Result<Reply> {
    let result = results.get(request.resource)?;
    let announced = result.announced.lock();
    let block = announced.as_ref().ok_or_else(|| protocol_error("block is nil"))?;
    let head = [timing(request), request.resource].map(u64::to_le_bytes);
    Ok(Reply::Binary([head.as_flattened(), &block.bytes].concat()))
}

pub(super) fn count_fields(results: &Results, request: &Request) -> Result<Reply> {
    Ok(json!({ "num_fields": results.get(request.resource)?.lengths.len() }).into())
}
