//! Fuzzes the parsers of statements other than INSERT.

use std::collections::BTreeSet;

use model::{Code, Result, SqlDialect, Value};
use rand::RngExt as _;
use sql::ast::relations_named;
use sql::ast::{Expr, Statement};
use sql::lexer::Lexer;
use sql::parser::{
    ParseOptions, SQL_BYTES_MAX_DEFAULT, count_parameters_in, is_insert, parse_prepared_in, parse_query,
    parse_query_in, parse_with, split_statements_in,
};

use super::mutate::Mutator;
use super::{check_error, corpus, run};

/// Parses `sql` as a session does, as a prepared statement if it has parameters.
fn parse(sql: &str, dialect: SqlDialect) -> Result<Statement> {
    match count_parameters_in(sql, SQL_BYTES_MAX_DEFAULT, dialect)? {
        0 => parse_with(sql, &ParseOptions { dialect, ..ParseOptions::default() }),
        count => {
            let values = [Value::Int(1), Value::Text("1s".into()), Value::Double(-0.5), Value::Null];
            let constants = values.into_iter().cycle().skip(sql.len() % 4).take(count).map(Expr::Literal);
            parse_prepared_in(sql, Some(constants.collect()), dialect)
        }
    }
}

/// Returns whether `sql` is accepted.
fn check(sql: &str, dialect: SqlDialect) -> bool {
    check_splitting(sql, dialect);
    match parse(sql, dialect) {
        Ok(statement) => {
            check_statement(&statement, sql, dialect);
            true
        }
        Err(error) => {
            check_error(sql, &error);
            assert!(error.code() != Code::IncompleteSql || error.place().is_some(), "{error}");
            false
        }
    }
}

fn check_statement(statement: &Statement, sql: &str, dialect: SqlDialect) {
    let (Statement::Query(query) | Statement::Explain { query, .. } | Statement::CreateView { query, .. }) =
        statement
    else {
        return;
    };
    assert_eq!(query.standard().is_some(), dialect == SqlDialect::Standard);
    assert!(relations_named(query).iter().all(|table| !table.name.is_empty() && table.at.0.is_some()));
    if let Some(standard) = query.standard() {
        assert!(sql[standard.offset..].starts_with(&standard.text));
    }
    // A view is stored as text, which must mean the same when it is read.
    if let Statement::CreateView { text, .. } = statement {
        let stored = parse_query_in(text, dialect).unwrap();
        match stored.standard().zip(query.standard()) {
            Some((stored, query)) => {
                assert_eq!((&stored.query, &stored.tables), (&query.query, &query.tables))
            }
            None => assert_eq!(stored, **query),
        }
    }
}

/// Tokens are in order and between characters, and a statement of a script does not split again.
fn check_splitting(sql: &str, dialect: SqlDialect) {
    let mut end = 0;
    for token in Lexer::in_dialect(sql, dialect).tokens() {
        assert!(end <= token.start && sql.get(token.start..token.end).is_some());
        end = token.end;
    }
    if let Some(&first) = split_statements_in(sql, dialect).first() {
        assert_eq!(split_statements_in(first, dialect), [first]);
    }
}

#[test]
fn dialect_parser() {
    let captured = corpus::captured();
    let captured: BTreeSet<&str> =
        captured.iter().flat_map(|line| line.setup.iter().chain([&line.sql])).map(String::as_str).collect();
    let documented = corpus::documented(SqlDialect::Tdengine);
    // The repetition gives the few written statements a share of the cases.
    let written = corpus::DIALECT.repeat(30);
    let statements = captured.into_iter().chain(documented.iter().map(String::as_str)).chain(written);
    let mutator = Mutator::new(statements.filter(|sql| !is_insert(sql)));
    run(
        10_000,
        |rng| (mutator.mutant(rng).0, rng.random_ratio(1, 16)),
        |sql, with_hint| {
            // For the hint, `parse` runs sqlparser on each query that fails, which takes most of the time.
            let is_query = sql.get(..6).is_some_and(|start| start.eq_ignore_ascii_case("SELECT"));
            if with_hint || !is_query || sql.contains('?') {
                return check(sql, SqlDialect::Tdengine);
            }
            parse_query(sql).inspect_err(|error| check_error(sql, error)).is_ok()
        },
    );
}

#[test]
fn standard_parser() {
    let documented = corpus::documented(SqlDialect::Standard);
    let written = corpus::STANDARD.repeat(10);
    let statements =
        documented.iter().map(String::as_str).chain(written).chain(corpus::DIALECT.iter().copied());
    let mutator = Mutator::new(statements);
    run(3_000, |rng| (mutator.mutant(rng).0, ()), |sql, ()| check(sql, SqlDialect::Standard));
}

#[test]
fn written_statements_are_valid() {
    for (statements, dialect) in
        [(corpus::DIALECT, SqlDialect::Tdengine), (corpus::STANDARD, SqlDialect::Standard)]
    {
        for sql in statements {
            if let Err(error) = parse(sql, dialect) {
                assert!(!matches!(error.code(), Code::Syntax | Code::IncompleteSql), "{sql}: {error}");
            }
        }
    }
}
