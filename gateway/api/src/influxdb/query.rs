//! InfluxDB's `/query`, as far as writers need it.

use arrow::array::AsArray as _;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use engine::{Outcome, ResultStream};
use gateway_http::{Gateway, plain_arrays};
use model::{Code, Error, Result, Zone};
use query::ast::Statement;
use serde_json::json;

use super::failure::InfluxFailure;
use super::influxql;
use crate::agents::AgentRequest;

const FORM_BYTES_MAX: usize = 64 << 10;

pub(super) async fn answer(
    State(gateway): State<Gateway>,
    request: Request,
) -> Result<Response, InfluxFailure> {
    let mut request = AgentRequest::authenticate(gateway, request).await?;
    let form = request.read_text().await?;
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
    if let Some(text) = created.and_then(|name| request.warn_if_unreplicated(&name)) {
        result["messages"] = json!([{ "level": "warning", "text": text }]);
    }
    Ok(gateway_http::json(StatusCode::OK, json!({ "results": [result] }).to_string()))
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
