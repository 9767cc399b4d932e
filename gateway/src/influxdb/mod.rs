//! InfluxDB's write API, in versions 1 and 2 and at TDengine's path.

mod failure;
mod influxql;
mod query;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::middleware::map_response;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use engine::SchemalessProtocol;
use gateway_http::{Gateway, Params};
use model::{Code, Error, TimeUnit};
use serde_json::json;

use self::failure::InfluxFailure;
use crate::ingest::AgentRequest;

/// The version that clients are told. InfluxDB 1.8 has both write APIs.
const VERSION: &str = "1.8.10";

pub(crate) fn routes() -> Router<Gateway> {
    let mut router = Router::new().route("/api/v2/write", post(write_v2));
    for prefix in ["", "/influxdb/v1"] {
        router = router
            .route(&format!("{prefix}/write"), post(write_v1))
            .route(&format!("{prefix}/query"), get(query::answer).post(query::answer))
            .route(&format!("{prefix}/ping"), get(ping))
            .route(&format!("{prefix}/health"), get(health));
    }
    router.route_layer(map_response(add_version))
}

async fn add_version(mut response: Response) -> Response {
    response.headers_mut().insert("x-influxdb-version", HeaderValue::from_static(VERSION));
    response.headers_mut().insert("x-influxdb-build", HeaderValue::from_static("Tidemark"));
    response
}

async fn ping(uri: Uri) -> Response {
    if Params::of(&uri).flag("verbose").unwrap_or(true) {
        return gateway_http::json(StatusCode::OK, json!({ "version": VERSION }).to_string());
    }
    StatusCode::NO_CONTENT.into_response()
}

async fn health() -> Response {
    let health = json!({ "name": "tidemark", "message": "ready for writes", "status": "pass", "checks": [], "version": VERSION });
    gateway_http::json(StatusCode::OK, health.to_string())
}

async fn write_v1(State(gateway): State<Gateway>, request: Request) -> Result<StatusCode, InfluxFailure> {
    let request = AgentRequest::authenticate(gateway, request).await?;
    let database = request.params.get("db").ok_or_else(|| InfluxFailure::missing("db"))?.to_owned();
    write(request, database).await
}

async fn write_v2(State(gateway): State<Gateway>, request: Request) -> Result<StatusCode, InfluxFailure> {
    let request = AgentRequest::authenticate(gateway, request).await?;
    let bucket = request.params.get("bucket").ok_or_else(|| InfluxFailure::missing("bucket"))?;
    let database = bucket.split_once('/').map_or(bucket, |(database, _policy)| database).to_owned();
    write(request, database).await
}

async fn write(request: AgentRequest, database: String) -> Result<StatusCode, InfluxFailure> {
    let unit = match request.params.get("precision").unwrap_or("ns") {
        "n" | "ns" => TimeUnit::Nanosecond,
        "u" | "us" | "\u{b5}" | "\u{b5}s" | "\u{3bc}" | "\u{3bc}s" => TimeUnit::Microsecond,
        "ms" => TimeUnit::Millisecond,
        "s" => TimeUnit::Second,
        "m" => TimeUnit::Minute,
        "h" => TimeUnit::Hour,
        other => return Err(Error::with(Code::LinePrecision, format!("precision={other}")).into()),
    };
    Ok(request.write_text(database, SchemalessProtocol::Line(unit)).await?)
}
