//! Converts sqlparser's errors, which are only text, to errors with a code, a place and a hint.

use model::Error;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token};

use super::grammar::{Grammar, is_dialect_clause};
use super::nesting::too_complex;
use super::tokens::Source;
use super::{refusals, too_deep};
use crate::parser::DEPTH_MAX;

const CLAUSE_ORDER: &str = "check the spelling, the commas and the order of the clauses: SELECT, FROM, WHERE, \
                            GROUP BY, HAVING, WINDOW, ORDER BY, LIMIT";

/// The error for tokens that follow a complete query.
pub(super) fn after_query(source: &Source<'_>, parser: &Parser<'_>, grammar: &Grammar) -> Error {
    at_token(parser.index().max(grammar.farthest()), None, source, parser)
}

pub(super) fn convert(
    error: &ParserError,
    source: &Source<'_>,
    parser: &Parser<'_>,
    grammar: &Grammar,
) -> Error {
    let farthest = grammar.farthest();
    let message = match error {
        _ if grammar.is_exhausted() => return too_complex(Some(source.place(farthest))),
        ParserError::RecursionLimitExceeded => return too_deep(DEPTH_MAX, Some(source.place(farthest))),
        ParserError::ParserError(message) | ParserError::TokenizerError(message) => message,
    };
    let index = reported_index(message, parser);
    if index < farthest {
        return at_token(farthest, None, source, parser);
    }
    let expected = message.strip_prefix("Expected: ").and_then(|rest| rest.split_once(", found"));
    at_token(index, expected.map(|(expected, _)| expected), source, parser)
}

/// The index of the token that `message` is about.
fn reported_index(message: &str, parser: &Parser<'_>) -> usize {
    let location = message.rsplit_once(" at Line: ").and_then(|(_, place)| {
        let (line, column) = place.split_once(", Column: ")?;
        Some(Location { line: line.parse().ok()?, column: column.parse().ok()? })
    });
    if location.is_none() && !message.ends_with("EOF") {
        return parser.index();
    }
    let is_reported = |index: &usize| {
        let token = parser.token_at(*index);
        token.token == Token::EOF || Some(token.span.start) == location
    };
    (0..usize::MAX).find(is_reported).unwrap_or_default()
}

fn at_token(index: usize, expected: Option<&str>, source: &Source<'_>, parser: &Parser<'_>) -> Error {
    let (word, before) = (source.text(index), index.checked_sub(1).map_or("", |before| source.text(before)));
    if let Some(error) = refusals::of_word(word, before) {
        return error.at(source.place(index));
    }
    let error = source.unexpected(index);
    if is_dialect_clause(&parser.token_at(index).token, &parser.token_at(index + 1).token) {
        return error.hint("write AS before a table alias with this name");
    }
    match expected {
        Some(expected) if word.is_empty() => {
            error.hint(format!("the statement ends too early: expected {expected}"))
        }
        Some("an expression") if word.bytes().all(|byte| byte.is_ascii_alphabetic()) => {
            let name = word.to_ascii_lowercase();
            error.hint(format!("expected an expression; if {word} is meant as a name, write \"{name}\""))
        }
        Some(expected) => error.hint(format!("expected {expected}")),
        None if word.is_empty() => error,
        None if [",", "(", ")"].contains(&word) => error.hint("check the parentheses and the commas"),
        None => error.hint(CLAUSE_ORDER),
    }
}
