//! SELECT and EXPLAIN: resolves a query's tables and hands it to the query runtime.

mod granted_sources;
mod information_schema;
mod listing;
mod numeric_text;
mod policies;
mod schemas;
mod slips;
mod table_notes;
mod view_expansion;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Backoff, Code, Error, Precision, Result, TableKind, VgroupId};
use query::ast::{ObjectName, Query};
use query::distributed::is_transient;
use query::engine::QueryRequest;
use query::plan::{OutputColumn, Relations, SoleChild, no_table, note_on, relations_named};
use query::source::{Relation, RelationKind, RemoteVnode, ScanBounds, VnodeSource};
use rand::RngExt as _;
use routing::layout::vgroup_for;
use routing::{Admission, Location};
use tokio::time::{Instant, sleep};

pub use self::listing::Listing;
use self::policies::Policies;
pub(crate) use self::policies::is_topic_limited;
pub use self::schemas::{ColumnDescription, RelationDescription, SchemaDescription, SchemaRequest};
pub(crate) use self::slips::find_slips;
pub(crate) use self::view_expansion::{Expansion, hidden_source};
use crate::engine::Engine;
use crate::execution::outcome::{Outcome, ResultStream};
use crate::read_scope::ReadScope;
use crate::resolve::Found;
use crate::session::{Session, StatementContext};
use crate::system;

/// How long a query is retried after it first loses a leader or a node.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);

/// Why a table is resolved, which decides the privilege that is needed. Only reads locate the vgroups and
/// accept views.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// For a query.
    Read,
    /// For DELETE.
    Delete,
    /// For the definition of a topic.
    Topic,
}

async fn explain_failure(admission: Option<Admission<'_>>, error: Error) -> Error {
    match admission {
        Some(admission) => admission.explain(error).await,
        None => error,
    }
}

impl Engine {
    /// Starts a query, without listing it in SHOW QUERIES.
    #[inline(never)]
    pub fn select<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: Query,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let start = |query: Query, relations: Relations| async move {
                let lists_tables = relations_named(&query)
                    .iter()
                    .any(|name| relations.get(name).is_ok_and(|found| found.reads(&system::lists_tables)));
                let offline = if lists_tables { self.offline_note(session) } else { String::new() };
                let note =
                    if offline.is_empty() { note_on(&query).unwrap_or_default().to_owned() } else { offline };
                let numeric_text = self.numeric_text(session, cx, &query, &relations).await;
                let mut notes = table_notes::table_notes(&query, &relations);
                {
                    let tables = Vec::from_iter(relations.known.iter().map(|(_, table)| table));
                    notes.extend(find_slips(cx, &query.filters(), &tables).iter().map(|slip| slip.note()));
                }
                let rows = self.select_from(session, cx, query, relations).await;
                let outcome = rows.map(|rows| {
                    let outcome = Outcome::Rows(ResultStream { note, ..rows });
                    notes.iter().fold(outcome, |outcome, note| outcome.with_rows_note(note))
                });
                match (outcome, numeric_text) {
                    (Ok(outcome), Some(text)) => Ok(outcome.with_rows_note(&text.note())),
                    (Err(error), Some(text)) => Err(text.explain(error)),
                    (outcome, None) => outcome,
                }
            };
            self.with_retries(session, cx, &query, Expansion::default, Policies::of(cx), start).await
        })
    }

    /// Starts a stream's query of its source, which reads within `bounds` instead of KEEP. It refuses a restricted user.
    ///
    /// With `bounds`, only `cx` decides whether it reads all retention policies, because a stream names the changed tables.
    /// Without them it reads all.
    #[inline(never)]
    pub fn select_within<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: Query,
        bounds: Option<Arc<ScanBounds>>,
    ) -> BoxFuture<'a, Result<ResultStream>> {
        Box::pin(async move {
            let start = |query, relations| {
                let session = self.plan_session(session, cx);
                self.queries.start(QueryRequest { query, relations, session, bounds: bounds.clone() })
            };
            let is_limited = bounds.is_some() && !cx.reads_all_policies;
            let policies = if is_limited { Policies::Default } else { Policies::All };
            self.with_retries(session, cx, &query, Expansion::unrestricted, policies, start).await
        })
    }

    /// Resolves a query's tables and calls `attempt`, again if a leader changes, a node is lost or a vgroup is split.
    async fn with_retries<T, F: Future<Output = Result<T>>>(
        &self,
        session: &Session,
        cx: &StatementContext,
        query: &Query,
        expansion: fn() -> Expansion,
        policies: Policies,
        attempt: impl Fn(Query, Relations) -> F,
    ) -> Result<T> {
        let (mut deadline, mut backoff) =
            (None, Backoff::new(RETRY_PAUSE_MIN..=RETRY_PAUSE_MAX, rand::rng().random()));
        // System tables must show what is wrong with a node whose metadata is out of date.
        let is_system = |name: &ObjectName| cx.database_of(name).is_ok_and(system::is_system);
        let needs_catalog = !relations_named(query).iter().all(is_system);
        loop {
            let admission = if needs_catalog { Some(self.cache.admit().await?) } else { None };
            // This waits for leaders by itself, so its errors are final.
            let mut relations = match self.relations_to_scan(session, cx, query, expansion()).await {
                Ok(relations) => relations,
                Err(error) => return Err(explain_failure(admission, error).await),
            };
            let mut prepared = admission.map_or(Ok(()), |admission| admission.check());
            policies.limit(query, &mut relations);
            if prepared.is_ok() && policies::is_limited(&relations) {
                prepared = policies::lift_where_empty(self, session, cx, &mut relations).await;
            }
            let outcome = match prepared {
                Ok(()) => attempt(query.clone(), relations).await,
                Err(error) => Err(error),
            };
            let error = match outcome {
                Ok(value) => return Ok(value),
                Err(error) if is_transient(&error) => error,
                Err(error) => return Err(explain_failure(admission, error).await),
            };
            let now = Instant::now();
            if now >= *deadline.get_or_insert(now + RETRY_TIMEOUT) {
                return Err(error);
            }
            metrics::counter!("tidemark_query_retries_total").increment(1);
            tracing::debug!(%error, "retrying a query");
            sleep(backoff.next_pause()).await;
        }
    }

    /// The tables of a query that is about to run. One that names a single child of a super table needs only that
    /// child's vgroup.
    fn relations_to_scan<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: &'a Query,
        mut expansion: Expansion,
    ) -> BoxFuture<'a, Result<Relations>> {
        Box::pin(async move {
            if let Some(child) = SoleChild::of(query)
                && let database = cx.database_of(child.table)?
                && !system::is_system(database)
                && let Some(table) = self
                    .stored_relation(
                        session,
                        database,
                        child.table,
                        Purpose::Read,
                        Some(child),
                        &mut expansion,
                    )
                    .await?
            {
                return Ok(Relations { known: vec![(child.table.clone(), table)], ..Relations::new() });
            }
            let mut relations =
                self.expand_relations(session, cx, query, Purpose::Read, &mut expansion).await?;
            relations.split_vnodes(self.queries.parallelism);
            Ok(relations)
        })
    }

    /// Runs a query whose tables are already resolved.
    pub(crate) fn select_from<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: Query,
        relations: Relations,
    ) -> BoxFuture<'a, Result<ResultStream>> {
        Box::pin(async move {
            let session = self.plan_session(session, cx);
            self.queries.start(QueryRequest { query, relations, session, bounds: None }).await
        })
    }

    pub(crate) fn explain<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        analyze: bool,
        query: Query,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let lines = |analyze, query: Query, relations: Relations| {
                let session = self.plan_session(session, cx);
                self.queries.explain(analyze, move || query::plan::plan(&query, &relations, &session))
            };
            let explain = |query: Query, relations: Relations| async move {
                let is_restricted = |table: &Relation| table.vnodes.iter().any(|vnode| vnode.is_restricted());
                if !analyze || !relations.known.iter().any(|(_, relation)| relation.reads(&is_restricted)) {
                    return Outcome::text([("QUERY_PLAN", lines(analyze, query, relations).await?)]);
                }
                // The metrics of a scan count files, blocks and bytes that also hold the rows of other tables.
                lines(true, query.clone(), relations.clone()).await?;
                let outcome = Outcome::text([("QUERY_PLAN", lines(false, query, relations).await?)])?;
                Ok(outcome.with_rows_note("the query has run, but its metrics need READ on the whole table"))
            };
            self.with_retries(session, cx, &query, Expansion::default, Policies::of(cx), explain).await
        })
    }

    /// The columns of a query's result, without running it.
    pub(crate) fn query_columns<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: Query,
    ) -> BoxFuture<'a, Result<Vec<OutputColumn>>> {
        Box::pin(self.cache.guard(async move {
            let relations =
                self.expand_relations(session, cx, &query, Purpose::Read, &mut Expansion::default()).await?;
            self.planned_columns(session, cx, query, relations).await
        }))
    }

    /// As [`Self::query_columns`], for a query whose tables are already resolved.
    pub(crate) fn planned_columns<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: Query,
        relations: Relations,
    ) -> BoxFuture<'a, Result<Vec<OutputColumn>>> {
        Box::pin(async move {
            let session = self.plan_session(session, cx);
            self.queries
                .complete(
                    async move { Ok(query::plan::plan(&query, &relations, &session)?.columns().to_vec()) },
                )
                .await
        })
    }

    /// The session as the planner sees it.
    pub fn plan_session(&self, session: &Session, cx: &StatementContext) -> query::plan::Session {
        // A client can name any database, and must not learn even the precision of one that is hidden from it.
        let scope = cx.database.as_deref().and_then(|name| self.visible_scope(session, name).ok());
        query::plan::Session {
            zone: cx.zone,
            now_ns: cx.now_ns,
            database: cx.database.clone(),
            precision: scope.map_or(Precision::Ms, |scope| scope.info().options.precision),
            user: format!("{}@localhost", session.user),
        }
    }

    /// Authorizes and resolves every table of a query that outlives its statement, or changes rows. It refuses a restricted
    /// user.
    #[inline(never)]
    pub fn relations<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: &'a Query,
        purpose: Purpose,
    ) -> BoxFuture<'a, Result<Relations>> {
        Box::pin(async move {
            self.expand_relations(session, cx, query, purpose, &mut Expansion::unrestricted()).await
        })
    }

    /// Authorizes and resolves every table of a query, which may itself belong to a view.
    pub(crate) fn expand_relations<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: &'a Query,
        purpose: Purpose,
        expansion: &'a mut Expansion,
    ) -> BoxFuture<'a, Result<Relations>> {
        Box::pin(async move {
            let mut relations = Relations::new();
            for name in relations_named(query) {
                let database = cx.database_of(&name)?;
                let relation = if system::is_system(database) {
                    self.system_table(session, database, &name.name, expansion.needs_rows().then_some(query))
                        .await?
                } else if let Some(table) =
                    self.stored_relation(session, database, &name, purpose, None, expansion).await?
                {
                    // A table that a write has created under the name of a view hides the view.
                    table
                } else if purpose == Purpose::Read {
                    let references = query.tables().into_iter().filter(|other| **other == name).count();
                    match self.view_relation(session, cx, &name, references, expansion).await? {
                        Some(view) => view,
                        None => return Err(self.missing_relation(session, database, &name, purpose).await),
                    }
                } else {
                    return Err(self.missing_relation(session, database, &name, purpose).await);
                };
                relations.insert(name, relation);
            }
            Ok(relations)
        })
    }

    /// Authorizes and resolves one table, but no view. A system table may come without its rows. It refuses a restricted
    /// user.
    pub(crate) fn relation<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: &'a ObjectName,
        purpose: Purpose,
    ) -> BoxFuture<'a, Result<Relation>> {
        Box::pin(async move {
            let database = cx.database_of(name)?;
            if system::is_system(database) {
                return self.system_table(session, database, &name.name, None).await;
            }
            let mut expansion = Expansion::unrestricted();
            match self.stored_relation(session, database, name, purpose, None, &mut expansion).await? {
                Some(relation) => Ok(relation),
                None => Err(self.missing_relation(session, database, name, purpose).await),
            }
        })
    }

    async fn missing_relation(
        &self,
        session: &Session,
        database: &str,
        name: &ObjectName,
        purpose: Purpose,
    ) -> Error {
        if purpose == Purpose::Topic && self.is_view(database, &name.name) {
            return Error::with(Code::InvalidTopicQuery, format_args!("{name} is a view"))
                .hint("create the topic on the table that the view reads")
                .or_at(name.at.0);
        }
        match self.visible_scope(session, database) {
            Ok(scope) => self.explain_missing(&scope, name, no_table(Code::TableNotExist, name)).await,
            Err(error) => error.or_at(name.at.0),
        }
    }

    /// The scope in which a statement finds `name`.
    fn relation_scope(
        &self,
        session: &Session,
        database: &str,
        name: &ObjectName,
        purpose: Purpose,
        expansion: &Expansion,
    ) -> Result<ReadScope> {
        let scope = match purpose {
            Purpose::Read if expansion.admits_restricted() => self.read_scope(session, database),
            Purpose::Read | Purpose::Topic => self.readable_database(session, database).map(ReadScope::whole),
            Purpose::Delete => self
                .require_write(session, database)
                .and_then(|()| self.cache.catalog().database(database).cloned().map(ReadScope::whole)),
        };
        scope.map_err(|error| match error.code() {
            Code::DatabaseNotExist => {
                no_table(Code::DatabaseNotExist, name).hint(error.help()).or_at(name.at.0)
            }
            _ => error.or_at(name.at.0),
        })
    }

    /// Authorizes access to `database` and looks up a super, child or normal table in it.
    async fn stored_relation(
        &self,
        session: &Session,
        database: &str,
        name: &ObjectName,
        purpose: Purpose,
        child: Option<SoleChild<'_>>,
        expansion: &mut Expansion,
    ) -> Result<Option<Relation>> {
        let mut may_lack_schema = purpose == Purpose::Read && self.cache.may_lack_schemas();
        loop {
            let scope = self.relation_scope(session, database, name, purpose, expansion)?;
            let found = match purpose {
                Purpose::Read | Purpose::Topic => self.find_to_read_in(&scope, &name.name),
                Purpose::Delete => self.find_in(&scope, &name.name),
            };
            let Some(found) = found.await? else { return Ok(None) };
            let (relation, mut vgroups) = self.relation_of(found)?;
            if purpose != Purpose::Read {
                return Ok(Some(relation));
            }
            if let Some(child) = child.and_then(|child| child.name_in(&relation)) {
                vgroups = vec![vgroup_for(&relation.database, child)?];
            }
            if may_lack_schema {
                match self.refresh_schema(&relation, &vgroups).await {
                    Ok(false) => {}
                    Ok(true) => {
                        may_lack_schema = false;
                        continue;
                    }
                    Err(error) => {
                        self.await_new_layout(&relation.database, error).await?;
                        continue;
                    }
                }
            }
            match self.sources_in(&scope, &relation, &vgroups, &mut expansion.granted).await {
                Ok(vnodes) => return Ok(Some(Relation { vnodes, ..relation })),
                Err(error) => self.await_new_layout(&relation.database, error).await?,
            };
        }
    }

    /// See [`routing::CatalogCache::refresh_schema`]. The schema of a normal table comes from its vgroup, so it is current.
    async fn refresh_schema(&self, relation: &Relation, vgroups: &[VgroupId]) -> Result<bool> {
        let (RelationKind::Stable(stable) | RelationKind::Child { stable, .. }, Some(vgroup)) =
            (&relation.kind, vgroups.first())
        else {
            return Ok(false);
        };
        let vnode = self.vnode(*vgroup)?;
        self.cache.refresh_schema(&*self.mnode, &*vnode, relation.database.id, stable).await
    }

    /// The relation without its vnodes, and the vgroups that hold its rows.
    pub(crate) fn relation_of(&self, found: Found) -> Result<(Relation, Vec<VgroupId>)> {
        let (kind, vgroups, database) = match found {
            Found::Stable { database, stable } => {
                (RelationKind::Stable(stable), database.vgroups.clone(), database)
            }
            Found::Table(found) => {
                let table = Arc::clone(&found.table);
                let kind = match found.table.kind {
                    TableKind::Normal { .. } => RelationKind::Normal(table),
                    TableKind::Child { stable, .. } => {
                        RelationKind::Child { table, stable: self.stable_of(&found, stable)? }
                    }
                };
                (kind, vec![found.vgroup], found.database)
            }
        };
        Ok((Relation { database, kind, vnodes: Vec::new() }, vgroups))
    }

    async fn scan_source(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeSource>> {
        Ok(match self.vnode(vgroup)?.locate().await? {
            Location::Local(source) => source,
            Location::Remote(dnode) => Arc::new(RemoteVnode { vgroup, dnode, within: None }),
        })
    }
}
