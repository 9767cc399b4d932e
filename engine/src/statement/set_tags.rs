//! SET TAG of several child tables. All new values are computed and checked before the first is written.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::points::is_series_name;
use model::{
    Code, DataType, DatabaseId, DatabaseInfo, Error, Precision, Result, Retry, StableInfo, TableInfo,
    TableKind, TableUid, Value, Zone,
};
use query::ast::{Expr, NewTag, ObjectName, SetTags, TagLiteral};
use query::function::pattern::Replacer;
use query::literal::{LiteralContext, Raw, parse_tag, parse_value};
use query::plan::plan_delete;
use query::source::{Relation, RelationKind, TableListRequest, TimeRange};
use vnode::record::{TagReplacement, TagsUsing};
use vnode::{ChildTags, TableDdl};

use super::retag_impact::OldTags;
use crate::ddl::{find_tag, no_tags};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::privileges::writable;
use crate::request_memory::RequestMemory;
use crate::select::Purpose;
use crate::session::{Session, StatementContext};

/// The children of one round of WAL records. With the longest tags, a record then has about 8 MiB.
const ROUND_CHILDREN: usize = 256;
/// The tables that are listed with one request.
const PAGE_TABLES: usize = 1_024;

/// How `ALTER TABLE USING` sets one tag.
enum Assignment {
    Constant(Value),
    Replace { position: usize, data_type: DataType, replacer: Replacer },
}

impl Engine {
    pub(super) fn set_tags<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        change: SetTags,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            match change {
                SetTags::Listed(tables) => {
                    let children = self.listed_changes(session, cx, &tables).await?;
                    self.write_tags(session, cx, children, None).await
                }
                SetTags::Filtered { stable, tags, filter } => {
                    self.set_tags_using(session, cx, &stable, &tags, filter.as_ref()).await
                }
            }
        })
    }

    /// One change for each table. The tags of a table that is named again are appended, so the later value wins.
    async fn listed_changes(
        &self,
        session: &Session,
        cx: &StatementContext,
        tables: &[(ObjectName, Vec<(String, TagLiteral)>)],
    ) -> Result<Vec<(DatabaseId, ChildTags)>> {
        let metadata = self.cache.metadata();
        let (mut databases, mut names) = (Vec::new(), Vec::new());
        for (name, _) in tables {
            let database = writable(&metadata, &session.user, cx.database_of(name)?)?;
            if database.stables.contains_key(&name.name) {
                return Err(Error::with(Code::InvalidAlter, &name.name)
                    .hint("name a child table, or write ALTER TABLE USING")
                    .or_at(name.at.0));
            }
            databases.push(database);
            names.push((database.info.id, name.name.as_str()));
        }
        let found = self.lookup_tables(&names).await?;
        let mut children = BTreeMap::new();
        for (((name, tags), database), table) in tables.iter().zip(databases).zip(found) {
            let Some(table) = table else { return Err(self.no_such_table(&database.info.name, name).await) };
            let TableKind::Child { stable, .. } = &table.kind else { return Err(no_tags().or_at(name.at.0)) };
            let stable = database
                .stable_by_uid(*stable)
                .ok_or_else(|| Error::with(Code::TableNotExist, &name.name))?;
            self.mark_retagged(session, &database.info.name, stable, Some(table.name.as_str())).await?;
            let literals = LiteralContext::new(database.info.options.precision, cx.zone, cx.now_ns);
            let child = children.entry((database.info.id, table.uid)).or_insert_with(|| ChildTags {
                name: table.name.clone(),
                uid: table.uid,
                values: Vec::new(),
            });
            for (tag, literal) in tags {
                let value = find_tag(stable, tag)
                    .and_then(|(_, found)| parse_tag(found.data_type, literal, tag, &literals));
                child.values.push((tag.clone(), value.map_err(|error| error.or_at(name.at.0))?));
            }
        }
        Ok(children.into_iter().map(|((database, _), child)| (database, child)).collect())
    }

    async fn set_tags_using(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
        tags: &[(String, NewTag)],
        filter: Option<&Expr>,
    ) -> Result<Outcome> {
        self.require_write(session, cx.database_of(name)?)?;
        let replacements = replacements(tags);
        if !replacements.is_empty() {
            // Whether a replacement fits tells something about the old value.
            self.require_read(session, cx.database_of(name)?)?;
        }
        let relation = self.relation(session, cx, name, Purpose::Delete).await?;
        let RelationKind::Stable(stable) = &relation.kind else {
            return Err(Error::with(Code::StableNotExist, &name.name)
                .hint("USING names a super table")
                .or_at(name.at.0));
        };
        let literals = || LiteralContext::new(relation.database.options.precision, cx.zone, cx.now_ns);
        let assign = |(tag, value): &(String, NewTag)| {
            Ok((tag.clone(), Assignment::new(stable, tag, value, &literals())?))
        };
        let assignments = tags.iter().map(assign).collect::<Result<Vec<_>>>()?;
        let (mut children, mut memory) = (Vec::new(), self.reserve_request(0).await?);
        let request = self.children_request(session, cx, &relation, stable.uid, filter)?;
        if let Some(request) = &request {
            let mut layout = Arc::clone(&relation.database);
            children = loop {
                match self.select_changes(&layout, request, &assignments, &mut memory).await {
                    Ok(children) => break children,
                    Err(error) => layout = self.await_new_layout(&layout, error).await?,
                }
            };
        }
        // Earlier releases of `tidemark import` use a condition that is always false to mark the super table as retagged without changing a
        // tag.
        if request.is_none() || children.iter().any(|(_, child)| is_series_name(stable, &child.name)) {
            self.mark_retagged(session, &relation.database.name, stable, None).await?;
        }
        let using = TagsUsing { stable: stable.name.clone(), replacements };
        let is_empty = children.is_empty();
        let outcome = self.write_tags(session, cx, children, Some(using)).await?;
        Ok(if is_empty { Outcome::Noted("no child table matches".to_owned()) } else { outcome })
    }

    /// The children for which `filter` holds. `None` if it is always false.
    fn children_request(
        &self,
        session: &Session,
        cx: &StatementContext,
        relation: &Relation,
        stable: TableUid,
        filter: Option<&Expr>,
    ) -> Result<Option<TableListRequest>> {
        let refusal = || {
            Error::with(Code::InvalidAlter, "the condition must select child tables")
                .hint("compare tags and tbname with constants of their types")
        };
        // A DELETE without a time range selects child tables in the same way, so its planner is reused.
        let plan = plan_delete(filter, relation, &self.plan_session(session, cx))
            .map_err(|error| if error.code() == Code::DeleteWhere { refusal() } else { error })?;
        if plan.range.is_empty() {
            return Ok(None);
        }
        if plan.range == TimeRange::ALL {
            Ok(Some(TableListRequest { stable, filter: plan.children }))
        } else {
            Err(refusal())
        }
    }

    async fn select_changes(
        &self,
        layout: &DatabaseInfo,
        request: &TableListRequest,
        assignments: &[(String, Assignment)],
        memory: &mut RequestMemory,
    ) -> Result<Vec<(DatabaseId, ChildTags)>> {
        let (mut children, mut bytes) = (Vec::new(), 0);
        for &vgroup in &layout.vgroups {
            let vnode = self.vnode(vgroup)?;
            let mut uids = vnode.select_children(request.clone()).await?;
            uids.sort_unstable();
            let mut rest = uids.as_slice();
            while let Some(&first) = rest.first() {
                let page = vnode.list_tables(first, PAGE_TABLES).await?;
                let Some(last) = page.last().map(|table| table.uid) else { break };
                for table in page.iter().filter(|table| rest.binary_search(&table.uid).is_ok()) {
                    let child = child_tags(table, assignments)?;
                    bytes += bytes_of(&child);
                    children.push((layout.id, child));
                }
                memory
                    .grow_to(bytes)
                    .map_err(|error| error.hint("select fewer tables, or raise query_memory_bytes"))?;
                rest = rest.get(rest.partition_point(|uid| *uid <= last)..).unwrap_or_default();
            }
        }
        Ok(children)
    }

    async fn write_tags(
        &self,
        session: &Session,
        cx: &StatementContext,
        children: Vec<(DatabaseId, ChildTags)>,
        using: Option<TagsUsing>,
    ) -> Result<Outcome> {
        let names = Vec::from_iter(children.iter().map(|(database, child)| (*database, child.name.as_str())));
        let old = OldTags::of(self, session, names).await;
        let to_ddl = |children| TableDdl::SetTags { children, using: using.clone() };
        for (round, part) in children.chunks(ROUND_CHILDREN).enumerate() {
            let written =
                self.define_parts(session, part.to_vec(), |child| &child.name, &to_ddl, Retry::SetTags);
            written.await.map_err(|error| match round * ROUND_CHILDREN {
                0 => error,
                done => error
                    .after_partial_write()
                    .about(format_args!("({done} tables were changed before the error)")),
            })?;
        }
        let outcome = old.report(self, session, cx.dialect, Outcome::Done).await;
        for of_database in children.chunk_by(|(a, _), (b, _)| a == b) {
            let names = Vec::from_iter(of_database.iter().map(|(_, child)| child.name.as_str()));
            if let Some((database, _)) = of_database.first()
                && let Some(note) = self.twins_note(session, *database, &names).await
            {
                return Ok(outcome.with_note(&note));
            }
        }
        Ok(outcome)
    }
}

impl Assignment {
    fn new(stable: &StableInfo, name: &str, value: &NewTag, literals: &LiteralContext) -> Result<Self> {
        let (position, tag) = find_tag(stable, name)?;
        let data_type = tag.data_type;
        match value {
            NewTag::Literal(literal) => parse_tag(data_type, literal, name, literals).map(Self::Constant),
            NewTag::Replace { pattern, replacement } if data_type.is_string() => {
                Ok(Self::Replace { position, data_type, replacer: Replacer::new(pattern, replacement)? })
            }
            NewTag::Replace { .. } => {
                Err(Error::with(Code::InvalidAlter, format_args!("{name} is of type {data_type}"))
                    .hint("REGEXP_REPLACE needs a VARCHAR or NCHAR tag"))
            }
        }
    }
}

fn child_tags(table: &TableInfo, assignments: &[(String, Assignment)]) -> Result<ChildTags> {
    let TableKind::Child { tags, .. } = &table.kind else { return Err(no_tags()) };
    // Text does not depend on the precision, the zone or the time.
    let text_only = LiteralContext::new(Precision::Ms, Zone::UTC, 0);
    let value = |(name, assignment): &(String, Assignment)| {
        let value = match assignment {
            Assignment::Constant(value) => value.clone(),
            Assignment::Replace { position, data_type, replacer } => match tags.get(*position) {
                Some(Value::Text(old)) => {
                    let new = replacer.replace(old, model::limits::TAG_BYTES_MAX)?;
                    parse_value(*data_type, Raw::Quoted(&new), &text_only).map_err(|misfit| {
                        misfit.into_error(&new, name).about(format_args!("table={}", table.name))
                    })?
                }
                _ => Value::Null,
            },
        };
        Ok((name.clone(), value))
    };
    let values = assignments.iter().map(value).collect::<Result<_>>()?;
    Ok(ChildTags { name: table.name.clone(), uid: table.uid, values })
}

fn bytes_of(child: &ChildTags) -> usize {
    let value = |(name, value): &(String, Value)| {
        size_of::<(String, Value)>()
            + name.len()
            + match value {
                Value::Text(text) => text.len(),
                Value::Bytes(bytes) => bytes.len(),
                _ => 0,
            }
    };
    size_of::<ChildTags>() + child.name.len() + child.values.iter().map(value).sum::<usize>()
}

fn replacements(tags: &[(String, NewTag)]) -> Vec<TagReplacement> {
    let replacement = |(tag, value): &(String, NewTag)| match value {
        NewTag::Literal(_) => None,
        NewTag::Replace { pattern, replacement } => Some(TagReplacement {
            tag: tag.clone(),
            pattern: pattern.clone(),
            replacement: replacement.clone(),
        }),
    };
    tags.iter().filter_map(replacement).collect()
}
