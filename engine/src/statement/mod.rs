//! Parses one SQL statement and dispatches it.

mod alert;
mod bi_mode;
mod block;
mod check;
mod clock;
mod cluster;
mod delete;
mod describe;
mod discard;
mod documents;
mod drop_impact;
mod each_dnode;
mod impact;
mod index;
mod kill_query;
mod maintenance;
mod mapping_impact;
mod migrate;
mod result_impact;
mod retag_impact;
mod row_copies;
mod scrub;
mod set_tags;
mod show;
mod show_storage;
mod stream_impact;
mod topic;
mod validate;
mod view;
mod view_impact;
mod written_delete;

pub use block::{Admission, TransactionBlock};
pub use written_delete::DeletePreview;
pub(crate) use written_delete::WrittenDelete;

use futures::future::BoxFuture;
use model::{Error, Result, Zone};
use query::ast::{Show, Statement};
use query::parser;
use routing::Maintenance;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::hooks::ServiceStatement;
use crate::session::{Session, StatementContext};

/// False for what an operator needs on a node whose metadata is out of date, and for queries, which are admitted at each
/// attempt.
const fn needs_admission(statement: &Statement) -> bool {
    !matches!(
        statement,
        Statement::Query(_)
            | Statement::Explain { .. }
            | Statement::KillQuery(_)
            | Statement::ConfirmClock(_)
            | Statement::SetDialect(_)
            | Statement::SetZone(_)
            | Statement::Show(
                Show::SystemTable(_)
                    | Show::Vgroups { .. }
                    | Show::Vnodes { .. }
                    | Show::Transaction(_)
                    | Show::Compacts
                    | Show::ClusterAlive
            )
    )
}

/// The result of SET TIMEZONE. An offset gets a note, because its sign is easily misread.
fn zone_outcome(zone: Zone) -> Outcome {
    let note = match zone {
        Zone::Fixed(0) | Zone::Named(_) => String::new(),
        Zone::Fixed(seconds) => format!(
            "the zone is {} of UTC, and its times end in {}: in SET TIMEZONE, '+08:00' is west and '-08:00' is east",
            if seconds < 0 { "west" } else { "east" },
            query::zone_text(zone)
        ),
    };
    Outcome::Zone { zone, note }
}

const fn is_query(statement: &Statement) -> bool {
    matches!(statement, Statement::Query(_) | Statement::Explain { .. })
}

impl Engine {
    /// Runs one statement.
    ///
    /// # Errors
    /// A statement that is invalid or not authorized changes nothing. If only some vgroups fail, the error names them.
    #[inline(never)]
    pub fn execute<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<Outcome>> {
        self.execute_noting_query(session, cx, sql, &|| ())
    }

    /// As [`Self::execute`], but calls `on_query` first if the statement is a query, which is safe to cancel.
    ///
    /// # Errors
    /// As [`Self::execute`].
    #[inline(never)]
    pub fn execute_noting_query<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
        on_query: &'a (dyn Fn() + Sync),
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            session.check_open()?;
            if parser::is_insert(sql) {
                return self.insert(session, cx, sql).await.map(Outcome::from);
            }
            if let Some(written) = self.parse_delete(cx, sql) {
                return self.delete_written(session, cx, written).await;
            }
            let parser::Parsed { statement, notes, .. } =
                parser::parse_with_notes(sql, &self.parse_options(cx))?;
            if is_query(&statement) {
                on_query();
            }
            let outcome = self.execute_listed(session, cx, sql, statement).await?;
            Ok(notes.iter().fold(outcome, |outcome, line| outcome.with_note(line)))
        })
    }

    /// Runs a statement that `sql` spells or describes. A query is listed by SHOW QUERIES and can be killed. Other
    /// statements are not: their text may hold credentials, and cancelling them would leave their outcome unknown.
    ///
    /// # Errors
    /// As [`Self::execute`].
    #[inline(never)]
    pub fn execute_listed<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
        statement: Statement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let is_query = is_query(&statement);
            let execution = self.execute_parsed(session, cx, statement);
            if !is_query {
                return execution.await;
            }
            self.running_queries.register(session, cx, sql).run(execution).await
        })
    }

    /// Lists work that is more than one query in SHOW QUERIES, until the result is dropped. The result completes upon
    /// KILL QUERY, with the error for the client.
    pub fn list_query(
        &self,
        session: &Session,
        cx: &StatementContext,
        text: &str,
    ) -> BoxFuture<'static, Error> {
        Box::pin(self.running_queries.register(session, cx, text).killed())
    }

    /// Runs a statement that is given as a syntax tree.
    ///
    /// # Errors
    /// As [`Self::execute`].
    #[inline(never)]
    pub fn execute_parsed<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: Statement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            // A query changes nothing, and can be cancelled once it is handed to the query threads.
            if !matches!(statement, Statement::Query(_)) {
                // A cancellation point: the client may have left while a long statement was parsed.
                tokio::task::yield_now().await;
            }
            let baseline = self.impact_baseline(session, cx, &statement).await;
            let mut views = self.dependent_views(session, cx, &statement);
            let cascades = statement.cascades();
            let mapping_note = self.mapping_note(session, cx, &statement);
            let keep_notes = self.keep_notes_before(session, &statement);
            let policy_note = self.policy_note(&statement);
            let results_notes = match &statement {
                Statement::DropTables(tables) => self.drop_results_notes(session, cx, tables).await,
                Statement::AlterTable { name, change, .. } => {
                    Vec::from_iter(self.lost_column_note(session, cx, name, change))
                }
                _ => Vec::new(),
            };
            let mut outcome = match needs_admission(&statement) {
                true => self.cache.guard(self.dispatch(session, cx, statement)).await,
                false => self.dispatch(session, cx, statement).await,
            };
            if let Some(baseline) = baseline {
                outcome = self.report_impact(session, baseline, outcome).await;
            }
            if let Some(before) = keep_notes {
                outcome = outcome.map(|outcome| self.with_keep_notes(session, &before, outcome));
            }
            for note in mapping_note.iter().chain(&policy_note).chain(&results_notes) {
                outcome = outcome.map(|outcome| outcome.with_note(note));
            }
            let mut outcome = outcome?;
            if cascades {
                for name in std::mem::take(&mut views) {
                    let drop = Statement::DropView { if_exists: true, name: name.clone(), cascades };
                    match self.execute_parsed(session, cx, drop).await {
                        Ok(dropped) => outcome = view_impact::with_dropped_view(outcome, &name, &dropped),
                        // The statement's own DROP has succeeded, and the note names what is left.
                        Err(_) => views.push(name),
                    }
                }
            }
            Ok(view_impact::with_view_note(outcome, &views))
        })
    }

    fn dispatch<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        mut statement: Statement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            if session.bi_mode {
                self.apply_bi_mode(cx, &mut statement)?;
            }
            let service = |statement| self.hooks.execute(session, cx, statement);
            match statement {
                Statement::Query(mut query) => {
                    if session.keeps_wall_clocks {
                        query.keep_wall_clocks();
                    }
                    self.select(session, cx, *query).await
                }
                Statement::Explain { analyze, query } => self.explain(session, cx, analyze, *query).await,
                Statement::Show(show) => self.show(session, cx, show).await,
                Statement::Describe(name) => self.describe(session, cx, &name).await,
                Statement::Delete { table, filter } => {
                    self.delete(session, cx, &table, filter.as_ref()).await
                }
                Statement::CreateView { or_replace, name, query, text } => {
                    self.create_view(session, cx, or_replace, name, *query, text).await
                }
                Statement::DropView { if_exists, name, .. } => {
                    self.drop_view(session, cx, name, if_exists).await
                }
                Statement::CreateTopic(topic) => self.create_topic(session, cx, topic).await,
                Statement::ReloadTopic(topic) => self.reload_topic(session, cx, topic).await,
                Statement::CreateToken { if_not_exists, name, user, options } => {
                    self.create_token(session, if_not_exists, name, user, options).await
                }
                Statement::FlushDatabase(name) => self.maintain(session, &name, Maintenance::Flush).await,
                Statement::TrimDatabase(name) => self.maintain(session, &name, Maintenance::Trim).await,
                Statement::TrimDatabaseWal(name) => self.maintain(session, &name, Maintenance::TrimWal).await,
                Statement::CheckDatabase(name) => self.check_replicas(session, &name).await,
                Statement::DropDamagedFile { file, vgroup, is_dry_run } => {
                    self.drop_damaged_file(session, cx, &file, vgroup, is_dry_run).await
                }
                Statement::ConfirmClock(dnode) => self.confirm_clock(session, dnode).await,
                Statement::Scrub { dnode, reads_objects } => self.scrub(session, dnode, reads_objects).await,
                Statement::MigrateDatabase { name, is_to_local } => {
                    self.migrate(session, &name, is_to_local).await
                }
                Statement::Compact(compact) => self.compact(session, cx, &compact),
                Statement::KillCompact(id) => self.kill_compact(session, id),
                Statement::KillQuery(id) => self.kill_query(session, &id),
                Statement::Cluster(statement) => self.change_cluster(session, statement).await,
                Statement::Integration(statement) => {
                    service(ServiceStatement::Integration(statement.into())).await
                }
                Statement::Mqtt(statement) => service(ServiceStatement::Mqtt(statement)).await,
                Statement::Kafka(statement) => service(ServiceStatement::Kafka(statement)).await,
                Statement::Rules(statement) => service(ServiceStatement::Rules(statement.into())).await,
                Statement::Stream(statement) => service(ServiceStatement::Stream(statement)).await,
                Statement::Dashboard(statement) => self.change_dashboard(session, statement).await,
                Statement::Use(name) => self.check_use(session, &name).map(|()| Outcome::Use(name)),
                Statement::SetDialect(dialect) => Ok(Outcome::Dialect(dialect)),
                Statement::SetZone(zone) => Ok(zone_outcome(zone.unwrap_or(self.time_zone()))),
                Statement::SetTags(change) => self.set_tags(session, cx, *change).await,
                Statement::CreateIndex { stable, tag } => self.create_index(session, cx, &stable, &tag).await,
                Statement::DropIndex | Statement::ResetQueryCache => Ok(Outcome::Done),
                ddl => {
                    let old = Box::pin(retag_impact::OldTags::of_statement(self, session, cx, &ddl)).await;
                    let outcome =
                        self.define_with_note(session, cx, ddl).await?.map_or(Outcome::Done, Outcome::Noted);
                    Ok(Box::pin(old.report(self, session, cx.dialect, outcome)).await)
                }
            }
        })
    }
}
