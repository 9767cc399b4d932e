//! Names the other SQL mode in the syntax error of a query that is valid there.

use model::{Code, Error, SqlDialect};

use super::{Parser, is_insert, parse_all};
use crate::ast::{Statement, TopicSource};

/// A longer statement is not parsed a second time.
const CHECKED_BYTES_MAX: usize = 64 << 10;

/// Adds the hint to a syntax error that came from parsing `sql` in `dialect`.
pub(super) fn add(error: Error, sql: &str, dialect: SqlDialect, is_prepared: bool) -> Error {
    match error.code() {
        Code::Syntax | Code::IncompleteSql => add_to_any(error, sql, dialect, is_prepared),
        _ => error,
    }
}

/// As [`add`], whatever the code is. An existing hint comes first.
pub(super) fn add_to_any(error: Error, sql: &str, dialect: SqlDialect, is_prepared: bool) -> Error {
    if sql.len() > CHECKED_BYTES_MAX || is_insert(sql) {
        return error;
    }
    let (other, name) = match dialect {
        SqlDialect::Tdengine => (SqlDialect::Standard, "standard SQL"),
        SqlDialect::Standard => (SqlDialect::Tdengine, "the TDengine dialect"),
    };
    let rule = if is_prepared { Parser::unbound_statement } else { Parser::statement };
    if !parse_all(sql, other, rule).is_ok_and(|statement| has_query(&statement)) {
        return error;
    }
    let advice = format!("if the query is meant as {name}, run SET sql_dialect = '{other}' first");
    let hint = match error.help() {
        "" => advice,
        specific => format!("{specific}; {advice}"),
    };
    error.hint(hint)
}

fn has_query(statement: &Statement) -> bool {
    match statement {
        Statement::CreateTopic(topic) => matches!(topic.source, TopicSource::Query(_)),
        Statement::Query(_)
        | Statement::Explain { .. }
        | Statement::CreateView { .. }
        | Statement::ReloadTopic(_) => true,
        _ => false,
    }
}
