//! Builds and runs the statements of these pages.
//!
//! A definition goes through SQL text, with every name and value quoted, because the parser is what validates it.

use engine::Outcome;
use model::{Code, Error, Precision, Result, SqlDialect, Zone, parse_timestamp, quote_name, quote_text};
use query::ast::{MqttStatement, Statement};
use query::parser::parse;

use crate::internal;
use crate::pages::query::qualified;
use crate::pages::rules::in_time;
use crate::rows::Row;
use crate::web::Operator;

/// A name with its qualifiers, quoted where the dialect needs it.
pub(super) fn name(parts: &[&str]) -> String {
    qualified(parts, SqlDialect::Tdengine)
}

/// Reads `name = value` from each line. `field` is the label of the text.
pub(super) fn pairs<'a>(lines: impl Iterator<Item = &'a str>, field: &str) -> Result<Vec<(String, String)>> {
    let pair = |line: &str| {
        let found =
            line.split_once('=').map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()));
        found.filter(|(name, _)| !name.is_empty()).ok_or_else(|| {
            Error::with(Code::InvalidParameters, format_args!("{field} has the line {line:?}"))
                .hint("write name = value on each line")
        })
    };
    lines.filter(|line| !line.trim().is_empty()).map(pair).collect()
}

/// Each pair as `name = 'value'`.
pub(super) fn assignments(pairs: &[(String, String)]) -> Vec<String> {
    pairs.iter().map(|(key, value)| format!("{} = {}", name(&[key.as_str()]), quote_text(value))).collect()
}

/// `'a', 'b'`
pub(super) fn text_list<'a>(texts: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(texts.map(quote_text)).join(", ")
}

pub(super) async fn execute(operator: &Operator, statement: MqttStatement) -> Result<Outcome> {
    operator.execute(Statement::Mqtt(Box::new(statement))).await
}

/// The token that a statement on a device has returned.
pub(super) async fn token_of(operator: &Operator, outcome: Outcome) -> Result<String> {
    let rows = operator.collect(outcome, Zone::UTC).await?.rows;
    Ok(rows.first().map(|row| row.text("token").to_owned()).unwrap_or_default())
}

/// The result of a query, or `None` while its table or database does not exist.
pub(super) async fn query(operator: &Operator, sql: &str) -> Result<Option<Outcome>> {
    match operator.execute(parse(sql)?).await {
        Err(error) if error.code().kind() == model::ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// The rows of [`query`].
pub(super) async fn select(operator: &Operator, sql: &str) -> Result<Vec<Row>> {
    in_time(Box::pin(async {
        let Some(outcome) = query(operator, sql).await? else { return Ok(Vec::new()) };
        Ok(operator.collect(outcome, Zone::UTC).await?.rows)
    }))
    .await
}

/// A timestamp of a row from [`select`].
pub(super) fn time_ms(row: &Row, column: &str) -> Option<i64> {
    parse_timestamp(row.text(column), Precision::Ms, Zone::UTC)
}

/// The databases that a super user can write to.
pub(super) fn databases(operator: &Operator) -> Vec<String> {
    let metadata = operator.engine.metadata();
    let names = metadata.catalog().databases().map(|database| database.info.name.clone());
    names.filter(|name| !internal::is_database(name)).collect()
}

/// The database that a form starts with: the one that is `used` for the same purpose, or else the only one.
pub(super) fn likely_database<'a>(databases: &'a [String], used: Option<&'a str>) -> &'a str {
    match (used, databases) {
        (Some(used), _) => used,
        (None, [only]) => only,
        (None, _) => "home",
    }
}

/// Creates `database` unless it exists. An internal name is left to the statement that would refuse it.
pub(super) async fn ensure_database(operator: &Operator, database: &str) -> Result<()> {
    if internal::is_database(database) || operator.engine.metadata().catalog().database(database).is_ok() {
        return Ok(());
    }
    let create = parse(&format!("CREATE DATABASE IF NOT EXISTS {}", quote_name(database)))?;
    operator.execute(create).await.map(drop)
}
