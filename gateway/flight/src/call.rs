//! The session and settings of one call, and its errors.

use std::fmt::Display;
use std::sync::Arc;

use arrow_flight::sql::{Any, Command};
use engine::{Engine, Session, StatementContext};
use gateway_http::{Authorization, parse_zone};
use model::{Code, Error, Result, SqlDialect, Zone};
use parking_lot::Mutex;
use prost::Message as _;
use tonic::{Request, Status};

use super::registry::Registry;

/// What USE and SET have chosen for the token of a handshake. A header takes precedence.
#[derive(Default)]
pub(super) struct Settings {
    database: Mutex<Option<String>>,
    dialect: Mutex<Option<SqlDialect>>,
    zone: Mutex<Option<Zone>>,
}

pub(super) struct Call {
    pub engine: Arc<Engine>,
    pub session: Session,
    pub cx: StatementContext,
    /// Absent if a header names the database, or there was no handshake.
    for_use: Option<Arc<Settings>>,
    /// Absent if a header names the SQL mode, or there was no handshake.
    for_set: Option<Arc<Settings>>,
    /// Absent if a header names the time zone, or there was no handshake.
    for_zone: Option<Arc<Settings>>,
}

impl Call {
    pub fn new<T>(
        engine: &Arc<Engine>,
        logins: &Registry<Arc<Settings>>,
        request: &Request<T>,
    ) -> Result<Self> {
        let session =
            request.extensions().get::<Session>().ok_or_else(|| Error::of(Code::AuthFailure))?.clone();
        let header = |name| {
            let value = request.metadata().get(name).filter(|value| !value.is_empty());
            value.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let zone = header("timezone").map(|text| parse_zone("timezone", &text)).transpose()?;
        let database = header("database");
        let dialect = header("dialect").map(|name| SqlDialect::parse(&name)).transpose()?;
        let settings = match authorization(request)? {
            Authorization::Token(token) => logins.get(&session.user, token.as_bytes()),
            Authorization::Password { .. } => None,
        };
        let for_use = settings.clone().filter(|_| database.is_none());
        let for_zone = settings.clone().filter(|_| zone.is_none());
        let zone = zone.or_else(|| *for_zone.as_ref()?.zone.lock()).unwrap_or(engine.time_zone());
        let for_set = settings.filter(|_| dialect.is_none());
        let database = database.or_else(|| for_use.as_ref()?.database.lock().clone());
        let dialect = dialect.or_else(|| *for_set.as_ref()?.dialect.lock()).unwrap_or(SqlDialect::Standard);
        let cx = StatementContext {
            dialect,
            load: Some(engine::Load::default()),
            ..engine.context(database, zone)
        };
        Ok(Self { engine: Arc::clone(engine), session, cx, for_use, for_set, for_zone })
    }

    pub fn use_database(&self, name: String) -> Result<()> {
        match &self.for_use {
            Some(settings) => *settings.database.lock() = Some(name),
            None if self.cx.database == Some(name) => {}
            None => {
                return Err(Error::with(
                    Code::InvalidOperation,
                    "USE works only after a handshake, and without the database header",
                )
                .hint("set the database header, or write db.table"));
            }
        }
        Ok(())
    }

    pub fn set_dialect(&self, dialect: SqlDialect) -> Result<()> {
        match &self.for_set {
            Some(settings) => *settings.dialect.lock() = Some(dialect),
            None if self.cx.dialect == dialect => {}
            None => {
                let detail = "SET sql_dialect works only after a handshake, and without the dialect header";
                return Err(Error::with(Code::InvalidOperation, detail)
                    .hint(format!("set the dialect header to {dialect}")));
            }
        }
        Ok(())
    }

    pub fn set_zone(&self, zone: Zone) -> Result<()> {
        match &self.for_zone {
            Some(settings) => *settings.zone.lock() = Some(zone),
            None if self.cx.zone == zone => {}
            None => {
                let detail = "SET TIMEZONE works only after a handshake, and without the timezone header";
                return Err(Error::with(Code::InvalidOperation, detail).hint("set the timezone header"));
            }
        }
        Ok(())
    }

    /// The database that a command names as its schema, or else the current one.
    pub fn database(&self, schema: Option<String>) -> Result<String> {
        let database = schema.filter(|name| !name.is_empty()).or_else(|| self.cx.database.clone());
        database.ok_or_else(|| {
            Error::of(Code::DatabaseNotSpecified).hint("set the database header, or name it as the schema")
        })
    }
}

pub(super) fn authorization<T>(request: &Request<T>) -> Result<Authorization> {
    Ok(Authorization::parse(request.metadata().get("authorization").map_or(&[], |value| value.as_bytes()))?)
}

pub(super) fn decode_command(bytes: &[u8]) -> Result<Command> {
    Command::try_from(Any::decode(bytes).map_err(malformed)?).map_err(malformed)
}

pub(super) fn unsupported(command: &Command) -> Error {
    Error::not_supported(command.type_url()).hint("`tidemark manual flight-sql` lists the supported commands")
}

pub(super) fn malformed(detail: impl Display) -> Error {
    Error::with(Code::BadRequest, detail).hint("send Flight SQL commands and valid Arrow IPC")
}

pub(super) fn transport_error(status: Status) -> Error {
    match status.code() {
        tonic::Code::OutOfRange | tonic::Code::ResourceExhausted => {
            Error::with(Code::RequestTooLarge, status.message())
        }
        _ => malformed(status.message()),
    }
}

/// The status has no details, because Flight clients would read them as a `google.rpc.Status`.
pub(super) fn status(error: Error) -> Status {
    let native = proto::status::to_status(&error);
    let code = match error.code() {
        Code::AuthFailure | Code::UserDisabled => tonic::Code::Unauthenticated,
        code if code.may_retry() => tonic::Code::Unavailable,
        _ => native.code(),
    };
    Status::new(code, native.message())
}
