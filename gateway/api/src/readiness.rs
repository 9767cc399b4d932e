//! `/ready`, for load balancers and health checks. It needs no credentials.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use gateway_http::Gateway;
use model::Result;
use serde_json::json;

pub(crate) fn routes() -> Router<Gateway> {
    Router::new().route("/ready", get(ready))
}

async fn ready(State(gateway): State<Gateway>) -> Response {
    answer(gateway.engine.check_ready())
}

/// 200, or 503 with the reason.
pub(crate) fn answer(readiness: Result<()>) -> Response {
    let (status, body) = match readiness {
        Ok(()) => (StatusCode::OK, json!({ "status": "ready" })),
        Err(error) => {
            (StatusCode::SERVICE_UNAVAILABLE, json!({ "status": "unavailable", "reason": error.message() }))
        }
    };
    ([(CACHE_CONTROL, "no-store")], gateway_http::json(status, body.to_string())).into_response()
}
