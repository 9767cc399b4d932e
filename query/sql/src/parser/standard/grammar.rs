//! sqlparser's PostgreSQL dialect, with corrections to its grammar and a bound on its backtracking.

use std::any::TypeId;
use std::cell::Cell;

use sqlparser::ast::{Expr, UnaryOperator};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

const POSTGRES: PostgreSqlDialect = PostgreSqlDialect {};

/// Reserved words of PostgreSQL that sqlparser would read as a column, so that it reports a later token.
const RESERVED: &[Keyword] = {
    use Keyword::*;
    &[
        AND, AS, ASC, DESC, DISTINCT, ELSE, END, EXCEPT, FETCH, FROM, GROUP, HAVING, IN, INTERSECT, INTO,
        JOIN, LIMIT, ON, OR, ORDER, SELECT, TABLE, THEN, UNION, WHEN, WHERE, WITH,
    ]
};

/// Clauses of the TDengine dialect that look like a table alias with a column list.
const DIALECT_CLAUSES: &[&str] = &[
    "COUNT_WINDOW",
    "EVERY",
    "EXTERNAL_WINDOW",
    "FILL",
    "INTERVAL",
    "RANGE",
    "SESSION",
    "SLIDING",
    "STATE_WINDOW",
];

/// The dialect for one query. Positions are indexes of tokens.
#[derive(Debug)]
pub(super) struct Grammar {
    /// The tokens that the parser may still pass, forwards or backwards.
    reads_left: Cell<usize>,
    position: Cell<usize>,
    farthest: Cell<usize>,
}

impl Grammar {
    pub(super) fn new(reads_max: usize) -> Self {
        // A token that is read again is passed twice more.
        Self { reads_left: Cell::new(2 * reads_max), position: Cell::new(0), farthest: Cell::new(0) }
    }

    /// Whether the parser was stopped because it backtracked too much.
    pub(super) fn is_exhausted(&self) -> bool {
        self.reads_left.get() == 0
    }

    /// The farthest position that an attempt reached. After backtracking, sqlparser reports the error of its last
    /// attempt, which may be far before the mistake.
    pub(super) fn farthest(&self) -> usize {
        self.farthest.get()
    }

    fn reach(&self, position: usize) {
        let distance = position.abs_diff(self.position.replace(position));
        self.reads_left.set(self.reads_left.get().saturating_sub(distance));
        self.farthest.set(self.farthest.get().max(position));
    }

    /// The parser has taken the word that may be an alias.
    fn reach_alias(&self, is_alias: bool, parser: &Parser<'_>) -> bool {
        self.reach(parser.index().saturating_sub(usize::from(!is_alias)));
        is_alias
    }
}

/// Whether `word` and `next` begin a clause of the TDengine dialect.
pub(super) fn is_dialect_clause(word: &Token, next: &Token) -> bool {
    *next == Token::LParen
        && matches!(word, Token::Word(word) if word.quote_style.is_none()
            && DIALECT_CLAUSES.iter().any(|clause| word.value.eq_ignore_ascii_case(clause)))
}

macro_rules! as_in_postgres {
    ($($method:ident),+ $(,)?) => {
        $(fn $method(&self) -> bool {
            POSTGRES.$method()
        })+
    };
}

// Left out are options for the tokenizer and other statements, geometric and XML syntax, empty select lists, an alias
// for `*`, and expressions as the names of arguments, for which sqlparser parses each argument of a call twice.
impl Dialect for Grammar {
    as_in_postgres!(
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_array_typedef_with_brackets,
        supports_bitwise_shift_operators,
        supports_comma_separated_trim,
        supports_filter_during_aggregation,
        supports_group_by_expr,
        supports_interval_options,
        supports_notnull_operator,
    );

    fn dialect(&self) -> TypeId {
        POSTGRES.dialect()
    }

    fn is_identifier_start(&self, c: char) -> bool {
        POSTGRES.is_identifier_start(c)
    }

    fn is_identifier_part(&self, c: char) -> bool {
        POSTGRES.is_identifier_part(c)
    }

    /// After an error in these constructs, sqlparser would parse them again as a column or a call.
    fn is_reserved_for_identifier(&self, word: Keyword) -> bool {
        matches!(word, Keyword::ARRAY | Keyword::CASE | Keyword::CAST | Keyword::NOT)
            || POSTGRES.is_reserved_for_identifier(word)
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        POSTGRES.prec_value(precedence)
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        self.reach(parser.index());
        if let Token::CustomBinaryOperator(_) = parser.peek_token_ref().token {
            return Some(Ok(self.prec_value(Precedence::Is)));
        }
        POSTGRES.get_next_precedence(parser)
    }

    fn is_select_item_alias(&self, explicit: bool, word: &Keyword, parser: &mut Parser<'_>) -> bool {
        // In PostgreSQL it is an operator, so `SELECT v ISNULL` must not return `v`.
        let is_operator = !explicit
            && matches!(&parser.get_current_token().token, Token::Word(word)
                if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("ISNULL"));
        self.reach_alias(!is_operator && POSTGRES.is_select_item_alias(explicit, word, parser), parser)
    }

    fn is_table_factor_alias(&self, explicit: bool, word: &Keyword, parser: &mut Parser<'_>) -> bool {
        let is_clause =
            !explicit && is_dialect_clause(&parser.get_current_token().token, &parser.peek_token_ref().token);
        self.reach_alias(!is_clause && POSTGRES.is_table_factor_alias(explicit, word, parser), parser)
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        self.reach(parser.index());
        if self.is_exhausted() {
            // The only error after which sqlparser tries no alternative.
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        match &parser.peek_token_ref().token {
            // A shortcut for long lists: sqlparser first tries to read a type.
            Token::Number(..) | Token::SingleQuotedString(_) => Some(parser.parse_value().map(Expr::Value)),
            // `-2 ^ 2` is 4.
            Token::Minus => {
                parser.advance_token();
                let operand = parser.parse_subexpr(self.prec_value(Precedence::Caret));
                Some(operand.map(|expr| Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(expr) }))
            }
            // `~1 + 1` is `~2`.
            Token::Tilde => {
                parser.advance_token();
                let operand = parser.parse_subexpr(self.prec_value(Precedence::PgOther));
                Some(
                    operand.map(|expr| Expr::UnaryOp { op: UnaryOperator::BitwiseNot, expr: Box::new(expr) }),
                )
            }
            Token::Word(word) => {
                let is_member = parser.get_current_token().token == Token::Period;
                if !is_member && RESERVED.contains(&word.keyword) {
                    return Some(parser.expected_ref("an expression", parser.peek_token_ref()));
                }
                // sqlparser would recurse without a limit on `INTERVAL INTERVAL ..`.
                let is_column = word.keyword == Keyword::INTERVAL
                    && matches!(parser.peek_nth_token_ref(1).token, Token::Word(_));
                // Any word after a period is a name.
                let is_name = is_member && parser.peek_nth_token_ref(1).token != Token::LParen;
                (is_column || is_name).then(|| parser.parse_identifier().map(Expr::Identifier))
            }
            _ => None,
        }
    }
}
