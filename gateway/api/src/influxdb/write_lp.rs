//! InfluxDB 3's `/api/v3/write_lp`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use engine::{PointOptions, SchemalessOutcome};
use gateway_http::agent::InfluxFailure;
use gateway_http::{Gateway, Params};
use ingest::points::{LinePrecision, Protocol};
use model::truncate::TEXT_BYTES_MAX;
use model::{Error, Result, TimeUnit};
use serde_json::{Value, json};

use super::bucket_options;
use crate::agents::{AgentRequest, LISTED_ERRORS_MAX};

// Clients read `data` only if `error` is one of these, and only if there is no `message`.
const SOME_REJECTED: &str = "partial write of line protocol occurred";
const ALL_REJECTED: &str = "parsing failed for write_lp endpoint";

pub(super) async fn answer(
    State(gateway): State<Gateway>,
    request: Request,
) -> Result<Response, InfluxFailure> {
    let mut request = AgentRequest::authenticate(gateway, request).await?;
    let params = &request.params;
    let database = params.get("db").ok_or_else(|| InfluxFailure::missing("db"))?;
    let partial = params.get("accept_partial").is_none() || params.flag("accept_partial")?;
    let options =
        PointOptions { partial, errors_max: LISTED_ERRORS_MAX, ..bucket_options(&request, database)? };
    let protocol = Protocol::Influx(precision(params)?);
    // The database's WAL_LEVEL decides when a write is acknowledged.
    params.flag("no_sync")?;
    let body = request.read_text().await?;
    request.create_missing_database(&options.database).await?;
    let refusal = match request.write(options, Arc::new(protocol.decoder(body.clone()))).await {
        Ok(SchemalessOutcome { rejected: 0, .. }) => return Ok(StatusCode::NO_CONTENT.into_response()),
        Ok(SchemalessOutcome { accepted, rejected, errors, .. }) => {
            let data: Vec<_> = errors.iter().map(|point| line_error(&point.error, &point.text)).collect();
            json!({ "error": SOME_REJECTED, "data": data, "written": accepted, "dropped": rejected })
        }
        Err(error) => {
            let Some(place) = error.place().filter(|_| !error.may_retry()) else { return Err(error.into()) };
            let line = tokio::task::spawn_blocking(move || line(&body, place.line));
            json!({ "error": ALL_REJECTED, "data": line_error(&error, &line.await.map_err(Error::internal)?) })
        }
    };
    Ok(gateway_http::json(StatusCode::BAD_REQUEST, refusal.to_string()))
}

fn precision(params: &Params) -> Result<LinePrecision> {
    Ok(LinePrecision::Given(match params.get("precision") {
        None | Some("auto") => return Ok(LinePrecision::Auto),
        Some("nanosecond") => TimeUnit::Nanosecond,
        Some("microsecond") => TimeUnit::Microsecond,
        Some("millisecond") => TimeUnit::Millisecond,
        Some("second") => TimeUnit::Second,
        Some(_) => {
            let hint = "write auto, second, millisecond, microsecond or nanosecond";
            return super::precision(params).map_err(|error| error.hint(hint));
        }
    }))
}

fn line_error(error: &Error, line: &str) -> Value {
    let number = error.place().map_or(0, |place| place.line);
    json!({ "error_message": error.to_string(), "line_number": number, "original_line": line })
}

/// The start of a line, counted from 1. Lines end with LF, CRLF or CR.
fn line(mut body: &[u8], number: u32) -> String {
    let length = |text: &[u8]| text.iter().take_while(|byte| !matches!(byte, b'\n' | b'\r')).count();
    for _ in 1..number {
        let end = &body[length(body)..];
        body = end.strip_prefix(b"\r\n").or(end.get(1..)).unwrap_or_default();
    }
    String::from_utf8_lossy(&body[..length(body).min(TEXT_BYTES_MAX)]).into_owned()
}
