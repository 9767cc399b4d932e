//! SHOW REJECTED VALUES.

use model::{Code, DurationLiteral, Result};

use super::{NameKind, Parser};
use crate::ast::{BinaryOp, REJECTED_TEXT_COLUMNS, RejectedCondition, ShowRejected};
use crate::lexer::TokenKind;

const CONDITIONS_MAX: usize = 32;
const USAGE: &str = "write SHOW REJECTED VALUES [FROM db] [WHERE condition [AND ..]] [LIMIT n], with conditions such as \
    device = 'pump1', topic LIKE 'site/%' or ts > NOW - 1h";

impl Parser<'_> {
    /// What follows SHOW, or `None` if it is another form.
    pub(super) fn show_rejected(&mut self) -> Result<Option<ShowRejected>> {
        let is_qualified = self.peek_at(1).kind == TokenKind::Dot;
        if !self.is_word(self.peek_at(if is_qualified { 2 } else { 0 }), "REJECTED") {
            return Ok(None);
        }
        self.rejected_clauses(is_qualified).map(Some).map_err(|error| match error.code() {
            Code::Syntax | Code::IncompleteSql => {
                error.hint(format!("{USAGE}; the columns are ts, {}", REJECTED_TEXT_COLUMNS.join(", ")))
            }
            _ => error,
        })
    }

    fn rejected_clauses(&mut self, is_qualified: bool) -> Result<ShowRejected> {
        let mut show = ShowRejected::default();
        if is_qualified {
            show.database = Some(self.name(NameKind::Database)?);
            self.bump();
        }
        self.expect_word("REJECTED")?;
        self.expect_word("VALUES")?;
        if !is_qualified && self.take_word("FROM") {
            show.database = Some(self.name(NameKind::Database)?);
        }
        let mut word = "WHERE";
        while show.conditions.len() < CONDITIONS_MAX && self.take_word(word) {
            show.conditions.push(self.rejected_condition()?);
            word = "AND";
        }
        show.limit = self.limit_clause("LIMIT", "OFFSET")?;
        self.end().map(|()| show)
    }

    /// Only a column can start it, so `key`, `value` and `topic` need no backticks.
    fn rejected_condition(&mut self) -> Result<RejectedCondition> {
        let token = self.bump();
        let name = self.name_of(token);
        if name == "ts" {
            return self.rejected_time();
        }
        let column = REJECTED_TEXT_COLUMNS.into_iter().find(|column| *column == name);
        let column = column.ok_or_else(|| self.unexpected_at(token))?;
        let (is_pattern, negated) = if self.take(TokenKind::Eq) {
            (false, false)
        } else if self.take(TokenKind::NotEq) {
            (false, true)
        } else {
            let negated = self.take_word("NOT");
            self.expect_word("LIKE")?;
            (true, negated)
        };
        Ok(RejectedCondition::Text { column, is_pattern, negated, text: self.string()? })
    }

    fn rejected_time(&mut self) -> Result<RejectedCondition> {
        let op = match self.peek().kind {
            TokenKind::Lt => BinaryOp::Lt,
            TokenKind::LtEq => BinaryOp::LtEq,
            TokenKind::Gt => BinaryOp::Gt,
            TokenKind::GtEq => BinaryOp::GtEq,
            _ => return Err(self.unexpected()),
        };
        self.bump();
        if !self.take_word("NOW") {
            return Ok(RejectedCondition::Time(op, self.string()?));
        }
        if self.take(TokenKind::LeftParen) {
            self.expect(TokenKind::RightParen)?;
        }
        self.expect(TokenKind::Minus)?;
        let token = self.expect(TokenKind::Duration)?;
        let age = DurationLiteral::parse(self.text_of(token)).ok_or_else(|| self.unexpected_at(token))?;
        Ok(RejectedCondition::Age(op, age))
    }
}
