//! CREATE ALERT and DROP ALERT.

use model::alert::TOPIC_PREFIX;
use model::rules::Severity;
use model::{Code, DurationLiteral, Error, Result, SqlDialect};

use super::{NameKind, Parser};
use crate::ast::{At, CreateAlert, RuleStatement};
use crate::lexer::{Token, TokenKind};

const USAGE: &str =
    "write CREATE ALERT name ON table WHEN condition [FOR 5m] [SEVERITY MAJOR] [NOTIFY integration]";
const ACTIVITY_EVENTS: &[&str] = &["WITH", "ACTIVITY", "EVENTS"];
const DURATION_MS_MAX: u64 = 366 * 86_400_000;
/// An operand follows these words, so a SEVERITY or NOTIFY after one is a column.
#[rustfmt::skip]
const OPERATORS: &[&str] = &[
    "AND", "BETWEEN", "CASE", "CONTAINS", "ELSE", "FROM", "ILIKE", "LIKE", "MATCH", "NMATCH", "NOT", "OR", "REGEXP", "THEN",
    "WHEN",
];

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn alert_statement(&mut self) -> Result<Option<RuleStatement>> {
        let or_replace = self.take_words(&["CREATE", "OR", "REPLACE", "ALERT"]);
        if or_replace || self.take_words(&["CREATE", "ALERT"]) {
            return Ok(Some(RuleStatement::CreateAlert(Box::new(self.create_alert(or_replace)?))));
        }
        if self.take_words(&["DROP", "ALERT"]) {
            return Ok(Some(RuleStatement::DropAlert {
                if_exists: self.if_exists()?,
                name: self.alert_name()?,
            }));
        }
        if self.at_words(&["ALTER", "ALERT"]) {
            return Err(self.unsupported("ALTER ALERT").hint("use CREATE OR REPLACE ALERT"));
        }
        Ok(None)
    }

    pub(super) fn alert_name(&mut self) -> Result<String> {
        let (token, name) = (self.peek(), self.name_or_string()?);
        let bytes_max = NameKind::Topic.bytes_max() - TOPIC_PREFIX.len();
        if name.trim().is_empty() || name.len() > bytes_max || name.contains(char::is_control) {
            let error = Error::with(Code::InvalidIdentifier, "the name of the alert")
                .hint(format!("use 1 to {bytes_max} bytes without control characters"));
            return Err(self.placed_at(error, token));
        }
        Ok(name)
    }

    fn create_alert(&mut self, or_replace: bool) -> Result<CreateAlert> {
        if or_replace && self.at_word("IF") {
            return Err(self.unexpected().hint("write either OR REPLACE or IF NOT EXISTS"));
        }
        let (if_not_exists, name) = (self.if_not_exists()?, self.alert_name()?);
        self.expect_words(&["ON"], USAGE)?;
        let table = self.object_name(NameKind::Table)?;
        let (mut when, mut duration_ms, mut severity, mut notify) = (None, None, None, None);
        let mut activity = None;
        loop {
            if when.is_none() && self.take_word("WHEN") {
                when = Some((self.spot(self.peek()), self.alert_condition()?));
            } else if duration_ms.is_none() && self.take_word("FOR") {
                duration_ms = Some(self.alert_duration_ms()?);
            } else if severity.is_none() && self.take_word("SEVERITY") {
                severity = Some(self.alert_severity()?);
            } else if notify.is_none() && self.take_word("NOTIFY") {
                notify = Some(self.integration_name()?);
            } else if activity.is_none() && self.at_words(ACTIVITY_EVENTS) {
                activity = Some(self.peek());
                self.take_words(ACTIVITY_EVENTS);
            } else {
                break;
            }
        }
        let is_complete = matches!(self.peek().kind, TokenKind::End | TokenKind::Semicolon);
        let (condition_at, condition): (At, Option<String>) =
            when.filter(|_| is_complete).ok_or_else(|| self.unexpected().hint(USAGE))?;
        if condition.is_none() && duration_ms.is_none() {
            return Err(self.unexpected().hint("say for how long, as in WHEN NO DATA FOR 10m"));
        }
        if let Some(token) = activity.filter(|_| condition.is_some()) {
            let error = Error::text(Code::Syntax, "an alert with a condition has no activity events")
                .hint("write WHEN NO DATA FOR 10m WITH ACTIVITY EVENTS");
            return Err(self.placed_at(error, token));
        }
        let duration_ms = duration_ms.unwrap_or(0);
        Ok(CreateAlert {
            or_replace,
            if_not_exists,
            name,
            table,
            condition,
            condition_at,
            duration_ms,
            severity,
            notify,
            sends_activity: activity.is_some(),
        })
    }

    /// The text up to the next clause, or `None` for NO DATA. Only its parentheses and quotes are checked, because each SQL
    /// mode has its own expressions.
    fn alert_condition(&mut self) -> Result<Option<String>> {
        if self.take_words(&["NO", "DATA"]) {
            return Ok(None);
        }
        let (start, mut depth, mut is_after_operand) = (self.peek(), 0_usize, false);
        loop {
            let token = self.peek();
            let is_clause = self.at_word("FOR")
                || self.at_words(ACTIVITY_EVENTS)
                || (is_after_operand && (self.at_word("SEVERITY") || self.at_word("NOTIFY")));
            let is_end = matches!(token.kind, TokenKind::End | TokenKind::Semicolon);
            if depth == 0 && (is_clause || is_end) {
                break;
            }
            match token.kind {
                TokenKind::LeftParen => depth += 1,
                TokenKind::RightParen if depth > 0 => depth -= 1,
                TokenKind::Illegal if self.is_standard_operator(token) => {}
                TokenKind::RightParen
                | TokenKind::Illegal
                | TokenKind::Placeholder
                | TokenKind::Semicolon
                | TokenKind::End => return Err(self.unexpected()),
                _ => {}
            }
            is_after_operand = self.ends_operand(token);
            self.bump();
        }
        if self.peek() == start {
            return Err(self
                .unexpected()
                .hint("write a condition, as in WHEN temperature > 30, or WHEN NO DATA"));
        }
        Ok(Some(self.source_from(start.start).to_owned()))
    }

    /// Whether the token is part of an operator that only standard mode has, such as `::`.
    fn is_standard_operator(&self, token: Token) -> bool {
        self.dialect == SqlDialect::Standard
            && matches!(self.text_of(token), ":" | "^" | "~" | "!" | "#" | "@")
    }

    fn ends_operand(&self, token: Token) -> bool {
        match token.kind {
            TokenKind::Word => !OPERATORS.iter().any(|word| self.is_word(token, word)),
            TokenKind::WideWord
            | TokenKind::Quoted
            | TokenKind::Text
            | TokenKind::Integer
            | TokenKind::Float
            | TokenKind::Duration
            | TokenKind::Radix
            | TokenKind::Malformed
            | TokenKind::RightParen
            | TokenKind::RightBracket => true,
            _ => false,
        }
    }

    fn alert_duration_ms(&mut self) -> Result<u64> {
        let (token, error) = (self.peek(), self.unexpected());
        let ns = DurationLiteral::parse(&self.alert_value()?)
            .and_then(|duration| duration.count.checked_mul(duration.unit.fixed_ns()?));
        let ms = ns.filter(|ns| ns % 1_000_000 == 0).map(|ns| ns.unsigned_abs() / 1_000_000);
        ms.filter(|ms| (1..=DURATION_MS_MAX).contains(ms)).ok_or_else(|| {
            let error = match token.kind {
                TokenKind::End => error,
                _ => self.placed_at(Error::text(Code::Syntax, "invalid duration after FOR"), token),
            };
            error.hint("write a number and a unit, such as 30s, 5m, 1h or 2d; more than 0, and at most 366d")
        })
    }

    fn alert_severity(&mut self) -> Result<Severity> {
        let error = self.unexpected().hint("write SEVERITY CRITICAL, MAJOR, MINOR, WARNING or INDETERMINATE");
        Severity::named(&self.alert_value()?).ok_or(error)
    }

    /// The text of the next token, without the quotes of a string.
    fn alert_value(&mut self) -> Result<String> {
        if self.at(TokenKind::Text) {
            return self.string();
        }
        let token = self.bump();
        Ok(self.text_of(token).to_owned())
    }
}
