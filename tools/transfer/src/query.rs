//! Small requests: results as values, the server's zone, and a database's default policy.

use client::Connection;
use model::{Code, Error, ErrorKind, Result, Value, quote_name};
use sql::ast::Statement;

/// All rows of a query.
pub(crate) async fn values(connection: &Connection, sql: &str) -> Result<Vec<Vec<Value>>> {
    let rows = connection.sql(sql).await?.rows().await?;
    Ok(rows.iter().map(|row| row.values().collect()).collect())
}

/// Puts the session in the server's zone, and returns its name.
pub(crate) async fn use_server_zone(connection: &Connection) -> Result<String> {
    match connection.sql("SET TIMEZONE DEFAULT").await {
        Ok(_) => Ok(connection.zone()),
        // A release without the statement is always in UTC.
        Err(error) if error.code() == Code::Syntax => Ok("UTC".to_owned()),
        Err(error) => Err(error),
    }
}

/// The name of the default policy in a CREATE DATABASE statement.
pub(crate) fn default_policy(definition: &str) -> Result<String> {
    match sql::parser::parse(definition)? {
        Statement::CreateDatabase { options, .. } => Ok(options.default_policy_name().to_owned()),
        _ => Err(Error::internal("the definition of a database is not a CREATE DATABASE statement")),
    }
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
