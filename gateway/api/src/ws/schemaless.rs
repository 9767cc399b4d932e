//! Schemaless writes into the socket's current database.

use engine::{SchemalessProtocol, SchemalessWrite, Session};
use ingest::points::LinePrecision;
use model::{Code, Error, Result, TimeUnit};
use serde::Deserialize;
use serde_json::json;

use super::connection::Connection;
use super::reply::Reply;
use super::request::{Request, given, protocol_error};

#[derive(Deserialize)]
struct Args {
    protocol: Option<i32>,
    precision: Option<String>,
    data: Option<String>,
    db: Option<String>,
    ttl: Option<u32>,
    table_name_key: Option<String>,
}

pub(super) async fn insert(connection: &Connection, session: &Session, request: &Request) -> Result<Reply> {
    let engine = &connection.gateway.engine;
    // For the unescaped copy of the data.
    let _memory = engine.reserve_request(request.body.len()).await?;
    let args: Args = request.args()?;
    // Older connectors name the database only here.
    let database = connection.context().database.or_else(|| given(&args.db).map(str::to_owned));
    let ttl_days = args.ttl.filter(|days| *days > 0);
    let write = SchemalessWrite {
        protocol: protocol(&args)?,
        database: database.ok_or_else(|| Error::of(Code::DatabaseNotSpecified))?,
        body: args.data.unwrap_or_default().into(),
        ttl_days,
        table_name_key: args.table_name_key.filter(|key| !key.is_empty()),
        partial: false,
    };
    let written = engine.write_schemaless(session, write).await?.written;
    let mut fields = json!({ "affected_rows": written, "total_rows": written });
    if ttl_days.is_some() {
        fields["note"] = query::parser::ttl_note().into();
    }
    Ok(fields.into())
}

fn protocol(args: &Args) -> Result<SchemalessProtocol> {
    match args.protocol.unwrap_or(0) {
        0 => Err(protocol_error("schemaless write protocol is null")),
        1 => {
            let unit = given(&args.precision).map(time_unit).transpose()?;
            Ok(SchemalessProtocol::Line(unit.map_or(LinePrecision::Missing, LinePrecision::Given)))
        }
        2 => Ok(SchemalessProtocol::Telnet),
        3 => Ok(SchemalessProtocol::Json),
        other => Err(Error::with(Code::InvalidParameters, format!("protocol={other}"))
            .hint("write 1 for line protocol, 2 for OpenTSDB telnet or 3 for OpenTSDB JSON")),
    }
}

fn time_unit(precision: &str) -> Result<TimeUnit> {
    match precision {
        "h" => Ok(TimeUnit::Hour),
        "m" => Ok(TimeUnit::Minute),
        "s" => Ok(TimeUnit::Second),
        "ms" => Ok(TimeUnit::Millisecond),
        "u" | "us" | "μ" => Ok(TimeUnit::Microsecond),
        "ns" => Ok(TimeUnit::Nanosecond),
        other => Err(Error::with(Code::InvalidParameters, format!("precision={other:.20}"))
            .hint("write h, m, s, ms, us or ns")),
    }
}
