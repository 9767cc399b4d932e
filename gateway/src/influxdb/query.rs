//! InfluxDB's `/query`, as far as writers need it.

use arrow::array::AsArray as _;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use engine::{Engine, Outcome, ResultStream};
use gateway_http::{Gateway, plain_arrays};
use model::{Code, Error, Result, Zone, quote_name};
use query::ast::Statement;
use serde_json::json;

use super::failure::InfluxFailure;
use super::influxql;
use crate::ingest::AgentRequest;

const FORM_BYTES_MAX: usize = 64 << 10;

pub(super) async fn answer(
    State(gateway): State<Gateway>,
    request: Request,
) -> Result<Response, InfluxFailure> {
    let mut request = AgentRequest::authenticate(gateway, request).await?;
    let form = request.read_body().await?;
    if form.len() > FORM_BYTES_MAX {
        return Err(
            Error::with(Code::RequestTooLarge, format!("the form exceeds {FORM_BYTES_MAX} bytes")).into()
        );
    }
    let posted = form_urlencoded::parse(&form).find(|(name, _)| name == "q").map(|(_, text)| text);
    let text = posted.as_deref().or(request.params.get("q")).ok_or_else(|| InfluxFailure::missing("q"))?;
    let engine = &request.gateway.engine;
    let (statement, cx) =
        (influxql::parse(text, engine.default_replicas())?, engine.context(None, Zone::UTC));
    let created =
        if let Statement::CreateDatabase { name, .. } = &statement { Some(name.clone()) } else { None };
    let mut result = json!({ "statement_id": 0 });
    if let Outcome::Rows(rows) = engine.execute_parsed(&request.session, &cx, statement).await? {
        let names = database_names(rows).await?;
        result["series"] = json!([{ "name": "databases", "columns": ["name"], "values": names }]);
    }
    if let Some(database) = created.filter(|name| is_unreplicated(engine, name)) {
        let text = format!(
            "the database has REPLICA 1, so the loss of one node loses data: with three nodes online, \
             run ALTER DATABASE {} REPLICA 3 in SQL",
            quote_name(&database)
        );
        // Agents do not show the warnings of a result.
        tracing::warn!(database, "InfluxQL CREATE DATABASE: {text}");
        result["messages"] = json!([{ "level": "warning", "text": text }]);
    }
    Ok(gateway_http::json(StatusCode::OK, json!({ "results": [result] }).to_string()))
}

/// Whether the database has one replica although there are several nodes.
fn is_unreplicated(engine: &Engine, name: &str) -> bool {
    engine.dnodes().len() > 1
        && engine.metadata().catalog().database(name).is_ok_and(|database| database.info.options.replica == 1)
}

async fn database_names(mut rows: ResultStream) -> Result<Vec<[String; 1]>> {
    let mut names = Vec::new();
    while let Some(batch) = rows.query.next().await {
        let arrays = plain_arrays(&rows.query.columns, &batch?)?;
        let column = arrays.first().and_then(|array| array.as_string_opt::<i32>());
        names.extend(column.into_iter().flatten().flatten().map(|name| [name.to_owned()]));
    }
    Ok(names)
}
