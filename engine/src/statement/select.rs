//! SELECT and EXPLAIN: resolves a query's tables and hands it to the query runtime.

use std::sync::Arc;

use model::{Code, Precision, Result, TableKind};
use query::ast::{ObjectName, Query};
use query::engine::QueryRequest;
use query::plan::{OutputColumn, Relations, no_table, relations_named};
use query::source::{Relation, RelationKind};

use crate::engine::Engine;
use crate::execution::outcome::{Outcome, ResultStream};
use crate::resolve::Found;
use crate::session::{Session, StatementContext};
use crate::system::{self, Scope};

/// Why a table is resolved, which decides the privilege and the vgroups that are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Read,
    Delete,
    /// A topic definition needs only the schema, so vgroups may be offline.
    Topic,
}

impl Engine {
    pub(super) async fn select(
        &self,
        session: &Session,
        cx: &StatementContext,
        query: Query,
    ) -> Result<Outcome> {
        let relations = self.relations(session, cx, &query, Purpose::Read).await?;
        let lists_tables =
            relations_named(&query).iter().any(|name| relations.get(name).is_ok_and(system::lists_tables));
        let note = if lists_tables { self.offline_note(session) } else { String::new() };
        Ok(Outcome::Rows(ResultStream { note, ..self.select_from(session, cx, query, relations).await? }))
    }

    /// Runs a query whose tables are already resolved.
    pub(super) async fn select_from(
        &self,
        session: &Session,
        cx: &StatementContext,
        query: Query,
        relations: Relations,
    ) -> Result<ResultStream> {
        let session = self.plan_session(session, cx);
        self.queries.start(QueryRequest { query, relations, session }).await
    }

    pub(super) async fn explain(
        &self,
        session: &Session,
        cx: &StatementContext,
        analyze: bool,
        query: Query,
    ) -> Result<Outcome> {
        let relations = self.relations(session, cx, &query, Purpose::Read).await?;
        let session = self.plan_session(session, cx);
        let lines =
            self.queries.explain(analyze, move || query::plan::plan(&query, &relations, &session)).await?;
        Outcome::text([("QUERY_PLAN", lines)])
    }

    /// The columns of a query's result, without running it.
    pub(crate) async fn query_columns(
        &self,
        session: &Session,
        cx: &StatementContext,
        query: Query,
    ) -> Result<Vec<OutputColumn>> {
        let relations = self.relations(session, cx, &query, Purpose::Read).await?;
        let session = self.plan_session(session, cx);
        self.queries
            .complete(async move { Ok(query::plan::plan(&query, &relations, &session)?.columns().to_vec()) })
            .await
    }

    /// The session as the planner sees it.
    pub(super) fn plan_session(&self, session: &Session, cx: &StatementContext) -> query::plan::Session {
        let metadata = self.cache.metadata();
        // A client can name any database, and must not learn even the precision of one that is hidden from it.
        let privileges = metadata.privileges(&session.user);
        let database = cx.database.as_deref().and_then(|name| privileges.database(name).ok());
        query::plan::Session {
            zone: cx.zone,
            now_ns: cx.now_ns,
            database: cx.database.clone(),
            precision: database.map_or(Precision::Ms, |database| database.info.options.precision),
            user: format!("{}@localhost", session.user),
        }
    }

    /// Authorizes and resolves every table of a query.
    pub(super) async fn relations(
        &self,
        session: &Session,
        cx: &StatementContext,
        query: &Query,
        purpose: Purpose,
    ) -> Result<Relations> {
        let mut relations = Relations::new();
        for name in relations_named(query) {
            let database = cx.database_of(&name)?;
            let relation = if system::is_system(database) {
                self.system_relation(session, database, &name.name, Scope::of(query)).await?
            } else {
                self.relation(session, cx, &name, purpose).await?
            };
            relations.insert(name, relation);
        }
        Ok(relations)
    }

    /// Authorizes and resolves one table. A system table may come without its rows.
    pub(super) async fn relation(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
        purpose: Purpose,
    ) -> Result<Relation> {
        let database = cx.database_of(name)?;
        if system::is_system(database) {
            return self.system_relation(session, database, &name.name, Scope::NOTHING).await;
        }
        let authorized = match purpose {
            Purpose::Read | Purpose::Topic => self.require_read(session, database),
            Purpose::Delete => self.require_write(session, database),
        };
        authorized.map_err(|error| match error.code() {
            Code::DatabaseNotExist => {
                no_table(Code::DatabaseNotExist, name).hint(error.help()).or_at(name.at.0)
            }
            _ => error.or_at(name.at.0),
        })?;
        match self.find(database, &name.name).await? {
            Some(found) => self.relation_of(found, purpose),
            None => Err(self.suggest_table(database, name, no_table(Code::TableNotExist, name)).await),
        }
    }

    fn relation_of(&self, found: Found, purpose: Purpose) -> Result<Relation> {
        let source = |&vgroup| self.vnode(vgroup).map(|vnode| vnode.scan_source());
        match found {
            Found::Stable { database, stable } => {
                let sources = database.vgroups.iter().map(source);
                let vnodes = match purpose {
                    Purpose::Read | Purpose::Delete => sources.collect::<Result<_>>()?,
                    Purpose::Topic => sources.filter_map(Result::ok).collect(),
                };
                Ok(Relation { vnodes, database, kind: RelationKind::Stable(stable) })
            }
            Found::Table(found) => {
                let table = Arc::clone(&found.table);
                let kind = match found.table.kind {
                    TableKind::Normal { .. } => RelationKind::Normal(table),
                    TableKind::Child { stable, .. } => {
                        RelationKind::Child { table, stable: self.stable_of(&found, stable)? }
                    }
                };
                Ok(Relation { vnodes: vec![source(&found.vgroup)?], database: found.database, kind })
            }
        }
    }
}
