//! The `KEEP` that tables have themselves. Neither a query's result nor a topic's events include it.

use std::collections::BTreeMap;

use client::Connection;
use model::{Code, Error, Result, quote_name, quote_text};
use serde::{Deserialize, Serialize};

/// The tables of a database that have their own `KEEP`, by name. The values are durations such as `30d`.
#[derive(Debug, Default)]
pub(crate) struct OwnKeeps {
    pub(crate) stables: BTreeMap<String, String>,
    /// Child and normal tables.
    pub(crate) tables: BTreeMap<String, String>,
    /// The super table of each child in `tables`.
    owners: BTreeMap<String, String>,
}

/// The member `table_keep` of an exported file's schema.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ExportedKeeps {
    /// The Unix time of the export.
    pub(crate) exported_s: i64,
    /// Of the super table or normal table.
    pub(crate) table: Option<String>,
    pub(crate) children: BTreeMap<String, String>,
}

impl OwnKeeps {
    pub(crate) async fn fetch(connection: &Connection, database: &str) -> Result<Self> {
        let list = |columns: &str, catalog: &str| {
            format!(
                "SELECT {columns} FROM information_schema.{catalog} WHERE db_name = {} AND `keep` IS NOT NULL",
                quote_text(database)
            )
        };
        let mut keeps = Self::default();
        // Super tables first: a child that is to outlive its super table's KEEP gets its own before that one is set.
        let stables = connection.sql(&list("stable_name, `keep`", "ins_stables")).await?.rows().await?;
        for row in &stables {
            keeps.stables.insert(row.get(0)?, row.get(1)?);
        }
        let sql = list("table_name, `keep`, stable_name", "ins_tables");
        let tables = connection.sql(&sql).await?.rows().await?;
        for row in &tables {
            let table: String = row.get(0)?;
            if let Some(stable) = row.get::<Option<String>>(2)? {
                keeps.owners.insert(table.clone(), stable);
            }
            keeps.tables.insert(table, row.get(1)?);
        }
        Ok(keeps)
    }

    /// What the file of `table` needs, if anything. A child table is imported as the child of a new super table.
    pub(crate) fn exported(&self, table: &str, now_s: i64) -> Option<ExportedKeeps> {
        let is_child =
            |name: &String| self.owners.get(name).is_some_and(|owner| owner == table || name == table);
        let children = self.tables.iter().filter(|(name, _)| is_child(name));
        let children: BTreeMap<_, _> = children.map(|(name, keep)| (name.clone(), keep.clone())).collect();
        let normal = self.tables.get(table).filter(|_| !self.owners.contains_key(table));
        let table = self.stables.get(table).or(normal).cloned();
        (table.is_some() || !children.is_empty()).then_some(ExportedKeeps {
            exported_s: now_s,
            table,
            children,
        })
    }
}

/// The statement that sets the `KEEP` of any kind of table. `keep` may come from a file.
pub(crate) fn alter_keep(database: &str, table: &str, keep: &str) -> Result<String> {
    if keep.strip_suffix(['m', 'h', 'd']).unwrap_or(keep).parse::<u64>().is_err() {
        return Err(Error::with(Code::InvalidParameters, format!("table={table} keep={keep}"))
            .hint("a KEEP is a number with the unit m, h or d"));
    }
    Ok(format!("ALTER TABLE {}.{} KEEP {keep}", quote_name(database), quote_name(table)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_duration_becomes_sql() {
        assert_eq!(alter_keep("d", "t", "36h").unwrap(), "ALTER TABLE `d`.`t` KEEP 36h");
        for keep in ["", "d", "-1d", "1d COMMENT 'x'"] {
            assert!(alter_keep("d", "t", keep).is_err(), "{keep}");
        }
    }
}
