//! The columns of the statements that change something and also return rows.
//!
//! The engine knows them only once the statement has run, but drivers such as asyncpg and pgx ask before.

use crate::tokens::Tokens;
use crate::values::Column;
use crate::values::Type::{self, Int4, Int8, Varchar};

/// `None` for every other statement.
pub(super) fn columns(sql: &str) -> Option<Vec<Column>> {
    let mut tokens = Tokens::new(sql);
    let columns: &[(&str, Type)] = match tokens.take_any(&[
        "CREATE TOKEN",
        "CREATE MQTT DEVICE",
        "ALTER MQTT DEVICE",
        "CREATE RULE CHAIN",
        "CREATE OR REPLACE RULE CHAIN",
        "COMPACT",
        "CHECK DATABASE",
    ])? {
        "CREATE TOKEN" | "CREATE MQTT DEVICE" => &[("token", Varchar)],
        "ALTER MQTT DEVICE" => {
            tokens.advance();
            if !tokens.take("TOKEN") {
                return None;
            }
            &[("token", Varchar)]
        }
        "COMPACT" => &[("result", Varchar), ("id", Int4), ("reason", Varchar)],
        "CHECK DATABASE" => &[
            ("vgroup_id", Int4),
            ("dnode_id", Int4),
            ("status", Varchar),
            ("version", Int8),
            ("row_count", Int8),
            ("digest", Varchar),
            ("note", Varchar),
        ],
        _ => &[("name", Varchar), ("id", Varchar), ("warnings", Varchar)],
    };
    let column = |&(name, of): &(&str, Type)| Column::encoded(name.to_owned(), of.oid(), of.size());
    Some(columns.iter().map(column).collect())
}
