//! Runs the query of an alert once, as its owner.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::service::Purpose;
use engine::{Engine, Outcome, StatementContext};
use model::alert::AlertQuery;
use model::{Code, Error, Result, Zone};
use query::ast::Statement;
use query::parser::parse_query_in;
use query::plan::note_on;
use query::topic::{ResultCondition, TopicDefinition};
use tokio::time::timeout;

use super::rows::{Conditions, Returned, Rows};
use super::sources::other_databases;
use crate::alerts::definition::Definition;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The complete result. `active` are the keys that have an alarm. Dropping the future cancels the query.
pub(super) async fn select(
    engine: &Engine,
    definition: &Definition,
    query: &AlertQuery,
    active: &BTreeSet<String>,
) -> Result<Returned> {
    timeout(TIMEOUT, read(engine, definition, query, active)).await.unwrap_or_else(|_| {
        let text = format!("the query was cancelled after {} s", TIMEOUT.as_secs());
        Err(Error::text(Code::RuleLimit, text).hint("let it read a shorter time range"))
    })
}

async fn read(
    engine: &Engine,
    definition: &Definition,
    query: &AlertQuery,
    active: &BTreeSet<String>,
) -> Result<Returned> {
    let owner = &definition.alert.owner;
    let version = engine.metadata().user(owner).map(|user| user.credential_version);
    let session = engine.owner_session(owner, version.ok_or_else(|| Error::with(Code::UserNotExist, owner))?);
    session.check_open()?;
    let cx = context(engine, definition, query)?;
    let parsed = parse_query_in(&query.sql, cx.dialect)?.with_stored_days(definition.source.has_local_days);
    // Views and privileges may have changed since CREATE ALERT.
    let relations = engine.relations(&session, &cx, &parsed, Purpose::Read).await?;
    other_databases(engine, &session, &relations, &definition.topic.database_name)?;
    drop(relations);
    let advice = note_on(&parsed).unwrap_or_default();
    let statement = Statement::Query(Box::new(parsed));
    let Outcome::Rows(mut result) = engine.execute_listed(&session, &cx, &query.sql, statement).await? else {
        return Err(Error::internal("a query returned no result"));
    };
    // Any other note says that a system table lacks the rows of offline vgroups.
    if result.note != advice {
        return Err(Error::text(Code::DnodeOffline, format!("the result is incomplete: {}", result.note)));
    }
    let (alert, columns) = (&definition.alert, result.query.columns.clone());
    let compile = |raise: &str| {
        ResultCondition::compile(&definition.source, &columns, raise, alert.clear_condition.as_deref())
    };
    let compiled = alert.condition.as_deref().map(compile).transpose()?;
    let conditions = compiled.map(|compiled| Conditions { compiled, now_ns: cx.now_ns, active });
    let mut rows = Rows::new(columns, &query.key, &alert.table, conditions)?;
    while let Some(batch) = result.query.next().await {
        rows.add(&batch?)?;
        tokio::task::yield_now().await;
    }
    Ok(rows.finish())
}

/// That of the statement that created the alert, at the present time.
fn context(engine: &Engine, definition: &Definition, query: &AlertQuery) -> Result<StatementContext> {
    let TopicDefinition { zone, dialect, database, reads_default_policy, .. } =
        serde_json::from_str(&definition.topic.definition).map_err(Error::internal)?;
    let zone = Zone::parse(&zone).ok_or_else(|| {
        Error::text(Code::TopicQueryInvalid, format!("unknown time zone: zone={zone}"))
            .hint("update the system's time zone database and restart the server")
    })?;
    Ok(StatementContext {
        dialect,
        is_postgres: database.is_some(),
        reads_all_policies: !reads_default_policy,
        ..engine.context(query.database.clone(), zone)
    })
}
