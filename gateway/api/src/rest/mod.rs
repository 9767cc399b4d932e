//! TDengine's REST API: one SQL statement for each request, with a JSON result.

mod failure;
mod json;
mod result;

use axum::extract::{Path, Request, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use engine::{Outcome, Session};
use gateway_http::{Authorization, Departure, Gateway, Params, Peer, parse_zone};
use model::{Code, Error, Origin, Place, SqlDialect, Zone};
use tokio::time::Instant;

use self::failure::Failure;
use self::json::Format;

const USER_BYTES_MAX: usize = 24;

pub(crate) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/rest/sql", post(sql))
        .route("/rest/sql/", post(sql))
        .route("/rest/sql/{db}", post(sql))
        .route("/rest/login/{user}/{password}", get(login).post(login))
        .route("/rest/logout", post(logout))
        .route("/-/ping", get(StatusCode::OK))
}

async fn sql(
    State(gateway): State<Gateway>,
    Extension(peer): Extension<Peer>,
    database: Option<Path<String>>,
    request: Request,
) -> Response {
    let started = Instant::now();
    let response = execute(&gateway, peer, database.map(|Path(name)| name), request, started).await;
    response.unwrap_or_else(|failure| failure.into_response(started))
}

async fn execute(
    gateway: &Gateway,
    peer: Peer,
    database: Option<String>,
    request: Request,
    started: Instant,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let params = Params::of(&head.uri);
    let session = authenticate(gateway, &head.headers, &params, peer).await?;
    let Options { session_zone, dialect, request_id, format } =
        Options::parse(&params, gateway.engine.time_zone(), started).map_err(Failure::parameter)?;
    let body = gateway_http::read_body(gateway, &head.headers, body).await.map_err(Failure::transport)?;
    let cx = gateway.engine.context(database, session_zone).with_dialect(dialect);
    let departure = Departure::of(&head);
    let allow_cancel = || departure.allow_cancel();
    let outcome = gateway.engine.execute_noting_query(&session, &cx, statement(&body)?, &allow_cancel).await;
    if matches!(outcome, Ok(Outcome::Rows(_))) {
        allow_cancel();
    }
    let code = outcome.as_ref().err().map_or(0, |error| error.code().number());
    tracing::debug!(req_id = request_id, user = &*session.user, code, "REST statement");
    Ok(result::respond(gateway, session, outcome?, format, &head.headers).await?)
}

async fn authenticate(
    gateway: &Gateway,
    headers: &HeaderMap,
    params: &Params,
    Peer(peer): Peer,
) -> Result<Session, Failure> {
    let authorization = match params.get("token") {
        // Connectors pass a token in the URL.
        Some(token) if !headers.contains_key(AUTHORIZATION) => Authorization::Token(token.to_owned()),
        _ => Authorization::of(headers)?,
    };
    let is_taosd = headers.get(AUTHORIZATION).is_some_and(|value| value.as_bytes().starts_with(b"Taosd"));
    let session = gateway.engine.authenticate(authorization.credentials(), Some(peer)).await;
    session.map_err(|error| match error.code() {
        Code::AuthFailure if is_taosd => Failure::taosd_token(),
        _ => error.into(),
    })
}

/// The query parameters of a statement.
struct Options {
    session_zone: Zone,
    dialect: SqlDialect,
    request_id: Option<i128>,
    format: Format,
}

impl Options {
    fn parse(params: &Params, server_zone: Zone, started: Instant) -> model::Result<Self> {
        let zone = |name| params.get(name).map(|text| parse_zone(name, text)).transpose();
        let session_zone = zone("conn_tz")?;
        let format = Format {
            // As in TDengine, whatever the server's zone.
            zone: session_zone.or(zone("tz")?).unwrap_or(Zone::UTC),
            rows_as_objects: params.flag("row_with_meta")?,
            timed_from: params.flag("timing")?.then_some(started),
        };
        // Connectors differ in whether the 64 bits are signed.
        let request_id = params.parse("req_id", "a decimal integer", |text| text.parse().ok())?;
        let dialect = params.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default();
        Ok(Self { session_zone: session_zone.unwrap_or(server_zone), dialect, request_id, format })
    }
}

fn statement(body: &[u8]) -> Result<&str, Failure> {
    if body.is_empty() {
        return Err(Failure::empty_body());
    }
    let text = str::from_utf8(body).map_err(|_| {
        let valid = body.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let error =
            Error::with(Code::BadRequest, "the statement is not UTF-8").hint("convert the text to UTF-8");
        Failure::transport(error.at(Place::of(valid, valid.len())))
    })?;
    let text = text.trim_start_matches('\u{feff}');
    if text.trim().is_empty() { Err(Failure::blank_statement()) } else { Ok(text) }
}

async fn login(
    State(gateway): State<Gateway>,
    Extension(Peer(peer)): Extension<Peer>,
    Path((user, password)): Path<(String, String)>,
) -> Response {
    let started = Instant::now();
    if user.is_empty() || user.len() > USER_BYTES_MAX {
        return Failure::user_name().into_response(started);
    }
    match gateway.engine.log_in(&user, &password, Origin::Client, Some(peer)).await {
        Ok(token) => {
            let body = serde_json::json!({ "code": 0, "desc": token }).to_string();
            ([(CACHE_CONTROL, "no-store")], gateway_http::json(StatusCode::OK, body)).into_response()
        }
        Err(error) => Failure::login(error).into_response(started),
    }
}

async fn logout(
    State(gateway): State<Gateway>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    uri: Uri,
) -> Response {
    let started = Instant::now();
    match authenticate(&gateway, &headers, &Params::of(&uri), peer).await {
        Ok(session) => {
            session.log_out();
            gateway_http::json(StatusCode::OK, r#"{"code":0}"#)
        }
        Err(failure) => failure.into_response(started),
    }
}
