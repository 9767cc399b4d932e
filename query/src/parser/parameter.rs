//! The `?` of prepared queries. The parser puts each bound constant into the tree where its `?` stands.

use model::{Code, DurationLiteral, Error, Place, Result, Value};

use super::{Parser, check_length};
use crate::ast::{Expr, Statement, WindowDuration};
use crate::binding::PARAMETERS_MAX;
use crate::lexer::{Lexer, TokenKind};

/// What the next `?` yields.
#[derive(Debug)]
pub(super) enum Parameters {
    /// An error: the statement is not prepared.
    Refused,
    /// A stand-in, to check the statement before values are bound.
    Unbound,
    Bound(std::vec::IntoIter<Expr>),
}

/// Counts the `?` outside quotes and comments.
///
/// # Errors
/// If the statement is too long or has too many.
pub fn count_parameters(sql: &str, sql_bytes_max: usize) -> Result<usize> {
    check_length(sql, sql_bytes_max)?;
    let mut lexer = Lexer::new(sql);
    let kinds = std::iter::repeat_with(|| lexer.next_token().kind).take_while(|kind| *kind != TokenKind::End);
    let count = kinds.filter(|kind| *kind == TokenKind::Placeholder).count();
    if count > PARAMETERS_MAX {
        return Err(Error::with(
            Code::ParameterCount,
            format!("parameters={count} parameters_max={PARAMETERS_MAX}"),
        )
        .hint("bind many rows to a statement with one row"));
    }
    Ok(count)
}

/// Parses a query or DELETE with a constant for each `?`. Without constants, the tree serves only to describe the
/// statement.
///
/// # Errors
/// Syntax errors, and [`Code::NotSupported`] for other statements.
pub fn parse_prepared(sql: &str, constants: Option<Vec<Expr>>) -> Result<Statement> {
    let mut parser = Parser::new(sql);
    parser.parameters =
        constants.map_or(Parameters::Unbound, |constants| Parameters::Bound(constants.into_iter()));
    let statement = parser.statement()?;
    parser.end()?;
    match statement {
        Statement::Query(_) | Statement::Explain { .. } | Statement::Delete { .. } => Ok(statement),
        // A topic stores its text, which would lack the values.
        _ => Err(Error::not_supported("? in this statement")
            .hint("only SELECT, INSERT and DELETE take parameters")),
    }
}

impl Parser<'_> {
    pub(super) fn value_parameter(&mut self) -> Result<Expr> {
        self.parameter(Expr::Literal(Value::Null), "a value", Some)
    }

    /// The number after LIMIT or OFFSET.
    pub(super) fn row_count(&mut self) -> Result<u64> {
        if !self.at_parameter() {
            return self.integer();
        }
        self.parameter(1, "an integer that is not negative", |constant| match constant {
            Expr::Literal(Value::Int(count)) => count.try_into().ok(),
            Expr::Literal(Value::UInt(count)) => Some(count),
            _ => None,
        })
    }

    pub(super) fn duration_parameter(&mut self) -> Result<WindowDuration> {
        self.parameter(WindowDuration::Ticks(1_000), "a duration such as '10s'", |constant| match constant {
            Expr::Literal(Value::Int(ticks @ 0..)) => Some(WindowDuration::Ticks(ticks)),
            Expr::Literal(Value::Text(text)) => {
                DurationLiteral::parse(text.trim()).map(WindowDuration::Literal)
            }
            _ => None,
        })
    }

    pub(super) fn at_parameter(&self) -> bool {
        self.at(TokenKind::Placeholder) && !matches!(self.parameters, Parameters::Refused)
    }

    fn parameter<T>(&mut self, stand_in: T, expected: &str, read: fn(Expr) -> Option<T>) -> Result<T> {
        let value = match &mut self.parameters {
            Parameters::Refused => return Err(self.unsupported("? outside a prepared statement")),
            Parameters::Unbound => Some(stand_in),
            Parameters::Bound(constants) => constants.next().and_then(read),
        };
        let start = self.bump().start;
        value.ok_or_else(|| {
            Error::of(Code::ParameterValue).at(Place::of(self.sql, start)).hint(format!("bind {expected}"))
        })
    }
}
