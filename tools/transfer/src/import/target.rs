//! The statements that look up and create the target of an import.

use std::collections::HashMap;

use client::{Connection, Rows, Writer};
use model::{Code, Error, ErrorKind, Precision, Result, Value, Zone, quote_name, quote_text};
use tool_common::connect::shared;
use tool_common::parse_duration;

use super::args::{ImportArgs, Into};
use super::table::{Database, Table};
use crate::replicas::Dnodes;

/// The table of `--into` on the server.
pub(super) struct Target<'a> {
    connection: Connection,
    into: &'a Into,
    precision_flag: Option<Precision>,
}

impl<'a> Target<'a> {
    pub async fn connect(args: &'a ImportArgs) -> Result<Self> {
        Ok(Self {
            connection: shared(&args.connect.settings()).await?,
            into: &args.into,
            precision_flag: args.precision,
        })
    }

    /// The server's time zone, unless it is UTC.
    pub async fn zone(&self) -> Result<Option<String>> {
        match self.connection.sql("SET TIMEZONE DEFAULT").await {
            Ok(_) => Ok(Some(self.connection.zone())
                .filter(|zone| Zone::parse(zone).is_some_and(|zone| zone != Zone::UTC))),
            // A release without the statement is always in UTC.
            Err(error) if error.code() == Code::Syntax => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub async fn writer(&self) -> Result<Writer> {
        let writer = self.connection.writer(&self.into.database, &self.into.table).await?;
        self.check_precision(writer.target().precision())?;
        Ok(writer)
    }

    /// The table, if it exists.
    pub async fn table(&self) -> Result<Option<Table>> {
        match self.writer().await {
            Ok(writer) => Ok(Some(Table::of(writer.target()))),
            Err(error)
                if matches!(
                    error.code(),
                    Code::DatabaseNotExist | Code::TableNotExist | Code::StableNotExist
                ) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// The database, if it exists.
    pub async fn database(&self) -> Result<Option<Database>> {
        let name = quote_text(&self.into.database);
        let rows = self
            .query(&format!(
                "SELECT `precision`, `keep` FROM information_schema.ins_databases WHERE name = {name}"
            ))
            .await?;
        let Some(row) = rows.iter().next() else { return Ok(None) };
        let precision = Precision::parse(&row.get::<String>(0)?).unwrap_or_default();
        self.check_precision(precision)?;
        // A KEEP of centuries overflows a duration. The server checks it again in any case.
        let keep = row.get::<String>(1)?.rsplit(',').next().and_then(|keep| parse_duration(keep).ok());
        let keep_s = keep.and_then(|keep| keep.as_secs().try_into().ok()).unwrap_or(i64::MAX);
        Ok(Some(Database { precision, keep_s }))
    }

    /// The tags of the existing children by name; `None` if the user may write but not read.
    pub async fn children(&self, table: &Table) -> Result<Option<HashMap<String, Vec<Value>>>> {
        let tags: Vec<_> = table.tags.iter().map(|tag| quote_name(&tag.name)).collect();
        let sql = format!("SELECT TAGS tbname, {} FROM {}", tags.join(", "), self.name());
        let Some(rows) = self.query_if_allowed(&sql).await? else { return Ok(None) };
        rows.iter()
            .map(|row| Ok((row.get(0)?, row.values().skip(1).collect())))
            .collect::<Result<_>>()
            .map(Some)
    }

    /// The number of rows; `None` if the user may write but not read.
    pub async fn count(&self) -> Result<Option<u64>> {
        let rows = self.query_if_allowed(&format!("SELECT COUNT(*) FROM {}", self.name())).await?;
        Ok(rows.and_then(|rows| rows.iter().next()?.get::<i64>(0).ok()?.try_into().ok()))
    }

    pub async fn dnodes(&self) -> Result<Dnodes> {
        Dnodes::of(&self.connection).await
    }

    pub async fn create_database(&self, options: &str) -> Result<()> {
        let sql = format!("CREATE DATABASE IF NOT EXISTS {} {options}", quote_name(&self.into.database));
        self.connection.sql(&sql).await.map(drop)
    }

    pub async fn create_table(&self, table: &Table) -> Result<()> {
        let kind = if table.tags.is_empty() { "TABLE" } else { "STABLE" };
        let sql = format!("CREATE {kind} IF NOT EXISTS {} {}", self.name(), table.definition(usize::MAX));
        self.connection.sql(&sql).await.map(drop)
    }

    /// `--precision` cannot change an existing database.
    fn check_precision(&self, has: Precision) -> Result<()> {
        let Some(wanted) = self.precision_flag.filter(|wanted| *wanted != has) else { return Ok(()) };
        let text =
            format!("--precision {wanted}: database {} exists and has precision={has}", self.into.database);
        Err(Error::text(Code::InvalidParameters, text).hint("remove --precision, or choose another --into"))
    }

    fn name(&self) -> String {
        format!("{}.{}", quote_name(&self.into.database), quote_name(&self.into.table))
    }

    async fn query(&self, sql: &str) -> Result<Rows> {
        self.connection.sql(sql).await?.rows().await
    }

    async fn query_if_allowed(&self, sql: &str) -> Result<Option<Rows>> {
        match self.query(sql).await {
            Err(error) if error.code().kind() == ErrorKind::Denied => Ok(None),
            rows => rows.map(Some),
        }
    }
}
