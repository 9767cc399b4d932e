//! The new stream of a view that is replaced. It must write the same rows, because final results cannot be computed again.

use compute::session::Session;
use compute::source::{Relation, Relations};
use model::limits::check_columns;
use model::stream::Stream;
use model::{Code, ColumnDef, DataType, Error, Result, TableSchema, Value, quote_name, quote_text};
use sql::ast::{CreateMaterializedView, CreateStream, Expr, ObjectName, PartitionBy, Select, Window};
use sql::parser::parse_create_stream;

use super::grids::grid_of;
use super::{ViewStream, dialect_select, resolve, translate};
use crate::stream::analyze::{analyze, source_table};
use crate::stream::refusals::check_clauses;
use crate::stream::retype::holds;
use crate::stream::source::Source;
use crate::stream::target::storable;
use crate::stream::{StreamPlan, with_stored_side};

/// What replaces the stream of a view.
#[derive(Debug)]
pub struct Replacement {
    /// The statement to store.
    pub sql: String,
    /// The names of the source's columns and tags that it uses.
    pub source_columns: Vec<String>,
    /// The columns that the view must get first.
    pub added: Vec<(String, DataType)>,
    /// The columns that must become longer first.
    pub widened: Vec<(String, DataType)>,
}

/// Translates `view`, which replaces the view with the stream `old` and the schema `target`.
///
/// # Errors
/// Those of [`translate_view`](super::translate_view), and if the source, the zone, the windows or the keys differ, a column is
/// missing, or a column cannot hold its new values.
pub fn translate_replacement(
    view: &CreateMaterializedView,
    old: &Stream,
    target: &TableSchema,
    relations: &Relations,
    session: &Session,
) -> Result<Replacement> {
    let (old_create, old_zone) = (parse_create_stream(&old.sql)?, old.time_zone()?);
    let old_select = check_clauses(&old_create.query)?.0;
    let session = Session { zone: view.zone.unwrap_or(old_zone), ..session.clone() };
    let mut select = dialect_select(view, relations, &session)?;
    let relation = relations.get(&select.from)?;
    check_source(old, relation)?;
    let source = source_table(&select.from, select.alias.as_deref(), relations, &session)?;

    // The names of the view's child tables depend on the order of the keys.
    let mut keys = select.keys.clone();
    keys.sort_by_cached_key(|key| {
        let expr = resolve(key, &select, &source).expr;
        old_select.partition_by.iter().position(|old| source.is_same(&old.expr, &expr))
    });
    select.keys = keys;
    let ViewStream { mut create, zone, mut plan, .. } =
        translate(view, &select, &old.target_database, relations, &session)?;
    if zone != old_zone {
        return Err(changed("time zone", &format!("name the zone {} or none", quote_text(&old.zone))));
    }
    check_windows(old, old_select, &plan)?;
    check_keys(&old_create, &create, &source)?;
    check_no_column_is_lost(&written_columns(old, &old_create, target, relation, &session), &plan)?;

    let source_columns = create.source_columns(source.schema);
    let mut replacement =
        Replacement { sql: String::new(), source_columns, added: Vec::new(), widened: Vec::new() };
    let target = replacement.extend(target, &plan)?;
    let precision = plan.precision;
    plan.match_by_name(&mut create, &target)?;
    plan.fit(&target, precision)?;
    Ok(Replacement { sql: with_stored_side(create)?.sql, ..replacement })
}

impl Replacement {
    /// Lists what `target` lacks for the results of `plan`, and returns it with those changes.
    fn extend(&mut self, target: &TableSchema, plan: &StreamPlan) -> Result<TableSchema> {
        let mut extended = target.clone();
        for output in plan.outputs.list.iter().skip(1) {
            let (name, needed) = (&output.name, storable(output.data_type));
            let Some(column) = extended.columns.iter_mut().skip(1).find(|column| column.name == *name) else {
                if target.column(name).is_some() || target.tag(name).is_some() {
                    return Err(Error::with(Code::DuplicateColumn, name).hint("rename the result with AS"));
                }
                extended.columns.push(ColumnDef::column(target.next_column_id, name, needed));
                self.added.push((name.clone(), needed));
                continue;
            };
            let held = column.data_type;
            if held.widens_to(needed) {
                column.data_type = needed;
                self.widened.push((name.clone(), needed));
            } else if !(holds(held, needed)
                || needed.widens_to(held)
                || output.expr == Expr::Literal(Value::Null))
            {
                let detail = format!("{name} is {held} and cannot hold the new values, which are {needed}");
                return Err(Error::with(Code::StreamTargetInvalid, detail)
                    .hint("first change its type with ALTER STABLE .. MODIFY COLUMN, or convert the values with CAST"));
            }
        }
        check_columns(extended.columns.iter().map(ColumnDef::named), None)?;
        Ok(extended)
    }
}

fn check_source(old: &Stream, relation: &Relation) -> Result<()> {
    if relation.uids() == Some((old.source_relation(), old.source_child()))
        && relation.database.name == old.source_database
    {
        return Ok(());
    }
    Err(changed("source table", &format!("read the table {} that it was created on", old.source_table)))
}

fn check_windows(old: &Stream, old_select: &Select, plan: &StreamPlan) -> Result<()> {
    if grid_of(old, old_select, plan.precision)? != plan.grid {
        return Err(changed("windows", "use those that SHOW CREATE MATERIALIZED VIEW prints"));
    }
    let closes_right = old_select.window.as_ref().is_some_and(Window::closes_right);
    if closes_right != plan.closes_right() {
        let side = if closes_right { "right" } else { "left" };
        return Err(changed("closed side", &format!("write WITH (closed = '{side}')")));
    }
    Ok(())
}

fn check_keys(old: &CreateStream, new: &CreateStream, source: &Source<'_>) -> Result<()> {
    let (old_keys, keys) =
        (&check_clauses(&old.query)?.0.partition_by, &check_clauses(&new.query)?.0.partition_by);
    let is_same = |(old, new): (&PartitionBy, &PartitionBy)| {
        old.alias == new.alias && source.is_same(&old.expr, &new.expr)
    };
    if old_keys.len() == keys.len() && old_keys.iter().zip(keys).all(is_same) && old.subtable == new.subtable
    {
        return Ok(());
    }
    Err(changed("keys", "use those that SHOW CREATE MATERIALIZED VIEW prints, with the same names"))
}

/// The columns apart from the timestamp that `old` writes. All of them if its query has become invalid.
fn written_columns<'a>(
    old: &Stream,
    create: &CreateStream,
    target: &'a TableSchema,
    source: &Relation,
    session: &Session,
) -> Vec<&'a str> {
    let mut relations = Relations::new();
    relations.insert(ObjectName::new(Some(&old.source_database), &old.source_table), source.clone());
    let plan = analyze(create, &relations, session).ok();
    let sources = plan.as_ref().and_then(|plan| plan.column_sources(target, true).ok());
    let is_written =
        |index: usize| sources.as_ref().is_none_or(|all| all.get(index).is_some_and(Option::is_some));
    let columns = target.columns.iter().enumerate().skip(1).filter(|(index, _)| is_written(*index));
    columns.map(|(_, column)| column.name.as_str()).collect()
}

/// A column that the query no longer fills would keep values that later writes make wrong.
fn check_no_column_is_lost(written: &[&str], plan: &StreamPlan) -> Result<()> {
    let is_selected = |name: &str| plan.outputs.list.iter().skip(1).any(|output| output.name == name);
    let Some(name) = written.iter().find(|name| !is_selected(name)) else { return Ok(()) };
    let text = format!("OR REPLACE cannot drop the column {name} of a materialized view");
    Err(Error::text(Code::InvalidOperation, text)
        .hint(format!("select it too; NULL AS {} empties it, except in final windows", quote_name(name))))
}

fn changed(part: &str, remedy: &str) -> Error {
    Error::text(Code::InvalidOperation, format!("OR REPLACE cannot change the {part} of a materialized view"))
        .hint(format!("{remedy}, or create a new view"))
}
