//! Parsing in standard mode, and the statements on views and modes.

mod errors;
mod limits;
mod parameters;
mod statement_templates;
mod statements;
mod tables;

use model::{Error, Result, SqlDialect};
use sql::ast::{StandardQuery, Statement};
use sql::parser::{ParseOptions, parse_with};

fn parse_in(sql: &str, dialect: SqlDialect) -> Result<Statement> {
    parse_with(sql, &ParseOptions { dialect, ..ParseOptions::default() })
}

/// The start of a long statement.
fn shown(sql: &str) -> String {
    sql.chars().take(200).collect()
}

fn statement(sql: &str) -> Statement {
    parse_in(sql, SqlDialect::Standard).unwrap_or_else(|error| panic!("{}: {error}", shown(sql)))
}

fn query(sql: &str) -> StandardQuery {
    let Statement::Query(query) = statement(sql) else { panic!("not a query: {sql}") };
    query.standard().unwrap().clone()
}

fn error_in(sql: &str, dialect: SqlDialect) -> Error {
    parse_in(sql, dialect).err().unwrap_or_else(|| panic!("accepted in {dialect}: {}", shown(sql)))
}

fn error(sql: &str) -> Error {
    error_in(sql, SqlDialect::Standard)
}
