//! Runs the statements of a request in order, and stops at the first that fails.

use futures::future::BoxFuture;
use gateway_http::Departure;
use model::{Code, Error, ErrorKind, Result};

use crate::context::Context;
use crate::output::Output;
use crate::syntax::Name;
use crate::syntax::ast::Statement;
use crate::{change, continuous, into, select, show};

const NOT_EXECUTED: &str = "not executed";

/// The statements of a request.
pub(crate) struct Batch {
    pub statements: Vec<Statement>,
    pub is_get: bool,
    pub is_chunked: bool,
}

/// Writes one result for each statement that runs. An error is returned only if the body cannot report it. It then decides
/// the status, or aborts a response that has begun.
pub(crate) fn run_all(
    mut cx: Context,
    batch: Batch,
    mut output: Output,
    departure: Departure,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let mut has_changed = false;
        let first_cancellable = batch.statements.iter().rposition(is_change).map_or(0, |last| last + 1);
        for (id, statement) in batch.statements.iter().enumerate() {
            if id == first_cancellable {
                departure.allow_cancel();
            }
            if id > 0 {
                tokio::task::yield_now().await;
            }
            output.begin_statement(id).await?;
            cx.describe(description(statement));
            if let Err(error) = run(&cx, statement, &mut output).await {
                // An error status would hide that earlier statements have had an effect.
                if has_status(&error, statement) && !has_changed && !output.has_started() {
                    return Err(error);
                }
                report(&batch, id, error, &mut output).await?;
                break;
            }
            has_changed |= is_change(statement);
            let mut warnings = cx.take_warnings();
            if batch.is_get {
                warnings.extend(get_warning(statement));
            }
            output.end_statement(&warnings);
        }
        output.finish().await
    })
}

async fn run(cx: &Context, statement: &Statement, output: &mut Output) -> Result<()> {
    cx.session.check_open()?;
    cx.engine.await_metadata().await?;
    let result = match statement {
        Statement::Select(query) => select::run(cx, query, output).await,
        Statement::SelectInto(query) => into::run(cx, query, output).await,
        Statement::CreateContinuousQuery(query) => Box::pin(continuous::create(cx, query)).await,
        Statement::DropContinuousQuery { database, name } => continuous::drop_query(cx, database, name).await,
        Statement::ShowContinuousQueries => continuous::show_queries(cx, output).await,
        Statement::ShowContinuousStatus => continuous::show_status(cx, output).await,
        Statement::Refused(refusal) => Err(refusal.error()),
        _ if is_change(statement) => change::run(cx, statement).await,
        _ => show::run(cx, statement, output).await,
    };
    result.map_err(|error| cx.engine.retry_if_stale(error))
}

/// Clients expect 401 or 403 for a refusal. Agents take any 200 for a change as success, so they need a 503 to retry it.
fn has_status(error: &Error, statement: &Statement) -> bool {
    error.code().kind() == ErrorKind::Denied || (error.may_retry() && is_change(statement))
}

/// InfluxDB reports each later statement as not executed, but under the failed one's id. Without chunks, that replaces the
/// error. Here the error follows those words.
async fn report(batch: &Batch, id: usize, error: Error, output: &mut Output) -> Result<()> {
    if matches!(error.code().kind(), ErrorKind::Internal | ErrorKind::Damaged) {
        tracing::warn!(%error, "an InfluxQL statement failed");
    }
    let skipped = batch.statements.len() - id - 1;
    let mut text = message(&error);
    if skipped > 0 && !batch.is_chunked {
        text = format!("{NOT_EXECUTED}: {text}");
    }
    if !output.fail_statement(&text) {
        return Err(error);
    }
    let further_chunks = if batch.is_chunked { skipped } else { 0 };
    for _ in 0..further_chunks {
        output.begin_statement(id).await?;
        if !output.fail_statement(NOT_EXECUTED) {
            return Err(error);
        }
    }
    Ok(())
}

/// The text of an error. Programs match how it begins, so its code comes last.
pub(crate) fn message(error: &Error) -> String {
    let (text, code) = (gateway_http::describe(error), error.code().number());
    match text.strip_prefix(Code::DatabaseNotExist.message()) {
        Some(rest) => format!("database not found{rest}; error[{code:#06x}]"),
        None => format!("{text}; error[{code:#06x}]"),
    }
}

/// The keywords of a statement that changes something.
pub(crate) fn change_keywords(statement: &Statement) -> Option<&'static str> {
    match statement {
        Statement::CreateDatabase { .. } => Some("CREATE DATABASE"),
        Statement::CreateRetentionPolicy { .. } => Some("CREATE RETENTION POLICY"),
        Statement::AlterRetentionPolicy { .. } => Some("ALTER RETENTION POLICY"),
        Statement::DropRetentionPolicy { .. } => Some("DROP RETENTION POLICY"),
        Statement::CreateContinuousQuery(_) => Some("CREATE CONTINUOUS QUERY"),
        Statement::DropContinuousQuery { .. } => Some("DROP CONTINUOUS QUERY"),
        Statement::SelectInto(_) => Some("SELECT INTO"),
        Statement::DropDatabase { .. } => Some("DROP DATABASE"),
        Statement::DropMeasurement { .. } => Some("DROP MEASUREMENT"),
        Statement::DropSeries(_) => Some("DROP SERIES"),
        Statement::Delete(_) => Some("DELETE"),
        Statement::Select(_)
        | Statement::ShowDatabases
        | Statement::ShowContinuousQueries
        | Statement::ShowContinuousStatus
        | Statement::ShowRetentionPolicies { .. }
        | Statement::Show(_)
        | Statement::Refused(_) => None,
    }
}

fn is_change(statement: &Statement) -> bool {
    change_keywords(statement).is_some()
}

/// InfluxDB runs a change that comes by GET, and warns of any but DELETE.
fn get_warning(statement: &Statement) -> Option<String> {
    let keywords = change_keywords(statement)?;
    let shown = match statement {
        Statement::Delete(_) => return None,
        Statement::CreateDatabase { name, .. }
        | Statement::DropDatabase { name }
        | Statement::DropMeasurement { name } => format!("{keywords} {name}"),
        Statement::DropRetentionPolicy { database, name }
        | Statement::DropContinuousQuery { database, name } => {
            format!("{keywords} {} ON {}", Name(name), Name(database))
        }
        Statement::CreateContinuousQuery(query) => query.to_string(),
        Statement::SelectInto(query) => query.to_string(),
        _ => keywords.to_owned(),
    };
    Some(format!("deprecated use of '{shown}' in a read only context, please use a POST request instead"))
}

fn description(statement: &Statement) -> String {
    match statement {
        Statement::Select(query) => format!("/* InfluxQL */ {query}"),
        Statement::SelectInto(query) => format!("/* InfluxQL */ {query}"),
        _ => format!("/* InfluxQL {} */", change_keywords(statement).unwrap_or("SHOW")),
    }
}
