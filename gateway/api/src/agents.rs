//! What the routes of metric agents share: bodies, write options and writes.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_ENCODING;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use engine::{PointOptions, SchemalessOutcome, Session};
use gateway_http::agent::{self, Failure};
use gateway_http::{Gateway, Params};
use ingest::points::{Decoder, Protocol};
use model::{ErrorKind, Result, Zone};
use parking_lot::Mutex;

/// The rejected points that a message describes.
const MESSAGE_ERRORS_MAX: usize = 10;
/// The rejected points that a JSON array lists.
pub(crate) const LISTED_ERRORS_MAX: usize = 100;

/// Adds the note on the parameter `ttl`.
pub(crate) async fn note_ttl(uri: Uri, response: Response) -> Response {
    let has_ttl = uri.query().is_some_and(|query| query.contains("ttl="))
        && Params::of(&uri).get("ttl").is_some_and(|days| days.parse::<u32>().is_ok_and(|days| days > 0));
    if has_ttl { gateway_http::with_note(response, &query::parser::ttl_note()) } else { response }
}

/// An authenticated request whose body is not read yet.
pub(crate) struct AgentRequest {
    pub gateway: Gateway,
    pub session: Session,
    pub params: Params,
    pub headers: HeaderMap,
    /// The mutex only makes the request `Sync`.
    body: Mutex<Body>,
}

impl AgentRequest {
    pub async fn authenticate(gateway: Gateway, request: Request) -> Result<Self> {
        let (head, body) = request.into_parts();
        let params = Params::of(&head.uri);
        let session = agent::authenticate(&gateway.engine, &head, &params).await?;
        Ok(Self { gateway, session, params, headers: head.headers, body: Mutex::new(body) })
    }

    /// Reads a body that is plain or compressed with gzip, and decompresses it.
    pub async fn read_text(&mut self) -> Result<Bytes, Failure> {
        self.read_body(&["gzip", "x-gzip"], "send the body uncompressed or with gzip").await
    }

    /// Reads a body that the caller decompresses with snappy.
    pub async fn read_snappy(&mut self) -> Result<Bytes, Failure> {
        self.read_body(&["snappy"], "compress the body with snappy's block format").await
    }

    async fn read_body(&mut self, encodings: &[&str], remedy: &str) -> Result<Bytes, Failure> {
        for header in self.headers.get_all(CONTENT_ENCODING) {
            let encoding = String::from_utf8_lossy(header.as_bytes()).to_ascii_lowercase();
            if !["", "identity"].iter().chain(encodings).any(|known| *known == encoding) {
                return Err(Failure::unsupported(format_args!("Content-Encoding={encoding}"), remedy));
            }
        }
        let body = std::mem::take(self.body.get_mut());
        let body = gateway_http::read_body(&self.gateway, &self.headers, body).await?;
        self.session.check_open()?;
        Ok(body)
    }

    /// The options of a partial write, with TDengine's parameters.
    pub fn options(&self, database: &str) -> Result<PointOptions> {
        Ok(PointOptions {
            database: database.to_owned(),
            ttl_days: self.params.parse("ttl", "a number of days", |text| text.parse().ok())?,
            table_name_key: self.params.get("table_name_key").map(str::to_owned),
            partial: true,
            retention_policy: None,
            errors_max: MESSAGE_ERRORS_MAX,
        })
    }

    /// For protocols whose clients have no request that creates a database. If the user may not create it, the write
    /// reports that it is missing.
    pub async fn create_missing_database(&self, name: &str) -> Result<()> {
        let engine = &self.gateway.engine;
        if engine.metadata().catalog().database(name).is_ok() {
            return Ok(());
        }
        let statement = agent::create_database(name.to_owned(), engine.default_replicas())?;
        let created = engine.execute_parsed(&self.session, &engine.context(None, Zone::UTC), statement).await;
        match created.map_err(|error| engine.retry_if_stale(error)) {
            Ok(_) => drop(agent::warn_if_unreplicated(engine, name)),
            Err(error) if error.code().kind() == ErrorKind::Denied => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Writes the valid points of the body, and fails if there are others.
    pub async fn write_text(
        mut self,
        options: PointOptions,
        protocol: Protocol,
    ) -> Result<StatusCode, Failure> {
        let decoder = protocol.decoder(self.read_text().await?);
        Failure::unless_complete(&self.write(options, Arc::new(decoder)).await?)
    }

    pub async fn write(&self, options: PointOptions, decoder: Arc<dyn Decoder>) -> Result<SchemalessOutcome> {
        let protocol = decoder.protocol();
        let outcome = self.gateway.engine.write_points(&self.session, options, decoder).await?;
        let SchemalessOutcome { accepted, rejected, .. } = outcome;
        tracing::debug!(req_id = self.params.get("req_id"), protocol, accepted, rejected, "schemaless write");
        if rejected > 0 {
            metrics::counter!("tidemark_rejected_points_total", "protocol" => protocol).increment(rejected);
        }
        Ok(outcome)
    }
}
