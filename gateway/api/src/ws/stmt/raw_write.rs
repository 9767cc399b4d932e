//! Writes a raw block, such as one that a consumer received, to an existing table.

use engine::Session;
use model::Result;
use query::binding::Binding;
use query::insert::parse_table_name;

use super::decode::{self, TableBlock};
use super::registry::Statements;
use crate::ws::connection::Connection;
use crate::ws::reply::Reply;
use crate::ws::request::Request;

pub(in crate::ws) async fn write_raw_block(
    connection: &Connection,
    statements: &Statements,
    session: &Session,
    request: &Request,
) -> Result<Reply> {
    let has_fields = request.action == "write_raw_block_with_fields";
    let decoded = decode::run(request.body.clone(), statements.quota.bytes_max, move |body, budget| {
        decode::table_block(body, has_fields, budget)
    });
    let (TableBlock { table, names, arrays }, bytes) = decoded.await?;
    let _charge = statements.quota.charge((), bytes)?;
    let (engine, cx) = (&connection.gateway.engine, connection.context());
    let _memory = engine.reserve_request(bytes).await?;
    let table = parse_table_name(&table, cx.database.as_deref(), false)?;
    engine.insert_arrays(session, &cx, table, names, Binding::new(arrays)?).await?;
    Ok(Reply::done())
}
