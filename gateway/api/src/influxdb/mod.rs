//! InfluxDB's write API, in versions 1 to 3 and at TDengine's path.

mod failure;
mod influxql;
mod query;
mod write_lp;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::middleware::map_response;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get, post};
use engine::PointOptions;
use gateway_http::{Gateway, Params};
use ingest::points::{LinePrecision, Protocol};
use model::{Code, Error, Result, TimeUnit};
use serde_json::json;

use self::failure::InfluxFailure;
use crate::agents::AgentRequest;

/// The version that clients are told. InfluxDB 1.8 has the write APIs 1 and 2.
const VERSION: &str = "1.8.10";

pub(crate) fn routes() -> Router<Gateway> {
    let mut router = Router::new()
        .route("/write", write_v1(Protocol::Influx))
        .route("/influxdb/v1/write", write_v1(Protocol::Line))
        .route("/api/v2/write", post(write_v2))
        .route("/api/v3/write_lp", post(write_lp::answer));
    for prefix in ["", "/influxdb/v1"] {
        router = router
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

fn write_v1(protocol: fn(LinePrecision) -> Protocol) -> MethodRouter<Gateway> {
    post(move |State(gateway): State<Gateway>, request: Request| async move {
        let request = AgentRequest::authenticate(gateway, request).await?;
        let database = request.params.get("db").ok_or_else(|| InfluxFailure::missing("db"))?;
        let retention_policy = request.params.get("rp").map(str::to_owned);
        let options = PointOptions { retention_policy, ..request.options(database)? };
        let protocol = protocol(precision(&request.params)?);
        Ok::<_, InfluxFailure>(request.write_text(options, protocol).await?)
    })
}

async fn write_v2(State(gateway): State<Gateway>, request: Request) -> Result<StatusCode, InfluxFailure> {
    let request = AgentRequest::authenticate(gateway, request).await?;
    let bucket = request.params.get("bucket").ok_or_else(|| InfluxFailure::missing("bucket"))?;
    let options = bucket_options(&request, bucket)?;
    let protocol = Protocol::Influx(precision(&request.params)?);
    Ok(request.write_text(options, protocol).await?)
}

/// `bucket` is `DATABASE` or `DATABASE/POLICY`.
fn bucket_options(request: &AgentRequest, bucket: &str) -> Result<PointOptions> {
    let Some((database, policy)) = bucket.split_once('/') else { return request.options(bucket) };
    Ok(PointOptions { retention_policy: Some(policy.to_owned()), ..request.options(database)? })
}

fn precision(params: &Params) -> Result<LinePrecision> {
    Ok(LinePrecision::Given(match params.get("precision") {
        None => return Ok(LinePrecision::Missing),
        Some("n" | "ns") => TimeUnit::Nanosecond,
        Some("u" | "us" | "\u{b5}" | "\u{b5}s" | "\u{3bc}" | "\u{3bc}s") => TimeUnit::Microsecond,
        Some("ms") => TimeUnit::Millisecond,
        Some("s") => TimeUnit::Second,
        Some("m") => TimeUnit::Minute,
        Some("h") => TimeUnit::Hour,
        Some(other) => return Err(Error::with(Code::LinePrecision, format!("precision={other}"))),
    }))
}
