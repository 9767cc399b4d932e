//! CREATE TOPIC and RELOAD TOPIC. The definition is compiled here, and the mnode stores it and sends it to the
//! vnodes.

use futures::future::BoxFuture;
use mnode::{ReloadSpec, TopicKind, TopicSpec};
use model::alert::is_internal_topic;
use model::{Code, Error, Result, SqlDialect};
use query::ast::{self, CreateTopic, ObjectName, Query, ReloadTopic, Statement, TopicSource};
use query::parser::{ParseOptions, SQL_BYTES_MAX_LIMIT, parse_with};
use query::plan::relations_named;
use query::source::RelationKind;
use query::topic::{ChildFilter, CompiledTopic, TopicDefinition};
use routing::MetadataChange;

use super::alert::check_topic_name;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::select::{Purpose, is_topic_limited};
use crate::session::{Session, StatementContext};
use crate::topic_status::schema_json;

impl Engine {
    pub(super) fn create_topic<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        topic: CreateTopic,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            check_topic_name(session, &topic.name)?;
            if let Ok(known) = self.visible_topic(session, &topic.name) {
                // A name conflict with a visible topic takes precedence over all other errors.
                return if topic.if_not_exists {
                    let is_same = is_defined_by(&known.sql, &known.definition, &topic);
                    let with = if is_same { "" } else { " with another definition" };
                    Ok(Outcome::Noted(format!("topic {} exists{with}, nothing was changed", topic.name)))
                } else {
                    Err(Error::with(Code::TopicExists, &topic.name))
                };
            }
            let (database, kind, schema_json, definition) = match &topic.source {
                TopicSource::Database(name) => {
                    self.require_read(session, name)?;
                    (name.clone(), TopicKind::Database, None, None)
                }
                TopicSource::Stable { name, filter } => {
                    let relation = self.relation(session, cx, name, Purpose::Topic).await;
                    let relation = relation.map_err(|error| missing_stable(error, cx, name))?;
                    let compiled = ChildFilter::create_in(
                        cx.dialect,
                        filter.as_ref(),
                        &topic.sql,
                        &relation,
                        &self.plan_session(session, cx),
                    )?;
                    let kind = TopicKind::Stable(relation.name().to_owned());
                    (relation.database.name.clone(), kind, None, Some(compiled.definition().clone()))
                }
                TopicSource::Query(query) => {
                    let of = self.compile_query(session, cx, query, &topic.sql).await?;
                    let kind = TopicKind::Query { of_stable: of.of_stable };
                    (of.database, kind, Some(of.schema_json), Some(of.definition))
                }
            };
            let (definition, outcome) = match &definition {
                Some(definition) => (to_text(definition)?, outcome_of(&topic.name, definition)?),
                None => (String::new(), Outcome::Done),
            };
            let spec = TopicSpec {
                name: topic.name,
                if_not_exists: topic.if_not_exists,
                database,
                kind,
                meta: topic_meta(topic.meta),
                sql: topic.sql,
                schema_json,
                definition,
            };
            self.change_metadata(session, MetadataChange::CreateTopic(spec)).await?;
            Ok(outcome)
        })
    }

    /// Replaces a topic's query. Its groups and offsets are kept.
    pub(super) fn reload_topic<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        topic: ReloadTopic,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let ReloadTopic { if_exists, name, query, sql } = topic;
            check_topic_name(session, &name)?;
            if let Err(error) = self.visible_topic(session, &name) {
                return if if_exists { Ok(Outcome::Done) } else { Err(error) };
            }
            let of = self.compile_query(session, cx, &query, &sql).await?;
            let outcome = outcome_of(&name, &of.definition)?;
            let spec = ReloadSpec {
                name,
                if_exists,
                database: of.database,
                of_stable: of.of_stable,
                sql,
                schema_json: Some(of.schema_json),
                definition: to_text(&of.definition)?,
            };
            self.change_metadata(session, MetadataChange::ReloadTopic(spec)).await?;
            Ok(outcome)
        })
    }

    async fn compile_query(
        &self,
        session: &Session,
        cx: &StatementContext,
        query: &Query,
        sql: &str,
    ) -> Result<QueryTopic> {
        let relations = self.relations(session, cx, query, Purpose::Topic).await?;
        let compiled = CompiledTopic::create(query, sql, &relations, &self.plan_session(session, cx))?;
        let named = relations_named(query);
        let name = named.first().ok_or_else(|| Error::of(Code::InvalidTopicQuery))?;
        let relation = relations.get(name)?;
        let reads_default_policy = is_topic_limited(self, session, cx, query, relation).await?;
        Ok(QueryTopic {
            database: relation.database.name.clone(),
            of_stable: matches!(relation.kind, RelationKind::Stable(_)),
            schema_json: schema_json(
                compiled.columns().iter().map(|column| (column.name.as_str(), column.data_type)),
            ),
            definition: TopicDefinition { reads_default_policy, ..compiled.definition().clone() },
        })
    }
}

/// A topic's query, compiled.
struct QueryTopic {
    database: String,
    of_stable: bool,
    schema_json: String,
    definition: TopicDefinition,
}

/// Success, with a note if the topic reads the clock. An alert needs none, because it reads the time of each evaluation.
fn outcome_of(name: &str, definition: &TopicDefinition) -> Result<Outcome> {
    if is_internal_topic(name) || !definition.reads_clock()? {
        return Ok(Outcome::Done);
    }
    Ok(Outcome::Noted(format!(
        "topic {name}: NOW, TODAY and the like keep the time of this statement, also for later rows; \
         to use the current time, compare in the consumer"
    )))
}

/// Whether the stored statement `sql` has the same definition as `topic`. Syntax trees are compared, so formatting
/// does not matter, but `db.t` differs from `t`, and a query differs from one in the other SQL mode.
fn is_defined_by(sql: &str, definition: &str, topic: &CreateTopic) -> bool {
    // A database topic has no compiled definition. Its statement has only names, which standard mode reads in any quotes.
    let dialect =
        serde_json::from_str(definition).map_or(SqlDialect::Standard, |of: TopicDefinition| of.dialect);
    match parse_with(sql, &ParseOptions { sql_bytes_max: SQL_BYTES_MAX_LIMIT, dialect }) {
        Ok(Statement::CreateTopic(known)) => {
            known.meta == topic.meta && is_same_source(&known.source, &topic.source)
        }
        Ok(Statement::ReloadTopic(known)) => is_same_source(&TopicSource::Query(known.query), &topic.source),
        _ => false,
    }
}

fn is_same_source(left: &TopicSource, right: &TopicSource) -> bool {
    // A standard query also holds its text, which must not be compared.
    if let (TopicSource::Query(left), TopicSource::Query(right)) = (left, right)
        && let (Some(left), Some(right)) = (left.standard(), right.standard())
    {
        return left.query == right.query;
    }
    left == right
}

/// Rewords a query's "not found" errors for `AS STABLE`.
fn missing_stable(error: Error, cx: &StatementContext, name: &ObjectName) -> Error {
    let reworded = match error.code() {
        Code::TableNotExist => Error::with(Code::StableNotExist, &name.name),
        Code::DatabaseNotExist => {
            Error::with(Code::DatabaseNotExist, cx.database_of(name).unwrap_or_default())
        }
        _ => return error,
    };
    let reworded = reworded.or_at(error.place());
    if error.help() == error.code().help() { reworded } else { reworded.hint(error.help()) }
}

fn topic_meta(meta: ast::TopicMeta) -> mnode::TopicMeta {
    match meta {
        ast::TopicMeta::Without => mnode::TopicMeta::Without,
        ast::TopicMeta::With => mnode::TopicMeta::With,
        ast::TopicMeta::Only => mnode::TopicMeta::Only,
    }
}

fn to_text(definition: &TopicDefinition) -> Result<String> {
    serde_json::to_string(definition).map_err(Error::internal)
}
