//! Copies rows into a normal table before a transaction block drops or deletes them, and writes them back.
//!
//! The copy of a super table's rows has their table's name in one more column.

use std::fmt::Write as _;
use std::sync::Arc;

use model::{ColumnDef, DatabaseInfo, Result, TableSchema, Zone, invariant, quote_name, quote_text};
use query::parser;
use query::source::{Relation, RelationKind, TimeRange};
use vnode::subscribe::COPY_COMMENT;

use super::describe::definitions;
use crate::engine::Engine;
use crate::saved_rows::{BlockId, RowSelection};
use crate::session::{Session, StatementContext};

/// Children that one statement names.
const NAMES_MAX: usize = 1_000;

/// Rows that pass KEEP within this time are not copied, because a write could refuse them.
const KEEP_MARGIN_NS: i64 = 600_000_000_000;

/// Copies rows within one database. What it has written is durable when a call returns, at every `WAL_LEVEL`.
pub(super) struct RowCopier<'a> {
    engine: &'a Engine,
    session: Session,
    database: Arc<DatabaseInfo>,
    cx: StatementContext,
}

/// Which of the selected rows are copied, by their keys in a copy of the same table.
#[derive(Clone, Copy)]
pub(super) enum Keys<'a> {
    All,
    In(&'a str),
    NotIn(&'a str),
}

impl<'a> RowCopier<'a> {
    pub(super) fn new(engine: &'a Engine, session: &Session, database: &Arc<DatabaseInfo>) -> Self {
        let cx = engine.context(Some(database.name.clone()), Zone::UTC).with_all_policies();
        Self { engine, session: session.without_block(), database: Arc::clone(database), cx }
    }

    /// A new name for a copy of `table`.
    pub(super) fn name(&self, table: &str, purpose: &str) -> String {
        // This fits a table's name even if each character has four bytes.
        format!("{table:.40}_{purpose}_{}", self.cx.now_ns)
    }

    /// Creates the empty table `copy` for rows of `source`.
    pub(super) async fn create(&self, source: &Relation, copy: &str, block: BlockId) -> Result<()> {
        let (name, columns) = (name_and_schema(source)?.0, Shape::of(source)?.definitions);
        let comment =
            quote_text(&format!("a copy of rows of {name}, from block {:x}; {COPY_COMMENT}", block.0));
        let create =
            parser::parse(&format!("CREATE TABLE {} ({columns}) COMMENT {comment}", quote_name(copy)))?;
        self.engine.cache.guard(self.engine.define_with_note(&self.session, &self.cx, create)).await.map(drop)
    }

    /// Adds rows to `copy`, and returns their number.
    pub(super) async fn fill(&self, copy: &str, rows: &RowSelection, keys: Keys<'_>) -> Result<u64> {
        let (name, schema) = name_and_schema(&rows.relation)?;
        let Shape { values, same_key, .. } = Shape::of(&rows.relation)?;
        let join = match keys {
            Keys::All => String::new(),
            Keys::In(other) => format!("LEFT SEMI JOIN {} b ON {same_key}", quote_name(other)),
            Keys::NotIn(other) => format!("LEFT ANTI JOIN {} b ON {same_key}", quote_name(other)),
        };
        // Without a list, INSERT would not take a hidden key.
        let list =
            schema.hidden_key().map(|_| format!("({})", names("", &schema.columns))).unwrap_or_default();
        let (copy, table, within) = (quote_name(copy), quote_name(name), within(schema, rows.range)?);
        let insert =
            format!("INSERT INTO {copy} {list} SELECT {values} FROM {table} a {join} WHERE {within}");
        let mut copied = 0;
        match &rows.children {
            None => copied = self.insert(&insert).await?,
            Some(children) => {
                for names in children.chunks(NAMES_MAX) {
                    let names = Vec::from_iter(names.iter().map(|name| quote_text(name))).join(", ");
                    copied += self.insert(&format!("{insert} AND a.tbname IN ({names})")).await?;
                }
            }
        }
        self.sync().await.map(|()| copied)
    }

    /// Writes the rows of `copy` to `target`.
    pub(super) async fn write_back(&self, copy: &Relation, target: &Relation) -> Result<()> {
        let (copy, schema) = name_and_schema(copy)?;
        let is_stable = matches!(target.kind, RelationKind::Stable(_));
        let own = schema.columns.iter().filter(|it| !(is_stable && [KEY, TABLE].contains(&it.name.as_str())));
        let columns = names("", own);
        let (to, from) = if is_stable { ("tbname, ", format!("`{TABLE}`, ")) } else { ("", String::new()) };
        let kept = within(schema, TimeRange { first: first_kept(target, self.cx.now_ns), ..TimeRange::ALL })?;
        let (copy, table) = (quote_name(copy), quote_name(name_and_schema(target)?.0));
        self.insert(&format!(
            "INSERT INTO {table} ({to}{columns}) SELECT {from}{columns} FROM {copy} a WHERE {kept}"
        ))
        .await?;
        self.sync().await
    }

    async fn insert(&self, sql: &str) -> Result<u64> {
        Ok(self.engine.insert(&self.session, &self.cx, sql).await?.rows)
    }

    async fn sync(&self) -> Result<()> {
        if self.database.options.wal.acknowledges_after_sync() {
            return Ok(());
        }
        self.engine.sync_database(Arc::clone(&self.database)).await.map(drop)
    }
}

/// The column of a super table's copy that has the name of a row's table.
const TABLE: &str = "_table";
/// The key of that copy, if the super table has a key of its own.
const KEY: &str = "_key";

/// The SQL that maps the rows of a table `a` to those of its copy `b`.
struct Shape {
    definitions: String,
    values: String,
    same_key: String,
}

impl Shape {
    fn of(source: &Relation) -> Result<Self> {
        let (_, schema) = name_and_schema(source)?;
        let equal = |column: &ColumnDef| format!("a.{0} = b.{0}", quote_name(&column.name));
        let mut same_key =
            Vec::from_iter(schema.columns.first().into_iter().chain(schema.key()).map(equal)).join(" AND ");
        if !matches!(source.kind, RelationKind::Stable(_)) {
            return Ok(Self {
                definitions: definitions(&schema.columns),
                values: names("a.", &schema.columns),
                same_key,
            });
        }
        let _ = write!(same_key, " AND a.tbname = b.`{TABLE}`");
        let columns =
            Vec::from_iter(schema.columns.iter().map(|column| ColumnDef { is_key: false, ..column.clone() }));
        let (time, others) =
            columns.split_at_checked(1).ok_or_else(|| invariant::broken("a table has columns"))?;
        // The copy's key tells the children's rows apart.
        let (added, values) = match schema.key() {
            None => (format!("`{TABLE}` VARCHAR(192) COMPOSITE KEY"), "a.tbname".to_owned()),
            Some(key) => {
                let name = names("a.", [key]);
                let text =
                    if key.data_type.is_string() { name } else { format!("CAST({name} AS VARCHAR(20))") };
                (
                    format!("`{KEY}` VARCHAR(64) COMPOSITE KEY, `{TABLE}` VARCHAR(192)"),
                    format!("CONCAT(MD5(a.tbname), MD5({text})), a.tbname"),
                )
            }
        };
        Ok(Self {
            definitions: format!("{}, {added}, {}", definitions(time), definitions(others)),
            values: format!("{}, {values}, {}", names("a.", time), names("a.", others)),
            same_key,
        })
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

fn names<'a>(prefix: &str, columns: impl IntoIterator<Item = &'a ColumnDef>) -> String {
    Vec::from_iter(columns.into_iter().map(|column| format!("{prefix}{}", quote_name(&column.name))))
        .join(", ")
}

/// The condition on the time of the table `a`.
fn within(schema: &TableSchema, range: TimeRange) -> Result<String> {
    let time = names("a.", [schema.columns.first().ok_or_else(|| invariant::broken("a table has columns"))?]);
    Ok(format!("{time} >= {} AND {time} <= {}", range.first, range.last_inclusive))
}
