//! The note of SET TAG on the final results that keep the old value.
//!
//! A stream cannot tell a new name from a move, so the note gives the statement that renames them.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::service::Purpose;
use engine::{Session, StatementContext};
use futures::future::BoxFuture;
use model::stream::Stream;
use model::{DatabaseId, Result, SqlDialect, TableInfo, TableKind, Value, quote_text};
use query::parser::{parse_create_stream, parse_query};
use query::stream::{FittedPlan, TagOrigin, analyze};

use crate::service::Streams;
use crate::stored_rows;

/// The most statements for one stream. Each takes two queries.
const STATEMENTS_MAX: usize = 100;

/// Source tables whose keys have changed in the same way.
struct Rename<'a> {
    keys: Vec<Key<'a>>,
    tables: Vec<&'a str>,
}

#[derive(Debug)]
struct Key<'a> {
    source_tag: &'a str,
    target_tag: &'a str,
    old: &'a Value,
    new: &'a Value,
}

/// A source table before and after the statement.
type Change<'a> = (&'a TableInfo, &'a TableInfo);

impl Streams {
    /// The lines of the note on a SET TAG that has changed the tables `before`. A failed lookup only omits them.
    #[inline(never)]
    pub fn retag_notes<'a>(
        &'a self,
        session: &'a Session,
        dialect: SqlDialect,
        database: DatabaseId,
        before: &'a [Arc<TableInfo>],
    ) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let names = Vec::from_iter(before.iter().map(|table| (database, table.name.as_str())));
            let after = self.engine.lookup_tables(&names).await.unwrap_or_default();
            let mut notes = Vec::new();
            for stream in self.engine.mnode().streams().await.unwrap_or_default() {
                let is_read = |table: &TableInfo| {
                    table.stable() == Some(stream.source_relation())
                        && stream.source_child().is_none_or(|child| child == table.uid)
                };
                let pairs =
                    before.iter().zip(&after).filter_map(|(old, new)| Some((&**old, new.as_deref()?)));
                let changes = Vec::from_iter(pairs.filter(|(old, _)| is_read(old)));
                let is_seen = self.engine.metadata().privileges(&session.user).sees_stream(&stream);
                if is_seen && !changes.is_empty() {
                    notes.extend(self.retag_note(session, dialect, &stream, &changes).await.ok().flatten());
                }
            }
            notes
        })
    }

    async fn retag_note(
        &self,
        session: &Session,
        dialect: SqlDialect,
        stream: &Stream,
        changes: &[Change<'_>],
    ) -> Result<Option<String>> {
        let Some(final_until) = stream.progress.final_until else { return Ok(None) };
        let cx = self.engine.context(stream.database.clone(), stream.time_zone()?);
        let metadata = self.engine.metadata();
        let source_database = metadata.catalog().database(&stream.source_database)?;
        let target_database = metadata.catalog().database(&stream.target_database)?;
        let (Some(source), Some(target)) = (
            source_database.stable_by_uid(stream.source_relation()),
            target_database.stable_by_uid(stream.target_uid),
        ) else {
            return Ok(None);
        };
        let create = parse_create_stream(&stream.sql)?;
        let relations = self.engine.relations(session, &cx, &create.query, Purpose::Read).await?;
        let (planner, precision) =
            (self.engine.plan_session(session, &cx), target_database.info.options.precision);
        let (schema, key_tags) = (Arc::clone(&target.schema), stream.key_tags.clone());
        let fit = async move { analyze(&create, &relations, &planner)?.refit(&schema, precision, &key_tags) };
        let plan: FittedPlan = self.engine.on_query_thread(fit).await?;

        let mut copied = Vec::new();
        for (origin, def) in plan.tag_origins().into_iter().zip(&target.schema.tags) {
            if let TagOrigin::Named(name) = origin
                && let Some((position, _)) = source.schema.tag(name)
            {
                copied.push((position, name, def.name.as_str()));
            }
        }
        let renames = renames(&copied, changes);
        let source_name = table_name(&stream.source_database, &stream.source_table, SqlDialect::Tdengine);
        let target_name = |dialect| table_name(&stream.target_database, &stream.target_table, dialect);
        let mut lines = Vec::new();
        for rename in renames.iter().take(STATEMENTS_MAX) {
            let old_tables = format!("(SELECT TAGS tbname FROM {source_name} WHERE {})", rename.in_source());
            // Only if no table is left with the old value can all its results have the new one.
            let is_whole = self.count_of(session, &cx, &old_tables).await? == 0
                && renames.iter().filter(|other| other.shares_old_value(rename)).count() == 1;
            let table_tag = plan.table_tag().filter(|_| !is_whole);
            if !is_whole && table_tag.is_none() {
                continue;
            }
            let finals = format!(
                "{} WHERE {} AND _rowts < {final_until}",
                target_name(SqlDialect::Tdengine),
                rename.in_target(table_tag, SqlDialect::Tdengine)
            );
            if self.count_of(session, &cx, &finals).await? > 0 {
                let (values, condition) = (rename.assignments(dialect), rename.in_target(table_tag, dialect));
                lines.push(format!(
                    "ALTER TABLE USING {} SET TAG {values} WHERE {condition};",
                    target_name(dialect)
                ));
            }
        }
        if lines.is_empty() {
            return Ok(None);
        }
        if renames.len() > STATEMENTS_MAX {
            lines.push(format!("and likewise for {} more values", renames.len() - STATEMENTS_MAX));
        }
        Ok(Some(format!(
            "the final results of {} keep the old value; if this is a new name and not a move, rename them with\n{}",
            stream.name,
            lines.join("\n")
        )))
    }

    async fn count_of(&self, session: &Session, cx: &StatementContext, from: &str) -> Result<u64> {
        let query = parse_query(&format!("SELECT COUNT(*) FROM {from}"))?;
        stored_rows::count(&self.engine, session, cx, query).await
    }
}

/// `copied` has the position and name of each source tag that the target has, and its name there.
fn renames<'a>(copied: &[(usize, &'a str, &'a str)], changes: &[Change<'a>]) -> Vec<Rename<'a>> {
    let tag = |table: &'a TableInfo, position: usize| match &table.kind {
        TableKind::Child { tags, .. } => tags.get(position),
        TableKind::Normal { .. } => None,
    };
    let mut by_keys = BTreeMap::new();
    for &(before, after) in changes {
        let keys = Vec::from_iter(copied.iter().filter_map(|&(position, source_tag, target_tag)| {
            let (old, new) = (tag(before, position)?, tag(after, position)?);
            (old != new).then_some(Key { source_tag, target_tag, old, new })
        }));
        if !keys.is_empty() {
            // Values have no order of their own.
            let rename = by_keys.entry(format!("{keys:?}")).or_insert(Rename { keys, tables: Vec::new() });
            rename.tables.push(before.name.as_str());
        }
    }
    by_keys.into_values().collect()
}

impl Rename<'_> {
    fn shares_old_value(&self, other: &Self) -> bool {
        let is_same = |a: &Key<'_>, b: &Key<'_>| a.source_tag == b.source_tag && a.old == b.old;
        self.keys.iter().any(|key| other.keys.iter().any(|other| is_same(key, other)))
    }

    /// The condition for the source tables that still have the old values.
    fn in_source(&self) -> String {
        let parts = self.keys.iter().map(|key| equality(key.source_tag, key.old, SqlDialect::Tdengine));
        Vec::from_iter(parts).join(" AND ")
    }

    /// The condition for the children with the old values. With `table_tag`, only for those of its tables.
    fn in_target(&self, table_tag: Option<&str>, dialect: SqlDialect) -> String {
        let tables = table_tag.map(|tag| {
            let names = Vec::from_iter(self.tables.iter().map(|name| text(name, dialect)));
            format!("{} IN ({})", dialect.quote_name(tag), names.join(", "))
        });
        let parts = self.keys.iter().map(|key| equality(key.target_tag, key.old, dialect));
        Vec::from_iter(parts.chain(tables)).join(" AND ")
    }

    fn assignments(&self, dialect: SqlDialect) -> String {
        let assign =
            |key: &Key<'_>| format!("{} = {}", dialect.quote_name(key.target_tag), literal(key.new, dialect));
        Vec::from_iter(self.keys.iter().map(assign)).join(", ")
    }
}

fn table_name(database: &str, table: &str, dialect: SqlDialect) -> String {
    format!("{}.{}", dialect.quote_name(database), dialect.quote_name(table))
}

fn equality(tag: &str, value: &Value, dialect: SqlDialect) -> String {
    match value {
        Value::Null => format!("{} IS NULL", dialect.quote_name(tag)),
        _ => format!("{} = {}", dialect.quote_name(tag), literal(value, dialect)),
    }
}

fn literal(value: &Value, dialect: SqlDialect) -> String {
    match value {
        Value::Text(value) => text(value, dialect),
        Value::Bytes(_) => format!("'{value}'"),
        // `Value` prints a fixed number of decimals.
        Value::Float(number) => format!("{:?}", f64::from(*number)),
        Value::Double(number) => format!("{number:?}"),
        _ => value.to_string(),
    }
}

fn text(text: &str, dialect: SqlDialect) -> String {
    match dialect {
        SqlDialect::Tdengine => quote_text(text),
        SqlDialect::Standard => format!("'{}'", text.replace('\'', "''")),
    }
}
