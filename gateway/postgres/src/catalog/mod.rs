//! Queries on `pg_catalog` and `information_schema`, and PostgreSQL's system functions.
//!
//! Clients read the catalog with arrays, `regclass`, set-returning functions and deeply correlated subqueries, which
//! standard mode does not have. Catalogs are small, so this module evaluates such queries itself, row by row. It reads
//! no stored table: in a query that does, it only replaces the calls of system functions with their values.
//!
//! Each layer imports only those below it:
//!
//! 1. `spelling`: finds what a statement needs of this module.
//! 2. `prepared`, `context`: runs a query for a connection.
//! 3. `bind`, `execute`, `plan`: resolves a syntax tree, and evaluates it.
//! 4. `functions`, `rows`, `patterns`, `cast`: the functions and the system tables.
//! 5. `snapshot`, `definitions`, `names`, `types`, `datum`: objects, their OIDs, and values.

mod bind;
mod cast;
mod context;
mod datum;
mod definitions;
mod execute;
mod functions;
mod names;
mod patterns;
mod plan;
mod prepared;
mod rows;
mod snapshot;
mod spelling;
#[cfg(test)]
mod tests;
mod types;

use std::borrow::Cow;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::SqlDialect;

pub(crate) use self::context::{Context, NamedTables};
use self::functions::Effects;
pub(crate) use self::names::quote_ident;
use self::names::quote_literal;
pub(crate) use self::prepared::CatalogQuery;
use self::prepared::log_failure;
use self::snapshot::{NO_DATABASE, PUBLIC};
use self::spelling::{SystemCall, Tokens, Usage, edited, is_of_interest};
use self::types::{BOOL, Class, INT8};
use crate::errors::PgResult;
use crate::values::Parameters;

/// The calls that are replaced in one statement. Each reads the catalog.
const CALLS_MAX: usize = 64;

/// Who runs a statement.
pub(crate) enum Route<'a> {
    /// The engine, with this text. If it is owned, it may hold the values of the session's settings.
    Engine(Cow<'a, str>),
    Catalog(Arc<CatalogQuery>),
}

/// Decides who runs `sql`. `declared` has the OIDs of its parameters' types, or 0 for those to infer.
pub(crate) fn route<'a, 'sql: 'a>(
    context: &'a Context<'a>,
    sql: &'sql str,
    declared: &'a [u32],
) -> BoxFuture<'a, PgResult<Route<'sql>>> {
    Box::pin(async move {
        if let Some(completed) = context.named_tables.completed_probe(sql) {
            return Ok(Route::Engine(Cow::Owned(completed)));
        }
        let unchanged = Route::Engine(Cow::Borrowed(sql));
        // The engine takes `public` for the current database, also in a subquery among the rows of an INSERT.
        let may_be_misread = context
            .login_database
            .is_some_and(|login| context.cx.database.as_deref() != Some(login))
            && sql.as_bytes().windows(PUBLIC.len()).any(|word| word.eq_ignore_ascii_case(PUBLIC.as_bytes()))
            && Tokens::new(sql).first_word() == "insert";
        if !may_be_misread && !is_of_interest(sql) {
            return Ok(unchanged);
        }
        let catalog = context.cx.database.as_deref().or(context.login_database).unwrap_or(NO_DATABASE);
        let mut text = Tokens::read(sql, may_be_misread).normalized(context.public_schema(), catalog);
        let tokens = Tokens::new(&text);
        let is_query = matches!(tokens.first_word(), "select" | "with" | "values" | "(");
        let usage = if is_query { tokens.usage() } else { Usage::Nothing };
        if usage != Usage::Nothing {
            match CatalogQuery::prepare(&text, declared) {
                Ok(query) if usage == Usage::Required || query.is_complete() => {
                    return Ok(Route::Catalog(Arc::new(query)));
                }
                Err(error)
                    if usage == Usage::Required || (usage == Usage::Shared && error.state() != "0A000") =>
                {
                    log_failure(sql, &error);
                    return Err(error);
                }
                _ => {}
            }
        }
        if context.cx.dialect != SqlDialect::Standard || matches!(tokens.first_word(), "grant" | "revoke") {
            return Ok(unchanged);
        }
        // The query of a view or topic must not keep the values of this session.
        if is_query || matches!(tokens.first_word(), "explain" | "insert") {
            let calls = tokens.system_calls();
            text = with_values(context, &text, calls).await?;
        }
        Ok(if text == sql { unchanged } else { Route::Engine(Cow::Owned(text)) })
    })
}

/// `sql` with the value of each call whose arguments are constant.
async fn with_values(context: &Context<'_>, sql: &str, calls: Vec<SystemCall>) -> PgResult<String> {
    let mut edits = Vec::new();
    for call in calls.into_iter().take(CALLS_MAX) {
        let text = sql.get(call.range.clone()).unwrap_or_default();
        if let Some(value) = literal(context, text).await?.or_else(|| as_format(&call.name, text)) {
            let alias =
                if call.names_column { format!(" AS {}", quote_ident(&call.name)) } else { String::new() };
            edits.push((call.range, format!(" {value}{alias} ")));
        }
    }
    Ok(edited(sql, edits))
}

/// A call that quotes a value of each row, in terms of standard mode's `format`.
fn as_format(name: &str, call: &str) -> Option<String> {
    let specifier = match name {
        "quote_ident" => "%I",
        "quote_literal" => "%L",
        _ => return None,
    };
    let argument = call.get(call.find('(')?..)?;
    Some(format!("CASE WHEN {argument} IS NOT NULL THEN format('{specifier}', {argument}) END"))
}

/// The value of `call` in standard SQL. `None` if it depends on a row or parameter, or has an effect.
async fn literal(context: &Context<'_>, call: &str) -> PgResult<Option<String>> {
    let query = CatalogQuery::prepare(&format!("SELECT {call}"), &[]).ok();
    let Some(query) = query.filter(|query| query.is_complete() && query.parameters().is_empty()) else {
        return Ok(None);
    };
    let type_name = match query.columns().first().map(|column| column.type_oid()) {
        Some(BOOL) => "boolean",
        Some(INT8 | types::OID) => "bigint",
        Some(types::INT4) => "integer",
        Some(ty) if !matches!(types::class(ty), Class::Array(_)) => "text",
        _ => return Ok(None),
    };
    let evaluated = Arc::new(query).evaluate(context, &Parameters::default()).await?;
    let value = match evaluated.rows.first().and_then(|row| row.first()) {
        Some(Some(value)) => quote_literal(&String::from_utf8_lossy(&value.text)),
        _ => "NULL".to_owned(),
    };
    Ok((evaluated.effects == Effects::default()).then(|| format!("CAST({value} AS {type_name})")))
}
