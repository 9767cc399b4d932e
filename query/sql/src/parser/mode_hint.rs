//! Hints for the syntax error of a query that is valid in the other SQL mode, or has the window of another database.

use model::{Code, Error, Place, SqlDialect};

use super::{Parser, is_insert, parse_all};
use crate::ast::{Statement, StreamStatement, TopicSource};
use crate::lexer::{Lexer, Token, TokenKind};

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
    if error.place().is_some_and(|place| follows_foreign_window(place, sql, dialect)) {
        return error.hint(match dialect {
            SqlDialect::Tdengine => {
                "write windows of time with INTERVAL, as in SELECT _wstart, AVG(v) FROM t PARTITION BY site INTERVAL(1h)"
            }
            SqlDialect::Standard => {
                "write windows of time as GROUP BY time_bucket(INTERVAL '1 hour', ts), or in the TDengine dialect as INTERVAL(1h)"
            }
        });
    }
    let (other, name) = match dialect {
        SqlDialect::Tdengine => (SqlDialect::Standard, "standard SQL"),
        SqlDialect::Standard => (SqlDialect::Tdengine, "the TDengine dialect"),
    };
    let rule = if is_prepared { Parser::unbound_statement } else { Parser::statement };
    if !parse_all(sql, other, rule).is_ok_and(|statement| has_query(&statement)) {
        return error;
    }
    let mut advice = format!("if the query is meant as {name}, run SET sql_dialect = '{other}' first");
    // A materialized view refuses it in standard mode too.
    if other == SqlDialect::Standard && sql.to_ascii_lowercase().contains("extract(") {
        advice.push_str("; in the dialect, TO_CHAR(ts, 'hh24') gives the hour");
    }
    let hint = match error.help() {
        "" => advice,
        specific => format!("{specific}; {advice}"),
    };
    error.hint(hint)
}

/// Whether InfluxQL's `time(1h)` or QuestDB's `SAMPLE BY 1h` begins at or before `place`.
fn follows_foreign_window(place: Place, sql: &str, dialect: SqlDialect) -> bool {
    let is = |token: &Token, text: &str| {
        sql.get(token.start..token.end).is_some_and(|written| written.eq_ignore_ascii_case(text))
    };
    let start = Lexer::in_dialect(sql, dialect).tokens().windows(3).find_map(|tokens| {
        let [first, second, third] = tokens else { return None };
        let is_time = is(first, "time") && is(second, "(") && third.kind == TokenKind::Duration;
        (is_time || (is(first, "SAMPLE") && is(second, "BY"))).then(|| Place::of(sql, first.start))
    });
    start.is_some_and(|start| (start.line, start.column) <= (place.line, place.column))
}

fn has_query(statement: &Statement) -> bool {
    match statement {
        Statement::CreateTopic(topic) => matches!(topic.source, TopicSource::Query(_)),
        Statement::Stream(stream) => matches!(**stream, StreamStatement::CreateView(_)),
        Statement::Query(_)
        | Statement::Explain { .. }
        | Statement::CreateView { .. }
        | Statement::ReloadTopic(_) => true,
        _ => false,
    }
}
