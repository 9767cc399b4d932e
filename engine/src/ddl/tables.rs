//! CREATE TABLE and DROP TABLE.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use model::tag_digest::is_server_tag;
use model::{
    Code, DatabaseId, DatabaseInfo, Error, Result, Retry, StableInfo, Value, VgroupId, VgroupOutcomes,
};
use query::ast::{self, ColumnSpec, CreateChild, ObjectName, TableOptions};
use query::literal::{LiteralContext, parse_tag};
use routing::layout::vgroup_for;
use vnode::{CreateTable, CreateTableKind, DropTable, TableDdl};

use crate::engine::Engine;
use crate::privileges::writable;
use crate::session::{Session, StatementContext};

impl Engine {
    pub(super) fn create_normal<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        if_not_exists: bool,
        name: &'a ObjectName,
        columns: Vec<ColumnSpec>,
        options: TableOptions,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let metadata = self.cache.metadata();
            let database = writable(&metadata, &session.user, cx.database_of(name)?)?;
            if database.stables.contains_key(&name.name) {
                return Err(Error::with(Code::TableExists, &name.name));
            }
            database.check_no_view(&name.name)?;
            let table = CreateTable {
                name: name.name.clone(),
                if_not_exists,
                kind: CreateTableKind::Normal(ast::first_schema(columns, Vec::new())),
                ttl_days: options.ttl_days.unwrap_or(0),
                comment: options.comment,
            };
            self.define_table(session, Arc::clone(&database.info), &name.name, TableDdl::Create(vec![table]))
                .await
        })
    }

    /// Sends `ddl` to the vgroup of the table `name`.
    #[inline(never)]
    pub fn define_table<'a>(
        &'a self,
        session: &'a Session,
        mut database: Arc<DatabaseInfo>,
        name: &'a str,
        ddl: TableDdl,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let ddl = ddl.under(session.fence);
            loop {
                let vgroup = vgroup_for(&database, name)?;
                match async { self.vnode(vgroup)?.define(ddl.clone(), session.origin).await }.await {
                    Ok(()) => return Ok(()),
                    Err(error) => database = self.await_new_layout(&database, error).await?,
                }
            }
        })
    }

    /// Creates child tables with one WAL record for each vgroup.
    pub(super) fn create_children<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        children: Vec<CreateChild>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let metadata = self.cache.metadata();
            let mut tables = Vec::with_capacity(children.len());
            for child in children {
                let database_name = cx.database_of(&child.name)?;
                let database = writable(&metadata, &session.user, database_name)?;
                if child.stable.database.is_some() && cx.database_of(&child.stable)? != database_name {
                    return Err(Error::of(Code::OtherDatabase));
                }
                let Some(stable) = database.stables.get(&child.stable.name) else {
                    return Err(self.no_such_table(database_name, &child.stable).await);
                };
                if database.stables.contains_key(&child.name.name) {
                    return Err(Error::with(Code::TableExists, &child.name.name));
                }
                database.check_no_view(&child.name.name)?;
                let literals = LiteralContext::new(database.info.options.precision, cx.zone, cx.now_ns);
                let tags = child_tags(stable, child.tag_names.as_deref(), &child.values, &literals)?;
                model::limits::check_tag_values(&stable.schema.tags, &tags)
                    .map_err(|error| error.about(format_args!("table={}", child.name.name)))?;
                let table = CreateTable {
                    name: child.name.name,
                    if_not_exists: child.if_not_exists,
                    kind: CreateTableKind::Child { stable: stable.uid, tags },
                    ttl_days: child.options.ttl_days.unwrap_or(0),
                    comment: child.options.comment,
                };
                tables.push((database.info.id, table));
            }
            // Checked first, so that a duplicate name does not leave the statement applied in some vgroups only.
            let must_be_new = tables.iter().filter(|(_, table)| !table.if_not_exists);
            let must_be_new =
                Vec::from_iter(must_be_new.map(|(database, table)| (*database, table.name.as_str())));
            if let Some(existing) = self.lookup_tables(&must_be_new).await?.into_iter().flatten().next() {
                return Err(Error::with(Code::TableExists, &existing.name));
            }
            self.define_parts(session, tables, |table| &table.name, TableDdl::Create, Retry::CreateTables)
                .await
        })
    }

    /// Runs each vgroup's part of a statement to completion, even if another part fails. The part of a vgroup that has
    /// been split is divided again.
    pub(crate) async fn define_parts<T: Clone>(
        &self,
        session: &Session,
        mut tables: Vec<(DatabaseId, T)>,
        name_of: fn(&T) -> &str,
        to_ddl: impl Fn(Vec<T>) -> TableDdl,
        retry: Retry,
    ) -> Result<()> {
        let mut outcomes = VgroupOutcomes::default();
        while !tables.is_empty() {
            let mut parts: BTreeMap<VgroupId, (Arc<DatabaseInfo>, Vec<T>)> = BTreeMap::new();
            for (database, table) in std::mem::take(&mut tables) {
                let layout = self.cache.layout(database)?;
                let vgroup = vgroup_for(&layout, name_of(&table))?;
                parts.entry(vgroup).or_insert((layout, Vec::new())).1.push(table);
            }
            let mut running = Vec::with_capacity(parts.len());
            for (&vgroup, (layout, part)) in &parts {
                let (vnode, ddl) =
                    (self.route_part(layout, vgroup)?, to_ddl(part.clone()).under(session.fence));
                running.push(async move { vnode?.define(ddl, session.origin).await });
            }
            for (outcome, (vgroup, (layout, part))) in join_all(running).await.into_iter().zip(parts) {
                match outcome {
                    Ok(()) => outcomes.record(vgroup, Ok(0)),
                    Err(error) => match self.await_new_layout(&layout, error).await {
                        Ok(_) => tables.extend(part.into_iter().map(|table| (layout.id, table))),
                        Err(error) => outcomes.fail([vgroup], error),
                    },
                }
            }
        }
        outcomes.finish(retry).map(drop)
    }

    pub(super) fn drop_tables<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        tables: Vec<ast::DropTable>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let metadata = self.cache.metadata();
            let mut names = Vec::with_capacity(tables.len());
            for ast::DropTable { name, if_exists, .. } in &tables {
                let database = writable(&metadata, &session.user, cx.database_of(name)?)?;
                match database.stables.contains_key(&name.name) {
                    true if tables.len() == 1 => {
                        return self.drop_stable(session, cx, name, *if_exists).await;
                    }
                    true => return Err(Error::of(Code::DropStableInBatch)),
                    false => names.push((database.info.id, name.name.as_str())),
                }
                self.hooks.check_drop(&database.info.name, Some(name.name.as_str())).await?;
            }
            let found = self.lookup_tables(&names).await?;
            let mut drops = Vec::with_capacity(tables.len());
            for ((table, (database, name)), found) in tables.iter().zip(names).zip(&found) {
                if found.is_some() {
                    drops.push((database, DropTable { name: name.to_owned(), if_exists: table.if_exists }));
                } else if !table.if_exists || self.is_view(cx.database_of(&table.name)?, name) {
                    return Err(self.no_such_table(cx.database_of(&table.name)?, &table.name).await);
                }
            }
            let outcome = self
                .define_parts(session, drops, |table| &table.name, TableDdl::Drop, Retry::DropTables)
                .await;
            let found = Vec::from_iter(found.into_iter().flatten());
            if outcome.is_ok() {
                Box::pin(self.forget_table_grants(session, &found)).await;
            }
            // Also after an error, because some vgroups may have dropped their tables.
            if let Ok(hooks) = self.hooks.get() {
                hooks.tables_dropped(&found).await;
            }
            outcome
        })
    }
}

/// A child's tags in the super table's order; those not named are NULL.
fn child_tags(
    stable: &StableInfo,
    names: Option<&[String]>,
    literals: &[ast::TagLiteral],
    context: &LiteralContext,
) -> Result<Vec<Value>> {
    let tags = &stable.schema.tags;
    let mut values = vec![Value::Null; tags.len()];
    let places: Vec<usize> = match names {
        None => (0..tags.len()).collect(),
        Some(names) => names
            .iter()
            .map(|name| {
                stable.schema.tag(name).map(|(at, _)| at).ok_or_else(|| Error::with(Code::InvalidTag, name))
            })
            .collect::<Result<_>>()?,
    };
    let omits_server_tags = names.is_none()
        && tags.get(literals.len()..).is_some_and(|rest| rest.iter().all(|tag| is_server_tag(&tag.name)));
    if places.len() != literals.len() && !omits_server_tags {
        let counts = match names {
            Some(names) => format!("{} tags are named", names.len()),
            None => {
                let names: Vec<_> = tags.iter().map(|tag| tag.name.as_str()).collect();
                format!("{} has the tags {}", stable.name, names.join(", "))
            }
        };
        let error = Error::of(Code::TagsNotMatched);
        return Err(error.hint(format!("values given: {}; {counts}", literals.len())));
    }
    for (&place, literal) in places.iter().zip(literals) {
        if let (Some(value), Some(tag)) = (values.get_mut(place), tags.get(place)) {
            *value = parse_tag(tag.data_type, literal, &tag.name, context)?;
        }
    }
    Ok(values)
}
