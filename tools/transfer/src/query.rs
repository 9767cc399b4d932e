//! Small results as values.

use client::Connection;
use model::{Result, Value};

/// All rows of a query.
pub(crate) async fn values(connection: &Connection, sql: &str) -> Result<Vec<Vec<Value>>> {
    let rows = connection.sql(sql).await?.rows().await?;
    Ok(rows.iter().map(|row| row.values().collect()).collect())
}
