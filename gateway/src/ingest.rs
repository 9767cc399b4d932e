//! What the routes of metric agents share: credentials, write options, and statuses that say whether to resend.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use engine::{PointOptions, SchemalessOutcome, Session};
use gateway_http::{Authorization, Gateway, Params, Peer};
use model::{Code, Error, Result};
use query::schemaless::{Decoder, Protocol};

/// An authenticated request whose body is not read yet.
pub(crate) struct AgentRequest {
    pub gateway: Gateway,
    pub session: Session,
    pub params: Params,
    pub headers: HeaderMap,
    body: Body,
}

impl AgentRequest {
    /// Takes credentials from InfluxDB's parameters `u` and `p`, or else from the `Authorization` header.
    pub async fn authenticate(gateway: Gateway, request: Request) -> Result<Self> {
        let (head, body) = request.into_parts();
        let params = Params::of(&head.uri);
        let authorization = match params.get("u").zip(params.get("p")) {
            Some((user, password)) => {
                Authorization::Password { user: user.into(), password: password.into() }
            }
            None => Authorization::of(&head.headers)?,
        };
        let peer = head.extensions.get().map(|Peer(address)| *address);
        // Agents drop a batch after a 401, and the user may be newer than this node's metadata.
        let session = gateway.engine.authenticate(authorization.credentials(), peer).await;
        let session = session.map_err(|error| gateway.engine.retry_if_stale(error))?;
        Ok(Self { gateway, session, params, headers: head.headers, body })
    }

    pub async fn read_body(&mut self) -> Result<Bytes> {
        let body =
            gateway_http::read_body(&self.gateway, &self.headers, std::mem::take(&mut self.body)).await?;
        self.session.check_open()?;
        Ok(body)
    }

    pub async fn write_text(mut self, database: String, protocol: Protocol) -> Result<StatusCode, Failure> {
        let decoder = protocol.decoder(self.read_body().await?);
        self.write(database, Arc::new(decoder)).await
    }

    /// Writes the valid points, and fails if there are others.
    pub async fn write(self, database: String, decoder: Arc<dyn Decoder>) -> Result<StatusCode, Failure> {
        let options = PointOptions {
            database,
            ttl_days: self.params.parse("ttl", "a number of days", |text| text.parse().ok())?,
            table_name_key: self.params.get("table_name_key").map(str::to_owned),
            partial: true,
        };
        let protocol = decoder.protocol();
        let outcome = self.gateway.engine.write_points(&self.session, options, decoder).await?;
        let SchemalessOutcome { accepted, rejected, errors, .. } = outcome;
        tracing::debug!(req_id = self.params.get("req_id"), protocol, accepted, rejected, "schemaless write");
        let Some(first) = errors.first() else { return Ok(StatusCode::NO_CONTENT) };
        metrics::counter!("tidemark_rejected_points_total", "protocol" => protocol).increment(rejected);
        let reasons: Vec<_> = errors.iter().map(Error::to_string).collect();
        Err(Failure {
            status: StatusCode::BAD_REQUEST,
            message: format!("partial write: {}; written={accepted} dropped={rejected}", reasons.join("\n")),
            line: first.place().map(|place| place.line),
        })
    }
}

/// An error response, before a protocol gives it its form.
#[derive(Debug)]
pub(crate) struct Failure {
    pub status: StatusCode,
    pub message: String,
    /// The first rejected line.
    pub line: Option<u32>,
}

impl Failure {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), line: None }
    }
}

impl From<Error> for Failure {
    /// InfluxDB clients match on the text. They create the database after "database not found", and drop the batch after
    /// "partial write" whatever the status is.
    fn from(error: Error) -> Self {
        let status =
            if error.may_retry() { StatusCode::SERVICE_UNAVAILABLE } else { gateway_http::status_of(&error) };
        match error.code() {
            Code::DatabaseNotExist => Self::new(status, format!("database not found: {error}")),
            _ => Self::new(status, error.to_string().replace("partial write", "incomplete write")),
        }
    }
}
