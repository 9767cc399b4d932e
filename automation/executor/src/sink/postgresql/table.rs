//! The target table: creates it, adds columns and reads their types.

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;
use model::{Result, Value};
use tokio_postgres::error::SqlState;

use super::connection::{Connection, describe, failure, is_timeout};
use super::copy_binary::BinaryType;
use super::copy_text::Target;
use super::identifier::quote;

/// `CREATE TABLE IF NOT EXISTS` fails if it races with another, so creations take this lock. It spells "tidemark".
const CREATE_LOCK: i64 = 0x7469_6465_6d61_726b;

/// COPY takes tables, and views with a row trigger INSTEAD OF INSERT, which are the bits 1, 64 and 4.
const TAKES_COPY: &str = "SELECT relkind IN ('r', 'p', 'f') OR EXISTS (SELECT FROM pg_trigger \
    WHERE tgrelid = c.oid AND tgtype & 69 = 69) FROM pg_class c WHERE oid = to_regclass($1)";

/// The columns of the target table.
pub(super) type Columns = BTreeMap<String, ColumnType>;

/// How a column takes values in each format of COPY.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ColumnType {
    pub(super) text: Target,
    pub(super) binary: Option<BinaryType>,
}

/// The types that columns would get if they were added, in the order of the rows' values.
pub(super) type MissingColumns = Vec<(String, &'static str)>;

/// The integer columns that cannot hold some value, each with a type that can.
pub(super) type NarrowColumns = BTreeMap<String, &'static str>;

impl ColumnType {
    /// If this is an integer type that cannot hold `value`, the type that holds it and every stored value exactly.
    /// `source` is the type that a new column for the value would get.
    pub(super) fn wider_for(self, value: &Value, source: &'static str) -> Option<&'static str> {
        let max = match self.binary? {
            BinaryType::Int2 => i64::from(i16::MAX),
            BinaryType::Int4 => i64::from(i32::MAX),
            BinaryType::Int8 => i64::MAX,
            _ => return None,
        };
        let fits = match *value {
            Value::Int(value) => (-max - 1..=max).contains(&value),
            Value::UInt(value) => value <= max.unsigned_abs(),
            Value::Double(value) => value.fract() == 0.0 && value.abs() < max as f64 + 1.0,
            _ => true,
        };
        (!fits).then_some(if max == i64::MAX { "numeric" } else { source })
    }
}

/// Creates `table`, which is quoted. If it exists, the user needs no CREATE privilege.
pub(super) async fn create(connection: &Connection, table: &str, definition: &str) -> Result<()> {
    if !is_true(connection, "SELECT to_regclass($1) IS NOT NULL", table).await? {
        let sql = format!(
            "SELECT pg_advisory_xact_lock({CREATE_LOCK}); CREATE TABLE IF NOT EXISTS {table} ({definition})"
        );
        connection.client.batch_execute(&sql).await.map_err(describe)?;
    }
    Ok(())
}

/// Fails unless this connection can insert into `table`.
pub(super) async fn verify(connection: &Connection, table: &str) -> Result<()> {
    if !is_true(connection, "SELECT to_regclass($1) IS NOT NULL", table).await? {
        return Err(
            failure(format_args!("table {table} does not exist")).hint("create it, or set createTable")
        );
    }
    if !is_true(connection, "SELECT has_any_column_privilege($1::text, 'INSERT')", table).await? {
        return Err(failure(format_args!("the user may not insert into {table}")).hint("run GRANT INSERT"));
    }
    if !is_true(connection, TAKES_COPY, table).await? {
        return Err(failure(format_args!("{table} is not a table, so COPY cannot write to it"))
            .hint("name the table itself, or give the view an INSTEAD OF INSERT trigger"));
    }
    if is_true(connection, "SELECT row_security_active($1::text)", table).await? {
        return Err(failure(format_args!(
            "row-level security applies to {table}, so COPY cannot write to it"
        ))
        .hint(
            "use the table's owner or a user with BYPASSRLS, or a view with an INSTEAD OF INSERT trigger",
        ));
    }
    if !is_true(connection, "SELECT NOT current_setting($1)::boolean", "transaction_read_only").await? {
        return Err(failure("the database is read-only").hint("connect to the primary server"));
    }
    Ok(())
}

/// Describing a query needs no SELECT privilege, and resolves domains to their base types.
pub(super) async fn columns(connection: &Connection, table: &str) -> Result<Columns> {
    let query = connection.client.prepare(&format!("SELECT * FROM {table}")).await.map_err(describe)?;
    let of = |sql_type| ColumnType { text: Target::of(sql_type), binary: BinaryType::of(sql_type) };
    Ok(query.columns().iter().map(|column| (column.name().to_owned(), of(column.type_()))).cold_collect())
}

/// Leaves out the columns that a table cannot have, such as `xmin`. Only the rows that need them then fail.
pub(super) async fn add_columns(
    connection: &Connection,
    table: &str,
    columns: &MissingColumns,
) -> Result<()> {
    for (name, column_type) in columns {
        let Ok(name) = quote(name) else { continue };
        let sql = format!("ALTER TABLE {table} ADD COLUMN IF NOT EXISTS {name} {column_type}");
        if let Err(error) = connection.client.batch_execute(&sql).await
            && !matches!(error.code(), Some(&SqlState::DUPLICATE_COLUMN | &SqlState::TOO_MANY_COLUMNS))
        {
            return Err(describe(error));
        }
    }
    Ok(())
}

/// Leaves the columns that cannot be changed, for example because of a view. Only the rows that need them then fail.
pub(super) async fn widen_columns(
    connection: &Connection,
    table: &str,
    columns: &NarrowColumns,
) -> Result<()> {
    for (name, column_type) in columns {
        let Ok(name) = quote(name) else { continue };
        // Rewriting a large table may outlast the attempt. It then goes on, and the next attempts wait for its lock.
        let sql = format!(
            "SET LOCAL statement_timeout TO DEFAULT; ALTER TABLE {table} ALTER COLUMN {name} TYPE {column_type}"
        );
        match connection.client.batch_execute(&sql).await {
            Err(error) if error.as_db_error().is_none_or(is_timeout) => return Err(describe(error)),
            Err(error) => {
                tracing::warn!(table, column = name, error = %describe(error), "cannot widen a column")
            }
            Ok(()) => {}
        }
    }
    Ok(())
}

async fn is_true(connection: &Connection, sql: &str, parameter: &str) -> Result<bool> {
    connection.client.query_one(sql, &[&parameter]).await.and_then(|row| row.try_get(0)).map_err(describe)
}
