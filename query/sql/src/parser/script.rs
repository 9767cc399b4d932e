//! Splits a script into statements.

use model::SqlDialect;

use super::database::executable_comment;
use super::{Parser, is_insert, parse_all, standard};
use crate::ast::Statement;
use crate::lexer::{Lexer, TokenKind};

/// Splits a script at the semicolons that stand outside quotes and comments. Pieces without a token are left out.
///
/// A piece whose quote or comment does not end reaches to the end of the script.
///
/// The script begins in `dialect`. `SET sql_dialect` applies to what follows it.
#[must_use]
pub fn split_statements_in(script: &str, mut dialect: SqlDialect) -> Vec<&str> {
    let mut statements = Vec::new();
    let mut rest = script;
    while !rest.is_empty() {
        let statement;
        (statement, rest) = first_statement(rest, dialect);
        if statement.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("SET"))
            && let Ok(Statement::SetDialect(next)) = parse_all(statement, dialect, Parser::statement)
        {
            dialect = next;
        }
        if !statement.is_empty() {
            statements.push(statement);
        }
    }
    statements
}

/// The tokens before the first semicolon with an executable comment that ends them, and the text after it.
fn first_statement(script: &str, dialect: SqlDialect) -> (&str, &str) {
    let text = |start, end| script.get(start..end).unwrap_or_default();
    let is_insert = is_insert(script);
    let mut lexer = Lexer::in_dialect(script, dialect);
    let first = lexer.next_token();
    // The subqueries of DELETE are in the dialect.
    let may_be_standard =
        dialect == SqlDialect::Standard && !text(first.start, first.end).eq_ignore_ascii_case("DELETE");
    let (mut token, mut last_end) = (first, first.start);
    let (end, next) = loop {
        if matches!(token.kind, TokenKind::Semicolon | TokenKind::End) {
            let comment_end =
                executable_comment(text(last_end, token.start)).map(|(_, rest)| token.start - rest.len());
            break (comment_end.unwrap_or(last_end), token.end);
        }
        let is_word = |word: &str| text(token.start, token.end).eq_ignore_ascii_case(word);
        // `E'..'` and `$$..$$` may hold a semicolon.
        let is_standard_string = dialect == SqlDialect::Standard
            && (is_word("$") || (is_word("E") && text(token.end, script.len()).starts_with('\'')));
        if is_standard_string || (may_be_standard && (is_word("SELECT") || (is_word("VALUES") && !is_insert)))
        {
            break standard::statement_end(script, token.start);
        }
        last_end = token.end;
        token = lexer.next_token();
    };
    (text(first.start, end), text(next, script.len()))
}
