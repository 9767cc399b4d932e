//! Warns about `"f"` where `f` is a column: the dialect reads it as a string, and standard SQL as a name.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Connection;
use model::{Result, SqlDialect, quote_name};
use sql::ast::{CreateTopic, ObjectName, Statement, TopicSource, relations_named};
use sql::lexer::{Lexer, Token, TokenKind, unquote_text};
use sql::parser;

/// How long the lookup can delay the next statement.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// One warning for each double-quoted string of a dialect statement that names a column or tag of a table that it reads.
/// Tables that cannot be described are skipped.
pub(super) async fn warnings(connection: &Connection, sql: &str) -> Vec<String> {
    let Some(sql) = reading_part(sql).filter(|sql| sql.contains('"')) else { return Vec::new() };
    let mut strings = double_quoted(sql);
    let mut warnings = Vec::new();
    let lookup = async {
        let names = tables(sql).into_iter().map(|table| match &table.database {
            Some(database) => format!("{}.{}", quote_name(database), quote_name(&table.name)),
            None => quote_name(&table.name),
        });
        for table in BTreeSet::from_iter(names) {
            if strings.is_empty() {
                break;
            }
            let columns = columns(connection, &table).await.unwrap_or_default();
            warnings.extend(columns.iter().filter(|name| strings.remove(*name)).map(|name| {
                format!(
                    "warning: \"{name}\" is a string, not the column of {table}; \
                     write {} for the column, or SET sql_dialect = 'standard'",
                    quote_name(name)
                )
            }));
        }
    };
    let _ = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await;
    warnings
}

/// The statement, or of an INSERT its query if it has one.
fn reading_part(sql: &str) -> Option<&str> {
    if !parser::is_insert(sql) {
        return Some(sql);
    }
    let mut lexer = Lexer::new(sql);
    let is_word = |token: &Token, word: &str| text(sql, *token).eq_ignore_ascii_case(word);
    let mut start = None;
    let mut tokens = std::iter::repeat_with(|| lexer.next_token())
        .take_while(|token| token.kind != TokenKind::End && !is_word(token, "values"));
    tokens.find_map(|token| {
        let first = *start.get_or_insert(token.start);
        // Parentheses directly before SELECT belong to the query.
        start = start.filter(|_| token.kind == TokenKind::LeftParen);
        sql.get(first..).filter(|_| is_word(&token, "select"))
    })
}

/// The values of the strings in double quotes, except aliases after AS.
fn double_quoted(sql: &str) -> BTreeSet<String> {
    let tokens = Lexer::new(sql).tokens();
    let pairs = tokens.iter().zip(tokens.iter().skip(1));
    pairs
        .filter(|(before, token)| {
            token.kind == TokenKind::Text && !text(sql, **before).eq_ignore_ascii_case("as")
        })
        .map(|(_, token)| text(sql, *token))
        .filter(|string| string.starts_with('"'))
        .map(|string| unquote_text(string).into_owned())
        .collect()
}

fn tables(sql: &str) -> Vec<ObjectName> {
    match parser::parse(sql) {
        Ok(
            Statement::Query(query)
            | Statement::Explain { query, .. }
            | Statement::CreateView { query, .. }
            | Statement::CreateTopic(CreateTopic { source: TopicSource::Query(query), .. }),
        ) => relations_named(&query),
        Ok(Statement::ReloadTopic(topic)) => relations_named(&topic.query),
        Ok(
            Statement::CreateTopic(CreateTopic { source: TopicSource::Stable { name, .. }, .. })
            | Statement::Delete { table: name, .. },
        ) => vec![name],
        _ => Vec::new(),
    }
}

/// The names of the columns and tags.
async fn columns(connection: &Connection, table: &str) -> Result<Vec<String>> {
    let result = connection.sql_with_dialect(SqlDialect::Tdengine, &format!("DESCRIBE {table}")).await?;
    result.rows().await?.iter().map(|row| row.get(0)).collect()
}

fn text(sql: &str, token: Token) -> &str {
    sql.get(token.start..token.end).unwrap_or_default()
}
