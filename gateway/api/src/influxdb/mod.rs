//! InfluxDB's write API, in versions 1 to 3 and at TDengine's path. `/query` is in the crate `gateway_influxql`.

mod write_lp;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::middleware::map_response;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get, post};
use engine::PointOptions;
use gateway_http::agent::{INFLUXDB_PREFIXES, INFLUXDB_VERSION, InfluxFailure, add_influxdb_version};
use gateway_http::{Gateway, Params};
use ingest::points::{LinePrecision, Protocol};
use model::{Code, Error, Result, TimeUnit};
use serde_json::json;

use crate::agents::AgentRequest;

pub(crate) fn routes() -> Router<Gateway> {
    let mut router = Router::new()
        .route("/write", write_v1(Protocol::Influx))
        .route("/influxdb/v1/write", write_v1(Protocol::Line))
        .route("/api/v2/write", post(write_v2))
        .route("/api/v3/write_lp", post(write_lp::answer));
    for prefix in INFLUXDB_PREFIXES {
        router = router
            .route(&format!("{prefix}/ping"), get(ping))
            .route(&format!("{prefix}/health"), get(health));
    }
    router.route_layer(map_response(add_influxdb_version))
}

async fn ping(uri: Uri) -> Response {
    if Params::of(&uri).flag("verbose").unwrap_or(true) {
        return gateway_http::json(StatusCode::OK, json!({ "version": INFLUXDB_VERSION }).to_string());
    }
    StatusCode::NO_CONTENT.into_response()
}

async fn health() -> Response {
    let health = json!({ "name": "tidemark", "message": "ready for writes", "status": "pass", "checks": [], "version": INFLUXDB_VERSION });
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
