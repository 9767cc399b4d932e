//! OpenTSDB's `/api/put`, and its JSON and telnet formats at TDengine's paths.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get, post};
use engine::SchemalessOutcome;
use gateway_http::Gateway;
use gateway_http::agent::Failure;
use ingest::points::Protocol;
use serde_json::{Value, json};

use crate::agents::{AgentRequest, LISTED_ERRORS_MAX};

/// The version that clients are told.
const VERSION: &str = "2.4.1";
/// OpenTSDB has no databases, so its clients name none.
const DEFAULT_DATABASE: &str = "opentsdb";

pub(crate) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/api/put", post(api_put))
        .route("/api/version", get(version))
        .route("/opentsdb/v1/put/json/{db}", put(Protocol::Json))
        .route("/opentsdb/v1/put/telnet/{db}", put(Protocol::Telnet))
}

/// Clients ask for it to see whether the server is up.
async fn version() -> Response {
    gateway_http::json(StatusCode::OK, json!({ "version": VERSION, "repo": "tidemark" }).to_string())
}

async fn api_put(State(gateway): State<Gateway>, request: Request) -> Response {
    write(gateway, request).await.unwrap_or_else(|Failure { status, message, .. }| {
        let error = json!({ "error": { "code": status.as_u16(), "message": message } });
        gateway_http::json(status, error.to_string())
    })
}

async fn write(gateway: Gateway, request: Request) -> Result<Response, Failure> {
    let mut request = AgentRequest::authenticate(gateway, request).await?;
    // These two count by their presence, whatever their value.
    let [has_summary, has_details] =
        ["summary", "details"].map(|flag| request.params.pairs().any(|(name, _)| name == flag));
    let mut options = request.options(request.params.get("db").unwrap_or(DEFAULT_DATABASE))?;
    if has_details {
        options.errors_max = LISTED_ERRORS_MAX;
    }
    let decoder = Protocol::Json.decoder(request.read_text().await?);
    if options.database == DEFAULT_DATABASE {
        request.create_missing_database(DEFAULT_DATABASE).await?;
    }
    let outcome = request.write(options, Arc::new(decoder)).await?;
    if has_summary || has_details {
        return Ok(summary(&outcome, has_details));
    }
    Ok(Failure::unless_complete(&outcome)?.into_response())
}

fn summary(outcome: &SchemalessOutcome, has_details: bool) -> Response {
    let mut summary = json!({ "success": outcome.accepted, "failed": outcome.rejected });
    if has_details {
        let errors = outcome.errors.iter().map(|point| {
            // A long point is cut, and then is no longer JSON.
            let datapoint = serde_json::from_str(&point.text).unwrap_or_else(|_| Value::from(&*point.text));
            json!({ "datapoint": datapoint, "error": point.error.to_string() })
        });
        summary["errors"] = errors.collect();
    }
    let status = if outcome.rejected == 0 { StatusCode::OK } else { StatusCode::BAD_REQUEST };
    gateway_http::json(status, summary.to_string())
}

fn put(protocol: Protocol) -> MethodRouter<Gateway> {
    post(move |State(gateway): State<Gateway>, Path(database): Path<String>, request: Request| async move {
        let written = async {
            let request = AgentRequest::authenticate(gateway, request).await?;
            let options = request.options(&database)?;
            request.write_text(options, protocol).await
        };
        written.await.map_err(|Failure { status, message, .. }| {
            gateway_http::json(status, json!({ "code": status.as_u16(), "message": message }).to_string())
        })
    })
}
