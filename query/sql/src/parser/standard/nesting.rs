//! Limits that are checked on the tokens, before sqlparser builds a tree.

use model::{Error, Place, Result};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::tokens::keyword;
use super::too_deep;
use crate::ast::span_place;
use crate::parser::DEPTH_MAX;
use crate::parser::query::UNIONS_MAX;

/// Operators in one expression. Bounds the height of the tree until chains of AND and OR are balanced.
const OPERATORS_MAX: usize = 8192;

/// How many tokens the parser may read for a query of `tokens`. It reads some again when it backtracks.
pub(super) const fn reads_max(tokens: usize) -> usize {
    4 * tokens + 50_000
}

/// The error for a query that takes more than [`reads_max`].
pub(super) fn too_complex(place: Option<Place>) -> Error {
    Error::not_supported("a query that is nested so deeply that parsing takes too long")
        .or_at(place)
        .hint("check the syntax here, remove redundant parentheses, or move subqueries to WITH")
}

/// The whole query, or the inside of a pair of parentheses or brackets.
#[derive(Clone, Copy, Default)]
struct Group {
    /// The operators since the last comma.
    operators: usize,
    /// The height of the highest group since the last comma.
    inner_height: usize,
    /// The height of the highest item before the last comma.
    height: usize,
    /// How often the parser may read each of its tokens.
    reads: usize,
}

impl Group {
    fn height(&self) -> usize {
        self.height.max(self.operators + self.inner_height)
    }
}

/// Returns an upper bound on the height of the tree.
pub(super) fn check(tokens: &[TokenWithSpan]) -> Result<usize> {
    let mut group = Group { reads: 1, ..Group::default() };
    let mut outer: Vec<Group> = Vec::new();
    let (mut set_operators, mut reads, mut highest) = (0, 0_usize, 0);
    for (index, TokenWithSpan { token, span }) in tokens.iter().enumerate() {
        let place = span_place(*span);
        let next = tokens.get(index + 1).map(|next| &next.token);
        // Types nest without any limit in sqlparser.
        if (*token == Token::RBracket && next == Some(&Token::LBracket))
            || (keyword(token) == Keyword::ARRAY && next == Some(&Token::Lt))
        {
            return Err(Error::not_supported("arrays").or_at(place));
        }
        match token {
            Token::LParen | Token::LBracket => {
                if outer.len() == DEPTH_MAX {
                    return Err(too_deep(DEPTH_MAX, place));
                }
                outer.push(group);
                let run = parentheses_of_table(tokens, index);
                // Each parenthesis of a run adds as many reads as the first one has.
                let added = if run > 1 { group.reads / (run - 1) } else { 0 };
                group = Group { reads: group.reads + added, ..Group::default() };
            }
            Token::RParen | Token::RBracket => {
                if let Some(parent) = outer.pop() {
                    group = Group { inner_height: parent.inner_height.max(group.height() + 1), ..parent };
                }
            }
            Token::Comma => group = Group { height: group.height(), reads: group.reads, ..Group::default() },
            _ if matches!(keyword(token), Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT) => {
                set_operators += 1;
                if set_operators > UNIONS_MAX {
                    let what = format_args!("more than {UNIONS_MAX} set operators");
                    return Err(Error::not_supported(what).or_at(place).hint("divide the query"));
                }
            }
            _ => group.operators += usize::from(is_operator(token)),
        }
        highest = highest.max(group.height() + outer.len());
        if highest > OPERATORS_MAX {
            return Err(Error::not_supported(format_args!(
                "more than {OPERATORS_MAX} operators in an expression"
            ))
            .or_at(place)
            .hint("write a list of values with IN"));
        }
        reads += group.reads;
        if reads > reads_max(tokens.len()) {
            return Err(too_complex(place));
        }
    }
    Ok(highest + set_operators)
}

/// The position, from 1, of the token at `index` in a run of parentheses that may begin a subquery in FROM. 0 if it is
/// in none. The parser tries each as the start of a subquery, and then as the start of a join.
fn parentheses_of_table(tokens: &[TokenWithSpan], index: usize) -> usize {
    let (before, after) = tokens.split_at(index);
    let is_open = |token: &&TokenWithSpan| token.token == Token::LParen;
    let run = before.iter().rev().take_while(is_open).count();
    let opens_table = before.iter().rev().nth(run).is_some_and(|TokenWithSpan { token, .. }| {
        *token == Token::Comma || matches!(keyword(token), Keyword::FROM | Keyword::JOIN | Keyword::APPLY)
    });
    let first = after.iter().take(DEPTH_MAX).find(|token| !is_open(token)).map(|first| keyword(&first.token));
    let holds_query = matches!(first, Some(Keyword::SELECT | Keyword::WITH | Keyword::VALUES));
    if opens_table && holds_query { run + 1 } else { 0 }
}

/// Whether the token may add a level to an expression.
fn is_operator(token: &Token) -> bool {
    use Keyword::*;
    match token {
        Token::Word(word) => matches!(
            word.keyword,
            AND | AT
                | BETWEEN
                | CASE
                | COLLATE
                | ILIKE
                | IN
                | IS
                | LIKE
                | NOT
                | NOTNULL
                | OR
                | OVERLAPS
                | SIMILAR
        ),
        Token::Number(..)
        | Token::SingleQuotedString(_)
        | Token::HexStringLiteral(_)
        | Token::Placeholder(_) => false,
        _ => true,
    }
}
