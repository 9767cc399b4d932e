//! Syntax trees for the code that answers catalog queries.

use model::Result;
use sqlparser::ast::{BinaryOperator, Expr, Query, Value};

use super::grammar::Grammar;
use super::{INLINE_HEIGHT_MAX, RECURSION_MAX, nesting, on_large_stack, syntax_error, tokens};
use crate::ast::StandardQuery;
use crate::visitor::{Node, for_each_expr};

/// Parses a query within the limits of standard mode, but refuses and rewrites nothing. Parameters stay `$n`, and
/// `IS [NOT] DISTINCT FROM` is a custom operator of that name. A chain of operators can be 8,192 levels high.
///
/// # Errors
/// If the syntax is invalid.
pub fn parse_tree(sql: &str) -> Result<Box<Query>> {
    let (source, tokens) = tokens::read(sql, 0)?;
    let is_high = nesting::check(&tokens)? > INLINE_HEIGHT_MAX;
    let parse = || {
        let count = tokens.len();
        let grammar = Grammar::new(nesting::reads_max(count));
        let mut parser = sqlparser::parser::Parser::new(&grammar)
            .with_recursion_limit(RECURSION_MAX)
            .with_tokens_with_locations(tokens);
        match parser.parse_query() {
            Ok(query) if parser.index() >= count => Ok(query),
            Ok(_) => Err(syntax_error::after_query(&source, &parser, &grammar)),
            Err(error) => Err(syntax_error::convert(&error, &source, &parser, &grammar)),
        }
    };
    if is_high { on_large_stack(parse) } else { parse() }
}

/// The strings that `query` compares with a column called `column`, by `=` or IN.
#[must_use]
pub fn texts_compared_with(query: &StandardQuery, column: &str) -> Vec<String> {
    let is_column = |expr: &Expr| match expr {
        Expr::Identifier(name) => name.value.eq_ignore_ascii_case(column),
        Expr::CompoundIdentifier(parts) => {
            parts.last().is_some_and(|name| name.value.eq_ignore_ascii_case(column))
        }
        _ => false,
    };
    let mut texts = Vec::new();
    for_each_expr(Node::Query(&query.query), &mut |expr| match expr {
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } if is_column(left) => {
            texts.extend(text(right))
        }
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } if is_column(right) => {
            texts.extend(text(left))
        }
        Expr::InList { expr, list, .. } if is_column(expr) => texts.extend(list.iter().filter_map(text)),
        _ => {}
    });
    texts
}

fn text(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => Some(text.clone()),
            _ => None,
        },
        Expr::Cast { expr, .. } | Expr::Nested(expr) => text(expr),
        _ => None,
    }
}
