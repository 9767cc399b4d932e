//! Compiles the topic of an alert. The service for rules runs the statements.

use futures::future::BoxFuture;
use mnode::{TopicKind, TopicMeta, TopicSpec};
use model::alert::{Alert, TOPIC_PREFIX, is_internal_topic};
use model::{Code, Error, Place, Result};
use query::ast::{At, CreateAlert, ObjectName, Statement};
use query::parser::{ParseOptions, parse_with};
use query::source::{RelationKind, ScanColumn};
use query::topic::{CompiledTopic, alert_filter};

use crate::engine::Engine;
use crate::select::{Purpose, is_topic_limited};
use crate::session::{Session, StatementContext};
use crate::topic_status::schema_json;

/// Precedes the condition in the query of the topic.
const WHERE: &str = " WHERE (";

impl Engine {
    /// The topic that is the alert of `create` on a table. It sets [`Alert::table`]. The topic's filter has the conditions, or
    /// the tag filter of NO DATA.
    ///
    /// # Errors
    /// If the user cannot read the table, or the condition is not a valid filter of a topic.
    #[inline(never)]
    pub fn compile_alert<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        create: &'a CreateAlert,
        mut alert: Alert,
    ) -> BoxFuture<'a, Result<TopicSpec>> {
        Box::pin(async move {
            let CreateAlert { name, table: Some(table), condition_at, .. } = create else {
                return Err(Error::internal("an alert on a query has no table"));
            };
            let relation = self.relation(session, cx, table, Purpose::Topic).await;
            let relation = relation.map_err(|error| match error.code() {
                Code::InvalidTopicQuery => not_a_table(table),
                _ => error,
            })?;
            let database = relation.database.name.clone();
            if matches!(relation.kind, RelationKind::System { .. }) || database == model::EXECUTOR_DATABASE {
                return Err(not_a_table(table));
            }
            relation.name().clone_into(&mut alert.table);
            let quote = |name: &str| cx.dialect.quote_name(name);
            let select = format!("SELECT 1 FROM {}.{}", quote(&database), quote(&alert.table));
            // Each part is compiled alone first, so that an error has its place.
            let plain = Alert { clear_condition: None, column: None, ..alert.clone() };
            let filter = alert.condition.as_ref().or(alert.tag_filter.as_ref());
            let filter = filter.map(|text| alert_filter(text, None)).unwrap_or_default();
            let mut compiled =
                self.compile_part(session, cx, (&select, &filter), *condition_at, &plain).await?;
            if let Some((condition, (clear, at))) =
                create.condition.as_ref().zip(create.clear_condition.as_ref())
            {
                self.compile_part(session, cx, (&select, &alert_filter(clear, None)), *at, &plain).await?;
                let both = alert_filter(condition, Some(clear));
                compiled = self.compile_part(session, cx, (&select, &both), At(None), &alert).await?;
            }
            if let Some((_, at)) = create.column {
                compiled = compiled.for_alert(alert).map_err(|error| error.with_place(at.0))?;
            }
            let mut definition = compiled.definition().clone();
            if let Some(query) = definition.select()? {
                definition.reads_default_policy =
                    is_topic_limited(self, session, cx, &query, &relation).await?;
            }
            let columns = compiled.columns().iter().map(|column| (column.name.as_str(), column.data_type));
            Ok(TopicSpec {
                name: format!("{TOPIC_PREFIX}{name}"),
                if_not_exists: false,
                database,
                kind: TopicKind::Query { of_stable: matches!(relation.kind, RelationKind::Stable(_)) },
                meta: TopicMeta::Without,
                sql: definition.sql.clone(),
                schema_json: Some(schema_json(columns)),
                definition: serde_json::to_string(&definition).map_err(Error::internal)?,
            })
        })
    }

    /// The topic of `alert` with this statement, whose `filter` is empty or has the text that the user has written `at`.
    async fn compile_part(
        &self,
        session: &Session,
        cx: &StatementContext,
        (select, filter): (&str, &str),
        at: At,
        alert: &Alert,
    ) -> Result<CompiledTopic> {
        let sql = format!("{select}{filter}");
        let start = sql.len() - filter.len().saturating_sub(WHERE.len());
        let compiled = self.compile_condition(session, cx, &sql, start).await;
        if alert.tag_filter.is_some()
            && let Ok(topic) = &compiled
        {
            check_tags_only(topic).map_err(|error| error.with_place(at.0))?;
        }
        compiled.and_then(|topic| topic.for_alert(alert.clone())).map_err(|error| {
            let within = error.place().and_then(|place| relative_to(Place::of(&sql, start), place));
            let place = at.0.map(|whole| within.map_or(whole, |place| place.in_whole(whole)));
            condition_error(error).with_place(place)
        })
    }

    async fn compile_condition(
        &self,
        session: &Session,
        cx: &StatementContext,
        sql: &str,
        start: usize,
    ) -> Result<CompiledTopic> {
        let Statement::Query(query) = parse(sql, start, &self.parse_options(cx))? else {
            return Err(Error::of(Code::InvalidTopicQuery));
        };
        let relations = self.relations(session, cx, &query, Purpose::Topic).await?;
        CompiledTopic::create(&query, sql, &relations, &self.plan_session(session, cx))
    }
}

/// Parses the query of an alert, whose condition begins at the byte `start`.
///
/// A syntax error quotes the rest of the query. So it is taken from a text without the added parentheses.
fn parse(sql: &str, start: usize, options: &ParseOptions) -> Result<Statement> {
    let as_written = || {
        let unclosed = sql.strip_suffix(')')?;
        let (select, condition) = unclosed.split_at_checked(start)?;
        let bare = format!("{} {condition}", select.strip_suffix('(')?);
        // A clause such as LIMIT is an error only after the opening parenthesis.
        parse_with(&bare, options)
            .err()
            .or_else(|| Some(parse_with(unclosed, options).err()?.hint("write one expression after WHEN")))
    };
    parse_with(sql, options).map_err(|error| match error.code() {
        Code::Syntax => as_written().unwrap_or(error),
        _ => error,
    })
}

/// Keeps users from creating or changing the topics of alerts.
pub(super) fn check_topic_name(session: &Session, name: &str) -> Result<()> {
    if is_internal_topic(name) && !session.is_executor() {
        return Err(Error::with(Code::InvalidIdentifier, format_args!("{name} is reserved for alerts"))
            .hint("choose another name, or use CREATE OR REPLACE ALERT"));
    }
    Ok(())
}

fn check_tags_only(topic: &CompiledTopic) -> Result<()> {
    let mut columns = topic.definition().columns.iter();
    match columns.find(|column| !column.is_tag && topic.required().contains(&ScanColumn::Column(column.id))) {
        None => Ok(()),
        Some(column) => Err(Error::text(
            Code::InvalidTopicQuery,
            format!("the filter of NO DATA cannot read the column {}", column.name),
        )
        .hint("use tags and tbname after WHERE; to wait for values of a column, write NO DATA IN column")),
    }
}

fn not_a_table(table: &ObjectName) -> Error {
    Error::text(Code::InvalidTopicQuery, format!("an alert cannot watch a view or a system table: {table}"))
        .hint("name a super, child or normal table, or use CREATE ALERT name EVERY 1m AS SELECT ..")
        .or_at(table.at.0)
}

/// The place `at`, counted from `start`. `None` if it precedes that.
fn relative_to(start: Place, at: Place) -> Option<Place> {
    let lines = at.line.checked_sub(start.line)?;
    let column = if lines == 0 { at.column.checked_sub(start.column)? + 1 } else { at.column };
    Some(Place { line: lines + 1, column })
}

fn condition_error(error: Error) -> Error {
    if !matches!(error.code(), Code::InvalidTopicQuery | Code::NoAggregation) {
        return error.about("in the alert's condition");
    }
    Error::text(Code::InvalidTopicQuery, "the condition of an alert must depend on one row only")
        .hint("for an aggregate or a subquery, use CREATE ALERT name EVERY 1m AS SELECT ..")
}

#[cfg(test)]
mod tests {
    use model::SqlDialect;

    use super::*;

    #[test]
    fn a_syntax_error_quotes_only_what_the_user_wrote() {
        let select = format!("SELECT 1 FROM d.t{WHERE}");
        for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
            let options = ParseOptions { dialect, ..ParseOptions::default() };
            let parsed = |condition: &str| parse(&format!("{select}{condition})"), select.len(), &options);
            assert!(parsed("v > 1").is_ok());
            for (condition, near) in [("v > 1 2", "2"), ("(v 2) > 1", "2) > 1"), ("v > 1 limit 2", "limit 2")]
            {
                let error = parsed(condition).unwrap_err();
                assert_eq!(error.message(), format!("syntax error near \"{near}\""), "{dialect:?}");
                let column = select.len() + condition.len() - near.len() + 1;
                assert_eq!(error.place(), Some(Place { line: 1, column: column.try_into().unwrap() }));
            }
            let error = parsed("v >").unwrap_err();
            assert!(error.code() == Code::IncompleteSql && !error.message().contains(')'), "{error}");
        }
    }
}
