//! Tables whose making the log no longer tells: they are made as the source has them now.

use client::Connection;
use model::{Code, Result, quote_name, quote_text};

use super::statement::full_name;

/// The database that is copied.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) connection: Connection,
    pub(super) database: String,
}

impl Origin {
    /// The statements that make `table` in the database `copy`, its super table first. None where the source has no such
    /// table either: it was dropped since, and the event of that will come.
    pub(super) async fn definition(&self, copy: &str, table: &str) -> Result<Vec<String>> {
        let Some(sql) = self.create_text(table).await? else { return Ok(Vec::new()) };
        let name = quote_name(table);
        if let Some(rest) = sql.strip_prefix(&format!("CREATE STABLE {name}")) {
            return Ok(vec![format!("CREATE STABLE IF NOT EXISTS {}{rest}", full_name(copy, table))]);
        }
        let rest = sql.strip_prefix(&format!("CREATE TABLE {name}")).unwrap_or_default();
        let create = format!("CREATE TABLE IF NOT EXISTS {}", full_name(copy, table));
        let Some(stable) = self.stable_of(table).await? else { return Ok(vec![format!("{create}{rest}")]) };
        let mut statements = Box::pin(self.definition(copy, &stable)).await?;
        let tags = rest.strip_prefix(&format!(" USING {}", quote_name(&stable))).unwrap_or_default();
        statements.push(format!("{create} USING {}{tags}", full_name(copy, &stable)));
        Ok(statements)
    }

    async fn create_text(&self, table: &str) -> Result<Option<String>> {
        let sql = format!("SHOW CREATE TABLE {}", full_name(&self.database, table));
        let rows = match self.connection.sql(&sql).await {
            Err(error) if error.code() == Code::TableNotExist => return Ok(None),
            result => result?.rows().await?,
        };
        rows.iter().next().map(|row| row.get(1)).transpose()
    }

    async fn stable_of(&self, table: &str) -> Result<Option<String>> {
        let sql = format!(
            "SELECT stable_name FROM information_schema.ins_tables WHERE db_name = {} AND table_name = {}",
            quote_text(&self.database),
            quote_text(table)
        );
        let rows = self.connection.sql(&sql).await?.rows().await?;
        rows.iter().next().map_or(Ok(None), |row| row.get(0))
    }
}
