//! OpenTSDB's JSON and telnet formats over HTTP, at TDengine's paths.

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::routing::{MethodRouter, post};
use gateway_http::Gateway;
use query::schemaless::Protocol;
use serde_json::json;

use crate::ingest::{AgentRequest, Failure};

pub(crate) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/opentsdb/v1/put/json/{db}", put(Protocol::Json))
        .route("/opentsdb/v1/put/telnet/{db}", put(Protocol::Telnet))
}

fn put(protocol: Protocol) -> MethodRouter<Gateway> {
    post(move |State(gateway): State<Gateway>, Path(database): Path<String>, request: Request| async move {
        let written = async {
            AgentRequest::authenticate(gateway, request).await?.write_text(database, protocol).await
        };
        written.await.map_err(|Failure { status, message, .. }| {
            gateway_http::json(status, json!({ "code": status.as_u16(), "message": message }).to_string())
        })
    })
}
