//! The `?` of prepared queries. The parser puts each bound constant into the tree where its `?` stands.

use model::{Code, DurationLiteral, Error, Place, Result, SqlDialect, TimeUnit, Value};

use super::{Parser, check_length, is_insert, mode_hint, standard};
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
    /// The parameter itself, which only the tree of a standard query can hold.
    Kept,
    /// The constants in order, and the byte offset of each `?`. A `?` in a named window is read more than once.
    Bound { constants: Vec<Expr>, offsets: Vec<usize> },
}

/// Counts the `?` outside quotes and comments.
///
/// # Errors
/// If the statement is too long or has too many.
pub fn count_parameters(sql: &str, sql_bytes_max: usize) -> Result<usize> {
    count_parameters_in(sql, sql_bytes_max, SqlDialect::Tdengine)
}

/// As [`count_parameters`], in a given mode. A standard query that has `$n` takes as many values as its highest n.
///
/// # Errors
/// Also if a standard query has both `?` and `$n`.
pub fn count_parameters_in(sql: &str, sql_bytes_max: usize, dialect: SqlDialect) -> Result<usize> {
    check_length(sql, sql_bytes_max)?;
    let dialect = if is_insert(sql) { SqlDialect::Tdengine } else { dialect };
    let mut lexer = Lexer::in_dialect(sql, dialect);
    let first = lexer.clone().next_token();
    let first = sql.get(first.start..first.end).unwrap_or_default();
    let is_query = standard::begins_query(first) || first.eq_ignore_ascii_case("EXPLAIN");
    let count = if dialect == SqlDialect::Standard && is_query {
        standard::count_parameters(sql)?
    } else {
        let kinds = std::iter::repeat_with(|| lexer.next_token().kind);
        kinds
            .take_while(|kind| *kind != TokenKind::End)
            .filter(|kind| *kind == TokenKind::Placeholder)
            .count()
    };
    if count > PARAMETERS_MAX {
        return Err(Error::with(
            Code::ParameterCount,
            format!("parameters={count} parameters_max={PARAMETERS_MAX}"),
        )
        .hint("write parameters for one row only, and bind many rows to them"));
    }
    Ok(count)
}

/// Parses a query or DELETE with a constant for each `?`. Without constants, the tree serves only to describe the
/// statement.
///
/// # Errors
/// Syntax errors, and [`Code::NotSupported`] for other statements.
pub fn parse_prepared(sql: &str, constants: Option<Vec<Expr>>) -> Result<Statement> {
    parse_prepared_in(sql, constants, SqlDialect::Tdengine)
}

/// As [`parse_prepared`], in a given mode.
///
/// # Errors
/// As [`parse_prepared`].
pub fn parse_prepared_in(sql: &str, constants: Option<Vec<Expr>>, dialect: SqlDialect) -> Result<Statement> {
    let parser = Parser::in_dialect(sql, dialect);
    let offsets = parser.tokens.iter().filter(|t| t.kind == TokenKind::Placeholder).map(|t| t.start);
    let parameters = constants
        .map_or(Parameters::Unbound, |constants| Parameters::Bound { constants, offsets: offsets.collect() });
    parser.prepared_statement(parameters)
}

impl Parser<'_> {
    /// Reads all of the text as a statement that may have parameters.
    pub(super) fn prepared_statement(mut self, parameters: Parameters) -> Result<Statement> {
        self.parameters = parameters;
        let parsed = self.statement().and_then(|statement| self.end().map(|()| statement));
        let statement = parsed.map_err(|error| mode_hint::add(error, self.sql, self.dialect, true))?;
        match statement {
            Statement::Query(_) | Statement::Explain { .. } | Statement::Delete { .. } => Ok(statement),
            // A topic or view stores its text, which would lack the values.
            _ => Err(Error::not_supported("? in this statement")
                .hint("only SELECT, INSERT and DELETE take parameters")),
        }
    }

    /// A statement with a stand-in for each parameter.
    pub(super) fn unbound_statement(&mut self) -> Result<Statement> {
        self.parameters = Parameters::Unbound;
        self.statement()
    }

    pub(super) fn value_parameter(&mut self) -> Result<Expr> {
        self.parameter(Expr::Literal(Value::Null), "a value", Some)
    }

    /// A value where NULL would be refused, so that the stand-in is an integer.
    pub(super) fn integer_parameter(&mut self) -> Result<Expr> {
        self.parameter(Expr::Literal(Value::Int(1)), "a value", Some)
    }

    /// The number after LIMIT or OFFSET.
    pub(super) fn row_count(&mut self) -> Result<u64> {
        self.count_or(1)
    }

    /// An integer without a sign. An unbound `?` yields `stand_in`.
    pub(super) fn count_or(&mut self, stand_in: u64) -> Result<u64> {
        if !self.at_parameter() {
            return self.integer();
        }
        self.parameter(stand_in, "an integer that is not negative", |constant| match constant {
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

    /// One end of WINDOW_OFFSET.
    pub(super) fn offset_parameter(&mut self) -> Result<DurationLiteral> {
        let stand_in = DurationLiteral { count: 0, unit: TimeUnit::Second };
        self.parameter(stand_in, "a duration such as '-10s'", |constant| {
            let Expr::Literal(Value::Text(text)) = constant else { return None };
            let (sign, digits) = text.trim().strip_prefix('-').map_or((1, text.trim()), |rest| (-1, rest));
            DurationLiteral::parse(digits).map(|d| DurationLiteral { count: sign * d.count, ..d })
        })
    }

    pub(super) fn at_parameter(&self) -> bool {
        self.at(TokenKind::Placeholder) && !matches!(self.parameters, Parameters::Refused)
    }

    fn parameter<T>(&mut self, stand_in: T, expected: &str, read: fn(Expr) -> Option<T>) -> Result<T> {
        let value = match &self.parameters {
            Parameters::Refused | Parameters::Kept => {
                return Err(self.unsupported("? outside a prepared statement"));
            }
            Parameters::Unbound => Some(stand_in),
            Parameters::Bound { constants, offsets } => {
                let index = offsets.binary_search(&self.peek().start).ok();
                index.and_then(|index| constants.get(index)).cloned().and_then(read)
            }
        };
        let start = self.bump().start;
        value.ok_or_else(|| {
            Error::of(Code::ParameterValue).at(Place::of(self.sql, start)).hint(format!("bind {expected}"))
        })
    }
}
