//! What is exported: the query for a table, and the roles of its columns.

use arrow::array::AsArray as _;
use client::{Column, Connection, Rows};
use import::export_schema::{ExportColumn, ExportSchema, Role};
use model::limits::COLUMNS_MAX;
use model::{ALL_POLICIES, Code, DataType, Error, POLICY_TAG, Result, SqlDialect, quote_name, quote_text};
use serde::Serialize;
use sql::ast::Statement;
use sql::parser::{self, ParseOptions, SQL_BYTES_MAX_LIMIT};
use tool_common::output::unique_names;

use crate::table_keep::ExportedKeeps;

const MINUTES_PER_DAY: u32 = 1_440;

/// The JSON that describes a file.
#[derive(Serialize)]
pub(super) struct FileSchema {
    #[serde(flatten)]
    pub schema: ExportSchema,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_keep: Option<ExportedKeeps>,
}

/// The query behind one file.
pub(super) struct Selection {
    pub sql: String,
    pub dialect: SqlDialect,
    /// One for each column of a table; empty for the user's query.
    roles: Vec<Role>,
    keep_days: Option<u32>,
}

impl Selection {
    /// Refuses any statement that could change something.
    pub fn of_query(sql: &str, dialect: SqlDialect) -> Result<Self> {
        let options = ParseOptions { sql_bytes_max: SQL_BYTES_MAX_LIMIT, dialect };
        let is_query = !parser::is_insert(sql)
            && matches!(
                parser::parse_with(sql, &options)?,
                Statement::Query(_) | Statement::Show(_) | Statement::Describe(_)
            );
        if !is_query {
            return Err(Error::with(Code::InvalidParameters, "--query is not a query")
                .hint("give one SELECT, and run other statements with `tidemark sql`"));
        }
        Ok(Self { sql: sql.to_owned(), dialect, roles: Vec::new(), keep_days: None })
    }

    /// The columns, then `tbname` and the tags if there are any.
    pub async fn of_table(
        connection: &Connection,
        database: &str,
        table: &str,
        keep_days: Option<u32>,
    ) -> Result<Self> {
        let name = format!("{}.{}", quote_name(database), quote_name(table));
        let mut items: Vec<(String, Role)> = Vec::new();
        for row in &rows(connection, &format!("DESCRIBE {name}")).await? {
            let role = match row.by_name::<Option<String>>("note")?.as_deref() {
                Some("TAG") => Role::Tag,
                Some("COMPOSITE KEY") => Role::Key,
                _ if items.is_empty() => Role::Time,
                _ => Role::Value,
            };
            if role == Role::Tag && items.last().is_some_and(|(_, last)| *last != Role::Tag) {
                items.push(("tbname".to_owned(), Role::Table));
            }
            items.push((quote_name(&row.by_name::<String>("field")?), role));
        }
        let (items, mut roles): (Vec<_>, Vec<_>) = items.into_iter().unzip();
        // With its tags, a table can exceed the limit of a select list. Standard SQL expands `*` beyond that, but there
        // a column named `tbname` would hide the table's name.
        if items.len() > COLUMNS_MAX && !items.contains(&quote_name("tbname")) {
            let [database, table] = [database, table].map(|name| SqlDialect::Standard.quote_name(name));
            roles.sort_by_key(|role| *role == Role::Table);
            let mut sql = format!("SELECT *, tbname FROM {database}.{table}");
            if items.contains(&quote_name(POLICY_TAG)) {
                sql = format!("{sql} WHERE {ALL_POLICIES}");
            }
            return Ok(Self { sql, dialect: SqlDialect::Standard, roles, keep_days });
        }
        let sql = format!("SELECT {} FROM {name}", items.join(", "));
        Ok(Self { sql, dialect: SqlDialect::default(), roles, keep_days })
    }

    /// Describes the query's result. Repeated names get a number, because other readers refuse or rename them.
    pub fn schema(&self, columns: &[Column], raw_text: bool) -> Result<ExportSchema> {
        if !self.roles.is_empty() && self.roles.len() != columns.len() {
            return Err(Error::text(Code::Io, "the table was altered during the export").hint("run it again"));
        }
        // The child table's name comes last, so that a column or tag named `tbname` keeps its name.
        let mut names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
        let child = self.roles.iter().position(|role| *role == Role::Table);
        child.into_iter().for_each(|at| names.get_mut(at..).unwrap_or_default().rotate_left(1));
        let mut names = unique_names(names.into_iter());
        child.into_iter().for_each(|at| names.get_mut(at..).unwrap_or_default().rotate_right(1));
        let describe = |(at, (name, column)): (usize, (String, &Column))| {
            let role = match self.roles.get(at) {
                // A view need not start with a timestamp.
                Some(Role::Time) if column.data_type != DataType::Timestamp => Role::Value,
                role => role.copied().unwrap_or(Role::Value),
            };
            ExportColumn { name, data_type: column.data_type, role }
        };
        let times = columns.iter().filter(|column| column.data_type == DataType::Timestamp);
        let precision = times.map(|column| column.precision).max_by_key(|precision| precision.digits());
        let columns: Vec<_> = names.into_iter().zip(columns).enumerate().map(describe).collect();
        if columns.is_empty() {
            return Err(Error::with(Code::InvalidParameters, "the statement has no result"));
        }
        Ok(ExportSchema {
            columns,
            precision: precision.unwrap_or_default(),
            keep_days: self.keep_days,
            raw_text,
        })
    }
}

/// The super tables and normal tables of a database, by name.
pub(super) async fn tables(connection: &Connection, database: &str) -> Result<Vec<String>> {
    if ["information_schema", "performance_schema"].contains(&database) {
        return Err(Error::with(Code::InvalidParameters, format!("{database} has only system tables"))
            .hint(format!("export one of them as {database}.TABLE")));
    }
    // Fails if the database is missing or hidden, where the listings would only be empty.
    connection.sql(&format!("USE {}", quote_name(database))).await?;
    let (literal, mut names) = (quote_text(database), Vec::new());
    for sql in [
        format!("SELECT stable_name FROM information_schema.ins_stables WHERE db_name = {literal}"),
        format!(
            "SELECT table_name FROM information_schema.ins_tables \
             WHERE db_name = {literal} AND type = 'NORMAL_TABLE'"
        ),
    ] {
        let mut result = connection.sql(&sql).await?;
        while let Some(batch) = result.next_batch().await? {
            let column = batch.columns().first().and_then(|column| column.as_string_opt::<i32>());
            let column =
                column.ok_or_else(|| Error::with(Code::InvalidMessage, "a listing without names"))?;
            names.extend(column.iter().flatten().map(str::to_owned));
        }
        // The listing leaves out the tables of an offline vgroup, and says so in a note.
        let mut notes = result.summary().into_iter().flat_map(|summary| summary.note.lines());
        if let Some(note) = notes.find(|note| note.contains(&format!(" database={database} "))) {
            return Err(Error::text(Code::DnodeOffline, note)
                .hint("bring the vgroups online, or export single tables"));
        }
    }
    names.sort();
    Ok(names)
}

/// The database's `KEEP`, rounded up to days. `None` if the user cannot see it.
pub(super) async fn keep_days(connection: &Connection, database: &str) -> Result<Option<u32>> {
    let sql =
        format!("SELECT `keep` FROM information_schema.ins_databases WHERE name = {}", quote_text(database));
    let keep = rows(connection, &sql).await?.iter().next().and_then(|row| row.get::<String>(0).ok());
    Ok(keep.and_then(|keep| {
        let last = keep.rsplit(',').next()?;
        let (count, unit) = last.split_at_checked(last.len().checked_sub(1)?)?;
        let count: u32 = count.parse().ok()?;
        match unit {
            "d" => Some(count),
            "h" => Some(count.div_ceil(24)),
            _ => Some(count.div_ceil(MINUTES_PER_DAY)),
        }
    }))
}

async fn rows(connection: &Connection, sql: &str) -> Result<Rows> {
    connection.sql(sql).await?.rows().await
}
