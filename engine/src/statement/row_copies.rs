//! Copies rows into a normal table before a transaction block drops or deletes them, and writes them back.
//!
//! The copy of a super table's rows has their table's name in one more column.

use model::{ColumnDef, Result, TableSchema, Zone, invariant, quote_name, quote_text};
use query::parser;
use query::source::{Relation, RelationKind, TimeRange};
use vnode::subscribe::COPY_COMMENT;

use super::describe::definitions;
use crate::engine::Engine;
use crate::saved_rows::RowSelection;
use crate::session::Session;

/// Children that one statement names.
const NAMES_MAX: usize = 1_000;

/// Rows that pass KEEP within this time are not copied, because a write could refuse them.
const KEEP_MARGIN_NS: i64 = 600_000_000_000;

impl Engine {
    pub(super) fn copy_name(&self, table: &str, purpose: &str) -> String {
        // This fits a table's name even if each character has four bytes.
        format!("{table:.40}_{purpose}_{}", self.context(None, Zone::UTC).now_ns)
    }

    /// Creates the table `copy` with the selected rows, and returns their number.
    pub(super) async fn copy_rows(&self, session: &Session, rows: &RowSelection, copy: &str) -> Result<u64> {
        let cx = self.context(Some(rows.relation.database.name.clone()), Zone::UTC);
        let (name, schema) = name_and_schema(&rows.relation)?;
        let (copy, table) = (quote_name(copy), quote_name(name));
        let (columns, values) = match rows.relation.kind {
            RelationKind::Stable(_) => with_table_name(schema)?,
            _ => (definitions(&schema.columns), names(&schema.columns)),
        };
        let comment = quote_text(&format!("a copy of rows of {name}; {COPY_COMMENT}"));
        let create = parser::parse(&format!("CREATE TABLE {copy} ({columns}) COMMENT {comment}"))?;
        self.cache.guard(self.define_with_note(session, &cx, create)).await?;

        // Without a list, INSERT would not take a hidden key.
        let list = if schema.hidden_key().is_some() { format!("({values})") } else { String::new() };
        let insert =
            format!("INSERT INTO {copy} {list} SELECT {values} FROM {table} WHERE {}", within(rows.range));
        let Some(children) = &rows.children else {
            return Ok(self.insert(session, &cx, &insert).await?.rows);
        };
        let mut copied = 0;
        for names in children.chunks(NAMES_MAX) {
            let names = Vec::from_iter(names.iter().map(|name| quote_text(name))).join(", ");
            copied += self.insert(session, &cx, &format!("{insert} AND tbname IN ({names})")).await?.rows;
        }
        Ok(copied)
    }

    /// Writes the rows of `copy` to the table that now has the name of `source`.
    pub(super) async fn write_back(&self, session: &Session, source: &Relation, copy: &str) -> Result<()> {
        let cx = self.context(Some(source.database.name.clone()), Zone::UTC);
        let (name, schema) = name_and_schema(source)?;
        let (copy, table, columns) = (quote_name(copy), quote_name(name), names(&schema.columns));
        let (to, from) = match source.kind {
            RelationKind::Stable(_) => ("tbname, ", "`_table`, "),
            _ => ("", ""),
        };
        let kept = within(TimeRange { first: first_kept(source, cx.now_ns), ..TimeRange::ALL });
        let insert =
            format!("INSERT INTO {table} ({to}{columns}) SELECT {from}{columns} FROM {copy} WHERE {kept}");
        self.insert(session, &cx, &insert).await.map(drop)
    }
}

/// The oldest time that is still worth copying.
pub(super) fn first_kept(relation: &Relation, now_ns: i64) -> i64 {
    let (options, soon_ns) = (&relation.database.options, now_ns.saturating_add(KEEP_MARGIN_NS));
    let policy = relation.schema().and_then(|schema| schema.sole_policy());
    let minutes = match &relation.kind {
        RelationKind::Stable(stable) => {
            return *options.children_times(stable.uid, policy, soon_ns).of_any().start();
        }
        RelationKind::Child { table, .. } | RelationKind::Normal(table) => {
            options.table_keep_minutes(table.stable(), &table.name, policy)
        }
        RelationKind::System { .. } | RelationKind::View(_) => return i64::MIN,
    };
    *options.accepted_ticks_within(minutes, soon_ns).start()
}

pub(super) fn name_and_schema(relation: &Relation) -> Result<(&str, &TableSchema)> {
    match (&relation.kind, relation.schema()) {
        (RelationKind::Stable(stable), Some(schema)) => Ok((&stable.name, schema)),
        (RelationKind::Child { table, .. } | RelationKind::Normal(table), Some(schema)) => {
            Ok((&table.name, schema))
        }
        _ => Err(invariant::broken("only stored tables are copied")),
    }
}

/// The columns of a super table's copy, and their values. Its key tells the children's rows apart.
fn with_table_name(schema: &TableSchema) -> Result<(String, String)> {
    let columns =
        Vec::from_iter(schema.columns.iter().map(|column| ColumnDef { is_key: false, ..column.clone() }));
    let (time, others) =
        columns.split_at_checked(1).ok_or_else(|| invariant::broken("a table has columns"))?;
    let (added, values) = match schema.key() {
        None => ("`_table` VARCHAR(192) COMPOSITE KEY", "tbname".to_owned()),
        Some(key) => {
            let name = quote_name(&key.name);
            let text = if key.data_type.is_string() { name } else { format!("CAST({name} AS VARCHAR(20))") };
            (
                "`_key` VARCHAR(64) COMPOSITE KEY, `_table` VARCHAR(192)",
                format!("CONCAT(MD5(tbname), MD5({text})), tbname"),
            )
        }
    };
    Ok((
        format!("{}, {added}, {}", definitions(time), definitions(others)),
        format!("{}, {values}, {}", names(time), names(others)),
    ))
}

fn names(columns: &[ColumnDef]) -> String {
    Vec::from_iter(columns.iter().map(|column| quote_name(&column.name))).join(", ")
}

fn within(range: TimeRange) -> String {
    format!("_rowts >= {} AND _rowts <= {}", range.first, range.last_inclusive)
}
