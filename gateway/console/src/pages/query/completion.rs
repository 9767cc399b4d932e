//! What the editor can complete, as JSON for `assets/query-suggestions.js`.

use std::time::Duration;

use axum::http::StatusCode;
use engine::{TableSearch, TableSet, TableType};
use model::cold::ColdSort as _;
use model::{Code, Error, Result, SqlDialect};
use query::ast::{ObjectName, Statement};
use query::function::{is_aggregate, registered_names, standard_function_names};
use query::parser::keywords::{keywords, pseudo_columns};
use serde::Serialize;
use serde_json::json;

use super::names::Quoter;
use super::schema::{database_names, type_name};
use crate::internal;
use crate::web::{Operator, Reply};

/// The most tables in an answer. The editor then searches for what the user has typed.
const TABLES_MAX: usize = 500;
/// Tables outside the catalog are found by reading all their names.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize)]
struct Name {
    name: String,
    /// As it is written in the SQL mode.
    text: String,
    kind: &'static str,
    detail: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Names {
    names: Vec<Name>,
    is_complete: bool,
}

/// The keywords, functions and pseudo columns of a SQL mode.
pub(super) async fn words(operator: Operator) -> Reply {
    let dialect = dialect(&operator)?;
    let mut functions = match dialect {
        SqlDialect::Tdengine => registered_names().0.into_iter().map(str::to_owned).collect(),
        SqlDialect::Standard => standard_function_names(),
    };
    // Operators are registered as functions too.
    functions.retain(|name| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'));
    functions.cold_sort_by_key(|name| (!is_aggregate(name), name.len(), name.clone()));
    functions.dedup();
    let keywords =
        Vec::from_iter(keywords(dialect).into_iter().map(|of| (of.word, of.is_in_queries, of.is_common)));
    let words = json!({ "keywords": keywords, "functions": functions, "columns": pseudo_columns(dialect) });
    Ok(gateway_http::json(StatusCode::OK, words.to_string()))
}

/// One list of the databases, tables or columns that the user may see.
pub(super) async fn names(operator: Operator) -> Reply {
    let names = tokio::time::timeout(TIMEOUT, Box::pin(list(&operator))).await.map_err(|_| {
        Error::text(Code::Unreachable, "the names could not be listed in time").hint("type the whole name")
    })?;
    Ok(gateway_http::json(StatusCode::OK, json!(names?).to_string()))
}

fn dialect(operator: &Operator) -> Result<SqlDialect> {
    Ok(operator.params.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default())
}

async fn list(operator: &Operator) -> Result<Names> {
    let [list, database, table, contains] =
        ["list", "database", "table", "search"].map(|name| operator.params.get(name).unwrap_or_default());
    let quoter = Quoter::new(dialect(operator)?);
    let name = |name: &str, kind: &'static str, detail: &str| Name {
        name: name.to_owned(),
        text: quoter.quote(name),
        kind,
        detail: detail.to_owned(),
    };
    let set = match list {
        "databases" => {
            let kind = |database: &str| if internal::is_database(database) { "internal" } else { "database" };
            let names = database_names(operator).iter().map(|of| name(of, kind(of), "database")).collect();
            return Ok(Names { names, is_complete: true });
        }
        "columns" => {
            let described =
                operator.rows(Statement::Describe(ObjectName::new(Some(database), table))).await?;
            let names = described.rows.iter().map(|column| match column.text("note") {
                "TAG" => name(column.text("field"), "tag", &format!("tag {}", type_name(column))),
                _ => name(column.text("field"), "column", &type_name(column)),
            });
            return Ok(Names { names: names.collect(), is_complete: true });
        }
        "catalog" => TableSet::Catalog,
        "tables" => TableSet::All,
        _ => return Err(Error::with(Code::InvalidParameters, format!("list={list}")).hint("reload the page")),
    };
    let search = TableSearch { database, set, contains, after: "", limit: TABLES_MAX };
    let page = operator.engine.search_tables(&operator.session, search).await?;
    let names = page.tables.iter().map(|(table, table_type)| match table_type {
        TableType::Stable => name(table, "table", "super table"),
        TableType::View => name(table, "table", "view"),
        TableType::Normal => name(table, "table", "table"),
        TableType::Child => name(table, "child", "child table"),
    });
    Ok(Names { names: names.collect(), is_complete: page.remaining == 0 })
}
