//! The logged-in user of a request.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use engine::{Engine, Outcome, Session, StatementContext};
use gateway_http::{Gateway, Params, Peer, status_of};
use maud::Html;
use model::invariant::Invariant as _;
use model::{Code, Error, Result, Zone};
use query::ast::Statement;
use services::Services;

use super::{Failure, Navigation, cookies, fragment};
use crate::rows::{Misread, Rows};
use crate::ui::{self, Frame, Section};

/// The scripts send this header with every request. A foreign page cannot.
pub(crate) const CSRF_HEADER: &str = "x-csrf-token";

/// Extracting it checks the session and, unless the request is a GET, the CSRF token.
pub(crate) struct Operator {
    pub engine: Arc<Engine>,
    pub services: Arc<Services>,
    pub session: Session,
    /// The parameters of the URL.
    pub params: Params,
    /// The zone in which times are shown and read.
    pub zone: Zone,
    csrf_token: String,
    theme: Option<String>,
    misread: Misread,
}

impl FromRequestParts<Gateway> for Operator {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, gateway: &Gateway) -> Result<Self, Response> {
        let token = cookies::session_token(&parts.headers).unwrap_or_default();
        let peer = parts.extensions.get().map(|Peer(address)| *address);
        let session = gateway.engine.authenticate(engine::Credentials::Token(&token), peer);
        let session = if token.is_empty() { None } else { session.await.ok() };
        let session = session.ok_or_else(|| ask_to_log_in(parts))?;
        let csrf_token = cookies::digest("csrf", &token);
        if !matches!(parts.method, Method::GET | Method::HEAD) {
            let sent = parts.headers.get(CSRF_HEADER).and_then(|sent| sent.to_str().ok()).unwrap_or_default();
            // Comparing hashes reveals nothing about the token through timing.
            if cookies::digest("", sent) != cookies::digest("", &csrf_token) {
                let error = Error::with(Code::ForeignOrigin, "the CSRF token is missing or outdated")
                    .hint("nothing was changed: reload the page and try again");
                return Err(Failure::from(error).into_response());
            }
        }
        let zone = cookies::read(&parts.headers, "tidemark_zone").and_then(|name| Zone::parse(&name));
        let misread =
            parts.extensions.get::<Misread>().cloned().invariant("each request is checked for misreads");
        Ok(Self {
            engine: Arc::clone(&gateway.engine),
            services: Arc::clone(&gateway.services),
            session,
            params: Params::of(&parts.uri),
            zone: zone.unwrap_or(gateway.engine.time_zone()),
            csrf_token,
            theme: cookies::read(&parts.headers, "tidemark_theme"),
            misread: misread.map_err(|error| Failure::from(error).into_response())?,
        })
    }
}

fn ask_to_log_in(parts: &Parts) -> Response {
    if parts.method == Method::GET && !parts.headers.contains_key(CSRF_HEADER) {
        let next = parts.uri.path_and_query().map_or("", |path| path.as_str());
        return Redirect::to(&ui::href("/console/login", &[("next", next)])).into_response();
    }
    let error = Error::with(Code::AuthFailure, "the session has ended").hint("log in again");
    (StatusCode::UNAUTHORIZED, fragment(ui::error(&error))).into_response()
}

impl Operator {
    /// A whole page. An error takes the place of its content.
    pub fn page(&self, section: Section, title: &str, content: Result<Html>) -> Response {
        let content = self.misread.take().and(content);
        let status = content.as_ref().map_or_else(status_of, |_| StatusCode::OK);
        let content = content.unwrap_or_else(|error| ui::failed_page(title, &error));
        let entries = Navigation::of(self).entries();
        let frame = Frame {
            entries: &entries,
            section,
            title,
            user: &self.session.user,
            csrf_token: &self.csrf_token,
            theme: self.theme.as_deref(),
        };
        (status, fragment(frame.around(&content))).into_response()
    }

    /// The context of a statement that starts now, without a current database.
    pub fn context(&self) -> StatementContext {
        self.engine.context(None, self.zone)
    }

    /// Runs a statement. Names and values from a request belong in its syntax tree, or are quoted in SQL text.
    pub async fn execute(&self, statement: Statement) -> Result<Outcome> {
        self.engine.execute_parsed(&self.session, &self.context().with_all_policies(), statement).await
    }

    /// Runs a statement and collects its rows.
    pub async fn rows(&self, statement: Statement) -> Result<Rows> {
        self.collect(self.execute(statement).await?, self.zone).await
    }

    /// The rows of `outcome`, with timestamps as text in `zone`.
    pub async fn collect(&self, outcome: Outcome, zone: Zone) -> Result<Rows> {
        Rows::collect(outcome, zone, &self.misread).await
    }

    /// The rows of a fixed statement, such as `SHOW TOPICS`.
    pub async fn show(&self, sql: &'static str) -> Result<Rows> {
        self.rows(query::parser::parse(sql)?).await
    }

    /// Identifies the session among those of this node. It must stay secret.
    pub fn session_key(&self) -> &str {
        &self.csrf_token
    }

    pub fn now_ms(&self) -> i64 {
        self.context().now_ns / 1_000_000
    }
}
