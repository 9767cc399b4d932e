//! Gives a table that was created from an export the `KEEP` that it had in its source.

use std::fs::File;
use std::path::Path;

use client::Connection;
use import::export_schema::{PARQUET_KEY, sidecar_path};
use model::{Result, quote_name, quote_text};
use parquet::file::metadata::ParquetMetaDataReader;
use serde::Deserialize;
use tool_common::note;

use super::schema_files::{SIDECAR_BYTES_MAX, read_json};
use crate::table_keep::{ExportedKeeps, alter_keep};

/// An older export is an archive, and a `KEEP` would delete the rows that were just imported.
const EXPORT_AGE_S_MAX: i64 = 86_400;

#[derive(Deserialize)]
struct Schema {
    table_keep: Option<ExportedKeeps>,
}

/// Sets the `KEEP`s of `file`, if it has any. A failure gives a note, because the rows are imported.
pub(super) async fn restore(connection: &Connection, file: &Path, database: &str, table: &str, now_s: i64) {
    let Some(keeps) = read(file) else { return };
    let name = format!("{}.{}", quote_name(database), quote_name(table));
    if now_s.saturating_sub(keeps.exported_s) > EXPORT_AGE_S_MAX {
        note(&format!(
            "{name} does not get the exported KEEP, which could delete rows of an export that is more than a day \
             old: set it with ALTER TABLE .. KEEP"
        ));
    } else if let Err(error) = set(connection, &keeps, database, table).await {
        note(&format!("cannot give {name} the exported KEEP: {}; {}", error.message(), error.help()));
    }
}

fn read(file: &Path) -> Option<ExportedKeeps> {
    let schema: Schema = match ParquetMetaDataReader::new().parse_and_finish(&File::open(file).ok()?) {
        Ok(metadata) => {
            let entries = metadata.file_metadata().key_value_metadata()?;
            let entry = entries.iter().find(|entry| entry.key == PARQUET_KEY)?;
            serde_json::from_str(entry.value.as_deref()?).ok()?
        }
        Err(_) => read_json(&sidecar_path(file), SIDECAR_BYTES_MAX).ok()?,
    };
    schema.table_keep
}

/// The children come first, because a shorter `KEEP` of their super table would delete their old rows.
async fn set(connection: &Connection, keeps: &ExportedKeeps, database: &str, table: &str) -> Result<()> {
    if !keeps.children.is_empty() {
        // A child without rows was not exported, and its name may belong to another table here.
        let sql = format!(
            "SELECT table_name FROM information_schema.ins_tables WHERE db_name = {} AND stable_name = {}",
            quote_text(database),
            quote_text(table)
        );
        let rows = connection.sql(&sql).await?.rows().await?;
        for row in &rows {
            let child: String = row.get(0)?;
            if let Some(keep) = keeps.children.get(&child) {
                connection.sql(&alter_keep(database, &child, keep)?).await?;
            }
        }
    }
    if let Some(keep) = &keeps.table {
        let sql = alter_keep(database, table, keep)?;
        connection.sql(&sql).await?;
        note(&format!("set the exported KEEP: {sql}"));
    }
    Ok(())
}
