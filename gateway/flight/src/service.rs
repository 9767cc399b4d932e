//! Dispatches Flight calls by their Flight SQL command.

use std::sync::Arc;
use std::time::Duration;

use arrow::datatypes::Schema;
use arrow_flight::flight_service_server::FlightService;
use arrow_flight::sql::{Command, DoPutPreparedStatementResult, DoPutUpdateResult, ProstMessageExt as _};
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightEndpoint, FlightInfo,
    HandshakeRequest, HandshakeResponse, PollInfo, PutResult, SchemaResult, Ticket,
};
use bytes::Bytes;
use engine::{Engine, Outcome};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use gateway_http::Authorization;
use model::{Error, Origin, Result};
use prost::Message as _;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Response, Status, Streaming};

use super::call::{Call, Settings, authorization, decode_command, status, unsupported};
use super::registry::{Quota, Registry};
use super::statement::{self, Executed, Statements};
use super::upload::Upload;
use super::{catalog, ingest, schema};

const CREATE_PREPARED: &str = "CreatePreparedStatement";
const CLOSE_PREPARED: &str = "ClosePreparedStatement";
const LOGINS: Quota = Quota { count: 4_096, bytes: 0 };
const HANDSHAKE_WAIT: Duration = Duration::from_secs(1);

type Reply<T> = Result<Response<T>, Status>;
type Items<T> = BoxStream<'static, Result<T, Status>>;

pub(super) struct FlightSql {
    engine: Arc<Engine>,
    statements: Statements,
    /// By the token of each handshake.
    logins: Registry<Arc<Settings>>,
}

impl FlightSql {
    pub fn new(engine: Arc<Engine>) -> Self {
        Self { engine, statements: Statements::new(), logins: Registry::new(LOGINS) }
    }

    fn open<T>(&self, request: Request<T>) -> Result<(Call, T), Status> {
        Ok((Call::new(&self.engine, &self.logins, &request).map_err(status)?, request.into_inner()))
    }

    /// Returns the bearer token for later calls.
    async fn log_in(&self, request: Request<Streaming<HandshakeRequest>>) -> Result<String> {
        let (authorization, peer) = (authorization(&request), request.remote_addr());
        // Clients fail if they are answered before they have written. Dropping the stream discards the rest.
        let _ = tokio::time::timeout(HANDSHAKE_WAIT, request.into_inner().message()).await;
        let (token, is_new) = match authorization? {
            Authorization::Password { user, password } => {
                (self.engine.log_in(&user, &password, Origin::Client, peer).await?, true)
            }
            Authorization::Token(token) => (token, false),
        };
        let session = self.engine.authenticate(engine::Credentials::Token(&token), peer).await?;
        if is_new {
            self.logins.insert(&session.user, token.as_bytes(), Arc::default(), 0);
        }
        Ok(token)
    }

    async fn flight_info(&self, call: &Call, command: &Bytes) -> Result<FlightInfo> {
        let outcome = match decode_command(command)? {
            Command::CommandStatementQuery(query) => {
                call.engine.execute(&call.session, &call.cx, &query.query).await?
            }
            Command::CommandPreparedStatementQuery(query) => {
                self.statements.execute(call, &query.prepared_statement_handle).await?
            }
            other => return info(&*catalog::schema(call, other).await?, command.clone()),
        };
        let Executed { schema, ticket, affected, note } = self.statements.publish(call, outcome)?;
        let info = info(&schema, ticket.as_any().encode_to_vec().into())?;
        Ok(info.with_total_records(affected.map_or(-1, u64::cast_signed)).with_app_metadata(note))
    }

    async fn schema(&self, call: &Call, command: &[u8]) -> Result<Bytes> {
        match decode_command(command)? {
            Command::CommandStatementQuery(query) => {
                let statement = call.engine.prepare_statement(&call.session, &call.cx, &query.query).await?;
                statement::result_schema(call, &statement).await
            }
            Command::CommandPreparedStatementQuery(query) => {
                self.statements.schema(call, &query.prepared_statement_handle).await
            }
            other => schema::encode(&*catalog::schema(call, other).await?),
        }
    }

    /// Returns the encoded result, and the warnings of a write.
    async fn put(&self, call: &Call, upload: &mut Upload<'_>) -> Result<(Vec<u8>, Option<String>)> {
        // ADBC sends the command with the first batch, so an empty frame arrives as no message at all.
        let Some(command) = upload.command().await? else {
            return Ok((DoPutUpdateResult { record_count: 0 }.encode_to_vec(), None));
        };
        let outcome = match command {
            Command::CommandStatementUpdate(update) => {
                call.engine.execute(&call.session, &call.cx, &update.query).await?
            }
            Command::CommandPreparedStatementUpdate(update) => {
                self.statements.update(call, &update.prepared_statement_handle, upload).await?
            }
            Command::CommandStatementIngest(command) => ingest::ingest(call, command, upload).await?,
            Command::CommandPreparedStatementQuery(query) => {
                let handle = query.prepared_statement_handle;
                self.statements.bind(call, &handle, upload).await?;
                let result = DoPutPreparedStatementResult { prepared_statement_handle: Some(handle) };
                return Ok((result.encode_to_vec(), None));
            }
            other => return Err(unsupported(&other)),
        };
        let note = if let Outcome::Warned { note, .. } = &outcome { Some(note.clone()) } else { None };
        let record_count = statement::affected(call, outcome)?.cast_signed();
        Ok((DoPutUpdateResult { record_count }.encode_to_vec(), note))
    }

    async fn action(&self, call: &Call, action: Action) -> Result<Option<Vec<u8>>> {
        if ![CREATE_PREPARED, CLOSE_PREPARED].contains(&action.r#type.as_str()) {
            return Err(Error::not_supported(action.r#type).hint("ListActions returns the supported actions"));
        }
        match decode_command(&action.body)? {
            Command::ActionCreatePreparedStatementRequest(request) => {
                Ok(Some(self.statements.prepare(call, &request.query).await?.as_any().encode_to_vec()))
            }
            Command::ActionClosePreparedStatementRequest(request) => {
                self.statements.close(call, &request.prepared_statement_handle);
                Ok(None)
            }
            other => Err(unsupported(&other)),
        }
    }
}

fn info(schema: &Schema, ticket: Bytes) -> Result<FlightInfo> {
    let endpoint = FlightEndpoint::new().with_ticket(Ticket { ticket });
    FlightInfo::new()
        .with_endpoint(endpoint)
        .with_ordered(true)
        .try_with_schema(schema)
        .map_err(Error::internal)
}

fn items<T: Send + 'static>(items: impl IntoIterator<Item = T>) -> Response<Items<T>> {
    Response::new(stream::iter(Vec::from_iter(items)).map(Ok).boxed())
}

fn not_flight_sql(method: &str) -> Status {
    status(Error::not_supported(method).hint("use a Flight SQL client"))
}

#[tonic::async_trait]
impl FlightService for FlightSql {
    type HandshakeStream = Items<HandshakeResponse>;
    type ListFlightsStream = Items<FlightInfo>;
    type DoGetStream = Items<FlightData>;
    type DoPutStream = Items<PutResult>;
    type DoExchangeStream = Items<FlightData>;
    type DoActionStream = Items<arrow_flight::Result>;
    type ListActionsStream = Items<ActionType>;

    async fn handshake(&self, request: Request<Streaming<HandshakeRequest>>) -> Reply<Self::HandshakeStream> {
        let token = self.log_in(request).await.map_err(status)?;
        let header = format!("Bearer {token}").parse().map_err(|error| status(Error::internal(error)))?;
        let mut response = items([HandshakeResponse { protocol_version: 0, payload: token.into() }]);
        response.metadata_mut().insert("authorization", header);
        Ok(response)
    }

    async fn get_flight_info(&self, request: Request<FlightDescriptor>) -> Reply<FlightInfo> {
        let (call, descriptor) = self.open(request)?;
        let info = self.flight_info(&call, &descriptor.cmd).await.map_err(status)?;
        Ok(Response::new(info.with_descriptor(descriptor)))
    }

    async fn poll_flight_info(&self, request: Request<FlightDescriptor>) -> Reply<PollInfo> {
        Ok(self.get_flight_info(request).await?.map(|info| PollInfo::new().with_info(info)))
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Reply<SchemaResult> {
        let (call, descriptor) = self.open(request)?;
        Ok(Response::new(SchemaResult { schema: self.schema(&call, &descriptor.cmd).await.map_err(status)? }))
    }

    async fn do_get(&self, request: Request<Ticket>) -> Reply<Self::DoGetStream> {
        let (call, Ticket { ticket }) = self.open(request)?;
        let messages = match decode_command(&ticket).map_err(status)? {
            Command::TicketStatementQuery(ticket) => self.statements.claim(&call, &ticket.statement_handle),
            other => catalog::rows(&call, other).await,
        };
        Ok(Response::new(messages.map_err(status)?.map_err(status).boxed()))
    }

    async fn do_put(&self, request: Request<Streaming<FlightData>>) -> Reply<Self::DoPutStream> {
        let (call, stream) = self.open(request)?;
        let mut upload = Upload::new(&call, stream);
        let result = self.put(&call, &mut upload).await;
        if result.is_err() {
            upload.drain().await;
        }
        let (encoded, note) = result.map_err(status)?;
        let mut response = items([PutResult { app_metadata: encoded.into() }]);
        // The result of an update has no field for it.
        if let Some(note) = note
            && let Ok(value) = note.escape_default().to_string().parse::<AsciiMetadataValue>()
        {
            response.metadata_mut().insert("tidemark-note", value);
        }
        Ok(response)
    }

    async fn do_action(&self, request: Request<Action>) -> Reply<Self::DoActionStream> {
        let (call, action) = self.open(request)?;
        Ok(items(self.action(&call, action).await.map_err(status)?.map(arrow_flight::Result::new)))
    }

    async fn list_actions(&self, _: Request<Empty>) -> Reply<Self::ListActionsStream> {
        let actions =
            [(CREATE_PREPARED, "Prepares a statement."), (CLOSE_PREPARED, "Frees a prepared statement.")];
        Ok(items(
            actions.map(|(name, text)| ActionType { r#type: name.to_owned(), description: text.to_owned() }),
        ))
    }

    async fn list_flights(&self, _: Request<Criteria>) -> Reply<Self::ListFlightsStream> {
        Err(not_flight_sql("ListFlights"))
    }

    async fn do_exchange(&self, _: Request<Streaming<FlightData>>) -> Reply<Self::DoExchangeStream> {
        Err(not_flight_sql("DoExchange"))
    }
}
