//! `--table-keep`: gives the target's tables the `KEEP` that they have in the source now.
//!
//! The topic has no event with a table's `KEEP`, so the two catalogs are compared.

use std::collections::BTreeMap;

use model::{Code, Result, quote_text};

use super::source::Source;
use super::statement::NAMES_MAX;
use super::target::TargetDatabase;
use crate::query;
use crate::table_keep::OwnKeeps;

/// Gives a table the `KEEP` of its super table or database again.
const NO_KEEP: &str = "0";

type Keeps = BTreeMap<String, String>;

/// Returns whether it changed a table. Tables that only one side has are left out.
pub(super) async fn copy(source: &Source, target: &mut TargetDatabase) -> Result<bool> {
    let (wanted, found) =
        (OwnKeeps::fetch(&source.connection, &source.database).await?, target.own_keeps().await?);
    let mut tables = differing(&wanted.tables, &found.tables);
    tables.retain(|(table, _)| target.has_table(table));
    let stables = differing(&wanted.stables, &found.stables);
    if !stables.is_empty() {
        // Fails if a vgroup is offline. Its children's own KEEP is then unknown, and they would get their super table's.
        query::tables(&source.connection, &source.database, " AND `keep` IS NOT NULL").await?;
    }
    // In this order, a child never has a shorter KEEP of its super table in between, which would delete its rows.
    let changes = [
        tables,
        stables,
        removed(source, "stable", &wanted.stables, &found.stables).await?,
        removed(source, "table", &wanted.tables, &found.tables).await?,
    ];
    let mut has_changed = false;
    for (table, keep) in &changes.concat() {
        match target.set_keep(table, keep).await {
            // The event that creates it is still to come.
            Err(error) if matches!(error.code(), Code::TableNotExist | Code::StableNotExist) => {}
            Err(error) => return Err(error.located(format!("--table-keep for {table} in the target"))),
            Ok(()) => has_changed = true,
        }
    }
    Ok(has_changed)
}

fn differing(wanted: &Keeps, found: &Keeps) -> Vec<(String, String)> {
    let changed = wanted.iter().filter(|(table, keep)| found.get(*table) != Some(*keep));
    changed.map(|(table, keep)| (table.clone(), keep.clone())).collect()
}

/// The tables that the source has, but without the `KEEP` that they have in the target. `kind` is `stable` or `table`.
async fn removed(
    source: &Source,
    kind: &str,
    wanted: &Keeps,
    found: &Keeps,
) -> Result<Vec<(String, String)>> {
    let names = found.keys().filter(|table| !wanted.contains_key(*table));
    let names: Vec<_> = names.map(|table| quote_text(table)).collect();
    let mut changes = Vec::new();
    for chunk in names.chunks(NAMES_MAX) {
        let sql = format!(
            "SELECT {kind}_name FROM information_schema.ins_{kind}s WHERE db_name = {} AND {kind}_name IN ({})",
            quote_text(&source.database),
            chunk.join(", ")
        );
        let rows = source.connection.sql(&sql).await?.rows().await?;
        for row in &rows {
            changes.push((row.get::<String>(0)?, NO_KEEP.to_owned()));
        }
    }
    Ok(changes)
}
