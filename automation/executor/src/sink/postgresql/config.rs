//! The `clientConfiguration` of a PostgreSQL sink.

use std::net::IpAddr;
use std::time::Duration;

use model::fields::Fields;
use model::{Code, Error, Result};

use super::identifier::{quote, quote_table};
use super::mapping::{MappedColumn, TIME_VARIABLE};
use crate::sink::credentials::{Credentials, Login};
use crate::sink::tls::TlsOptions;
use crate::sink_context::Context;
use crate::template::{Piece, Template, parse_missing};

const PORT_DEFAULT: u16 = 5432;
const CONNECT_TIMEOUT_SEC_DEFAULT: u32 = 10;
const OFFSET_TABLE_DEFAULT: &str = "tidemark_offsets";
/// PostgreSQL's limit for a table.
const COLUMNS_MAX: usize = 1600;

/// A valid configuration. It has no `Debug`, because it holds secrets.
pub(crate) struct PostgresqlConfig {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) database: String,
    pub(super) user: String,
    pub(super) password: Option<String>,
    /// `None` without `ssl`.
    pub(super) tls: Option<TlsOptions>,
    pub(super) connect_timeout_sec: u32,
    pub(super) pack_timeout: Duration,
    /// Quoted.
    pub(super) table: String,
    /// Quoted.
    pub(super) offset_table: String,
    pub(super) creates_table: bool,
    /// Empty for the default mapping.
    pub(super) columns: Vec<MappedColumn>,
    pub(super) is_missing_empty: bool,
}

impl PostgresqlConfig {
    pub(crate) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        if context.delivery.is_per_block {
            let text = "configuration.delivery.granularity must be row for type POSTGRESQL";
            return Err(Error::with(Code::IntegrationConfig, text).hint("remove it; rows are batched anyway"));
        }
        let host = host(fields)?;
        let port = fields.integer("port", 1..=u16::MAX.into())?.and_then(|port| u16::try_from(port).ok());
        let database = fields.required_text("database")?;
        quote(&database).map_err(|problem| fields.invalid("database", problem))?;
        let (user, password, tls) = fields.object("credentials", credentials)?;
        let has_tls = fields.boolean("ssl")?.unwrap_or(false);
        if tls.is_set() && !has_tls {
            return Err(fields.invalid("ssl", "must be true if the credentials hold certificates"));
        }
        let table = fields.required_text("table")?;
        let offset_table = fields.text("offsetTable")?.unwrap_or_else(|| OFFSET_TABLE_DEFAULT.to_owned());
        if table == offset_table {
            return Err(fields.invalid("offsetTable", "must differ from table"));
        }
        Ok(Self {
            host,
            port: port.unwrap_or(PORT_DEFAULT),
            database,
            user,
            password,
            tls: has_tls.then_some(tls),
            connect_timeout_sec: fields
                .integer("connectTimeoutSec", 1..=u32::MAX)?
                .unwrap_or(CONNECT_TIMEOUT_SEC_DEFAULT),
            pack_timeout: context.delivery.pack_timeout,
            table: quote_table(&table).map_err(|problem| fields.invalid("table", problem))?,
            offset_table: quote_table(&offset_table)
                .map_err(|problem| fields.invalid("offsetTable", problem))?,
            creates_table: fields.boolean("createTable")?.unwrap_or(false),
            columns: fields.object("columns", |fields| columns(fields, context))?,
            is_missing_empty: parse_missing(fields)?,
        })
    }
}

/// Only TCP is supported: a Unix socket would bypass the address guard, and log in as the server's own account.
fn host(fields: &mut Fields) -> Result<String> {
    let host = fields.required_text("host")?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(&host);
    let is_name =
        host.len() <= 253 && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    if is_name || bare.parse::<IpAddr>().is_ok() {
        return Ok(bare.to_owned());
    }
    Err(fields.invalid("host", "must be a host name or an IP address, without a port"))
}

/// PostgreSQL always needs a user name, also with a client certificate.
fn credentials(fields: &mut Fields) -> Result<(String, Option<String>, TlsOptions)> {
    let Credentials { login, tls } = Credentials::parse(fields)?;
    let (user, password) = match login {
        Some(Login::Basic { username, password }) => (username, Some(password)),
        Some(Login::Bearer { .. }) => return Err(fields.invalid("type", "must be basic or cert.PEM")),
        None => (fields.required_text("username")?, fields.text("password")?),
    };
    quote(&user).map_err(|problem| fields.invalid("username", problem))?;
    if password.as_ref().is_some_and(|password| password.contains('\0')) {
        return Err(fields.invalid("password", "must not contain NUL"));
    }
    Ok((user, password, tls))
}

fn columns(fields: &mut Fields, context: &Context<'_>) -> Result<Vec<MappedColumn>> {
    let mut columns = Vec::new();
    for (name, text) in fields.remaining_texts()? {
        if columns.len() == COLUMNS_MAX {
            return Err(fields.invalid(&name, format_args!("exceeds the limit of {COLUMNS_MAX} columns")));
        }
        quote(&name).map_err(|problem| fields.invalid(&name, problem))?;
        let template = Template::parse(&text).map_err(|problem| fields.invalid(&name, problem))?;
        if !matches!(template.pieces(), [Piece::Variable(variable)] if variable == TIME_VARIABLE) {
            template.check(fields, &name, context)?;
        }
        columns.push(MappedColumn { name, template });
    }
    Ok(columns)
}
