//! Remote write 1.0 and 2.0. Their messages differ only in how a series holds its labels.

mod decoder;
mod labels;
mod symbols;

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use engine::SchemalessOutcome;
use gateway_http::Gateway;
use gateway_http::agent::Failure;
use model::{Code, Error};

use self::decoder::WriteDecoder;
use self::symbols::Symbols;
use super::{TextFailure, snappy};
use crate::agents::AgentRequest;

const MESSAGE_1: &str = "prometheus.WriteRequest";
const MESSAGE_2: &str = "io.prometheus.write.v2.Request";
/// HTTP clients send these when they are not told a type.
const DEFAULT_TYPES: [&str; 5] = [
    "",
    "application/octet-stream",
    "application/protobuf",
    "application/x-www-form-urlencoded",
    "text/plain",
];
/// With their symbols resolved, the labels of a request may take this many times `http_body_bytes_max`.
const LABEL_EXPANSION_MAX: usize = 8;

/// What a request says that its body is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Declared {
    Version1,
    Version2,
    /// It is read as version 1.
    Nothing,
}

pub(super) async fn answer(
    State(gateway): State<Gateway>,
    Path(database): Path<String>,
    request: Request,
) -> Result<Response, TextFailure> {
    let request = AgentRequest::authenticate(gateway, request).await?;
    let declared = declared(&request.headers).ok_or_else(|| unsupported_type(&request.headers))?;
    let written = write(request, &database, declared).await;
    let samples = written.as_ref().map_or(0, |(outcome, _)| outcome.accepted);
    let status = written.and_then(|(outcome, exemplars)| status(&outcome, exemplars));
    let response = status.map_err(TextFailure).into_response();
    if declared != Declared::Version2 {
        return Ok(response);
    }
    let counts = [
        ("x-prometheus-remote-write-samples-written", samples),
        ("x-prometheus-remote-write-histograms-written", 0),
        ("x-prometheus-remote-write-exemplars-written", 0),
    ];
    Ok((counts, response).into_response())
}

fn declared(headers: &HeaderMap) -> Option<Declared> {
    let mut parts = headers.get(CONTENT_TYPE).map_or(Some(""), |value| value.to_str().ok())?.split(';');
    let media_type = parts.next()?.trim().to_ascii_lowercase();
    let message = parts
        .filter_map(|parameter| parameter.split_once('='))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("proto"))
        .map(|(_, value)| value.trim().trim_matches('"'));
    let version = headers.get("x-prometheus-remote-write-version");
    let is_version_2 = version.is_some_and(|version| version.as_bytes().starts_with(b"2"));
    match (media_type.as_str(), message) {
        ("application/x-protobuf", None | Some(MESSAGE_1)) => Some(Declared::Version1),
        ("application/x-protobuf", Some(MESSAGE_2)) => Some(Declared::Version2),
        (other, None) if DEFAULT_TYPES.contains(&other) && !is_version_2 => Some(Declared::Nothing),
        _ => None,
    }
}

fn unsupported_type(headers: &HeaderMap) -> Failure {
    let given = headers.get(CONTENT_TYPE).map(|value| String::from_utf8_lossy(value.as_bytes()));
    Failure::unsupported(
        format_args!("Content-Type={}", given.unwrap_or_default()),
        &format!("send application/x-protobuf with proto={MESSAGE_1} or proto={MESSAGE_2}"),
    )
}

/// Also returns the number of exemplars that the sender must be told were not written.
async fn write(
    mut request: AgentRequest,
    database: &str,
    declared: Declared,
) -> Result<(SchemalessOutcome, u64), Failure> {
    let options = request.options(database)?;
    let body = request.read_snappy().await?;
    let Gateway { engine, settings, .. } = &request.gateway;
    let body = snappy::decompress(engine, body, settings.body_bytes_max).await.map_err(|error| {
        match (declared, error.code()) {
            (Declared::Nothing, Code::BadRequest) if request.headers.contains_key(CONTENT_TYPE) => {
                unsupported_type(&request.headers)
            }
            _ => Failure::from(error),
        }
    })?;
    let (mut decoder, mut exemplars) = (WriteDecoder { body, symbols: None }, 0);
    if declared == Declared::Version2 {
        let (body, mut memory) = (decoder.body.clone(), engine.reserve_request(0).await?);
        let label_bytes_max = settings.body_bytes_max.saturating_mul(LABEL_EXPANSION_MAX);
        let task = tokio::task::spawn_blocking(move || {
            let symbols = Symbols::read(body, Box::new(move |bytes| memory.grow_to(bytes)))?;
            Ok::<_, Error>((symbols.check_series(label_bytes_max)?, Some(symbols)))
        });
        (exemplars, decoder.symbols) = task.await.map_err(Error::internal)??;
    }
    Ok((request.write(options, Arc::new(decoder)).await?, exemplars))
}

/// Version 2.0 forbids a 2xx status if an exemplar was not written.
fn status(outcome: &SchemalessOutcome, exemplars: u64) -> Result<StatusCode, Failure> {
    let status = Failure::unless_complete(outcome)?;
    if exemplars == 0 {
        return Ok(status);
    }
    let error = Error::not_supported("exemplars").hint("turn off send_exemplars");
    let message = format!("partial write: {error}; written={} dropped={exemplars}", outcome.accepted);
    Err(Failure::new(StatusCode::BAD_REQUEST, message))
}

#[cfg(test)]
mod tests;
