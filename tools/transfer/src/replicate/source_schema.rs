//! Reads a table's current definition from the source, for a table whose CREATE is no longer in the WAL.

use client::{Connection, Row};
use model::{Code, Result, quote_name, quote_text};

use super::statement::full_name;

/// The source database.
#[derive(Debug)]
pub(super) struct SourceSchema {
    pub(super) connection: Connection,
    pub(super) database: String,
}

impl SourceSchema {
    /// The statements that create `table` in `target_database`, its super table first. Empty if the table has since
    /// been dropped from the source; the topic will deliver that event later.
    pub(super) async fn definition(&self, target_database: &str, table: &str) -> Result<Vec<String>> {
        let Some(sql) = self.show_create_table(table).await? else { return Ok(Vec::new()) };
        let name = quote_name(table);
        if let Some(rest) = sql.strip_prefix(&format!("CREATE STABLE {name}")) {
            return Ok(vec![format!(
                "CREATE STABLE IF NOT EXISTS {}{rest}",
                full_name(target_database, table)
            )]);
        }
        let rest = sql.strip_prefix(&format!("CREATE TABLE {name}")).unwrap_or_default();
        let create = format!("CREATE TABLE IF NOT EXISTS {}", full_name(target_database, table));
        let Some(stable) = self.stable_of(table).await? else { return Ok(vec![format!("{create}{rest}")]) };
        let mut statements = Box::pin(self.definition(target_database, &stable)).await?;
        let tags = rest.strip_prefix(&format!(" USING {}", quote_name(&stable))).unwrap_or_default();
        statements.push(format!("{create} USING {}{tags}", full_name(target_database, &stable)));
        Ok(statements)
    }

    async fn show_create_table(&self, table: &str) -> Result<Option<String>> {
        let sql = format!("SHOW CREATE TABLE {}", full_name(&self.database, table));
        let rows = match self.connection.sql(&sql).await {
            Err(error) if error.code() == Code::TableNotExist => return Ok(None),
            result => result?.rows().await?,
        };
        // For a missing `a_b`, the server shows `a.b`.
        let is_same = |row: &Row<'_>| row.get::<String>(0).is_ok_and(|name| name == table);
        rows.iter().find(is_same).map(|row| row.get(1)).transpose()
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
