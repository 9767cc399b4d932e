//! Small requests: results as values, a database's tables, the server's zone, and a database's retention policies.

use client::{Connection, value_at};
use model::{Code, Error, ErrorKind, Result, Value, quote_name, quote_text};
use sql::ast::Statement;

/// All rows of a query.
pub(crate) async fn values(connection: &Connection, sql: &str) -> Result<Vec<Vec<Value>>> {
    let rows = connection.sql(sql).await?.rows().await?;
    Ok(rows.iter().map(|row| row.values().collect()).collect())
}

/// A child or normal table.
pub(crate) struct ListedTable {
    pub(crate) name: String,
    /// `None` for a normal table.
    pub(crate) stable: Option<String>,
}

/// The tables of `database` that meet `condition`, which is empty or begins with ` AND`. Fails if a vgroup is offline.
pub(crate) async fn tables(
    connection: &Connection,
    database: &str,
    condition: &str,
) -> Result<Vec<ListedTable>> {
    let sql = format!(
        "SELECT table_name, stable_name FROM information_schema.ins_tables WHERE db_name = {}{condition}",
        quote_text(database)
    );
    let mut result = connection.sql(&sql).await?;
    let mut tables = Vec::new();
    while let Some(batch) = result.next_batch().await? {
        let text = |column: usize, row: usize| match value_at(batch.columns().get(column)?.as_ref(), row) {
            Value::Text(text) => Some(text),
            _ => None,
        };
        for row in 0..batch.num_rows() {
            let name =
                text(0, row).ok_or_else(|| Error::with(Code::InvalidMessage, "a table without a name"))?;
            tables.push(ListedTable { name, stable: text(1, row) });
        }
    }
    // The listing leaves out the tables of an offline vgroup, and says so only in a note.
    let notes = result.summary().map_or("", |summary| summary.note.as_str());
    let mark = format!(" database={database} ");
    match notes.lines().find(|line| line.contains(&mark)) {
        Some(line) => Err(Error::text(Code::DnodeOffline, line).hint("bring the vgroups online")),
        None => Ok(tables),
    }
}

/// Puts the session in the server's zone, and returns its name.
pub(crate) async fn use_server_zone(connection: &Connection) -> Result<String> {
    connection.sql("SET TIMEZONE DEFAULT").await?;
    Ok(connection.zone())
}

/// The name of the default policy in a CREATE DATABASE statement.
pub(crate) fn default_policy(definition: &str) -> Result<String> {
    match sql::parser::parse(definition)? {
        Statement::CreateDatabase { options, .. } => Ok(options.untagged_policy_name().to_owned()),
        _ => Err(Error::internal("the definition of a database is not a CREATE DATABASE statement")),
    }
}

/// A note if the database has retention policies, which SQL cannot create. `done` is what they are not.
pub(crate) async fn policies_note(
    connection: &Connection,
    database: &str,
    done: &str,
) -> Result<Option<String>> {
    let name = quote_text(database);
    let sql = format!("SELECT retention_policies FROM information_schema.ins_databases WHERE name = {name}");
    let rows = values(connection, &sql).await?;
    let Some([Value::Text(policies)]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
    Ok(Some(format!(
        "the retention policies of {database} are not {done}, only their points: {policies}; create them in the target \
         with CREATE RETENTION POLICY in InfluxQL, or all points stay for its KEEP"
    )))
}

/// `None` if the database is missing, or the user cannot see it.
pub(crate) async fn stored_default_policy(connection: &Connection, database: &str) -> Result<Option<String>> {
    let rows = match values(connection, &format!("SHOW CREATE DATABASE {}", quote_name(database))).await {
        Err(error) if error.code() == Code::DatabaseNotExist || error.code().kind() == ErrorKind::Denied => {
            return Ok(None);
        }
        rows => rows?,
    };
    let Some([_, Value::Text(definition)]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
    default_policy(definition).map(Some)
}
