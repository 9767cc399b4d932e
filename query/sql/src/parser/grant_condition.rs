//! The condition of a grant on tables. It has a grammar of its own, which is the same in both SQL modes.

use model::grant::{Comparison, Constant, Operand, TagCondition};
use model::{Code, Error, Place, Result};

use super::{NameKind, Parser};
use crate::lexer::TokenKind;

const GRAMMAR: &str = "compare tags or tbname with text, integers, TRUE, FALSE or CURRENT_USER, \
    using =, <>, <, <=, >, >=, IN, LIKE, AND and OR";

impl Parser<'_> {
    /// What follows WITH, up to the word `toward`.
    pub(super) fn grant_condition(&mut self, toward: &str) -> Result<TagCondition> {
        let start = self.peek().start;
        let condition = self.tag_alternatives()?;
        if !self.at_word(toward) && !self.at(TokenKind::End) {
            return Err(self.outside_grammar());
        }
        condition.check_size().map_err(|error| error.at(Place::of(self.sql, start)))?;
        Ok(condition)
    }

    fn tag_alternatives(&mut self) -> Result<TagCondition> {
        let conjunction = |parser: &mut Self| {
            parser.tag_terms("AND", Self::tag_predicate, |terms| TagCondition::And { terms })
        };
        self.tag_terms("OR", conjunction, |terms| TagCondition::Or { terms })
    }

    fn tag_terms(
        &mut self,
        word: &str,
        term: fn(&mut Self) -> Result<TagCondition>,
        join: fn(Vec<TagCondition>) -> TagCondition,
    ) -> Result<TagCondition> {
        let first = term(self)?;
        if !self.at_word(word) {
            return Ok(first);
        }
        let mut terms = vec![first];
        while self.take_word(word) {
            terms.push(term(self)?);
        }
        Ok(join(terms))
    }

    fn tag_predicate(&mut self) -> Result<TagCondition> {
        if self.take(TokenKind::LeftParen) {
            let inner = self.nested(Self::tag_alternatives)?;
            return if self.take(TokenKind::RightParen) { Ok(inner) } else { Err(self.outside_grammar()) };
        }
        if let Some(value) = self.take_tag_constant()? {
            let comparison = match self.tag_comparison()? {
                Comparison::Lt => Comparison::Gt,
                Comparison::LtEq => Comparison::GtEq,
                Comparison::Gt => Comparison::Lt,
                Comparison::GtEq => Comparison::LtEq,
                symmetric => symmetric,
            };
            let operand = self.tag_operand()?;
            return self.tag_compared(operand, comparison, value);
        }
        let operand = self.tag_operand()?;
        if self.take_word("IN") {
            let values = self.in_parentheses(|parser| parser.comma_separated(Self::tag_constant))?;
            return Ok(TagCondition::In { operand, values });
        }
        if self.take_word("LIKE") {
            if !self.at(TokenKind::Text) {
                return Err(self.outside_grammar().hint("write the pattern in single quotes"));
            }
            return Ok(TagCondition::Like { operand, pattern: self.string()? });
        }
        let comparison = self.tag_comparison()?;
        let value = self.tag_constant()?;
        self.tag_compared(operand, comparison, value)
    }

    fn tag_compared(
        &self,
        operand: Operand,
        comparison: Comparison,
        value: Constant,
    ) -> Result<TagCondition> {
        if value == Constant::CurrentUser && !matches!(comparison, Comparison::Eq | Comparison::NotEq) {
            return Err(Error::with(Code::InvalidGrant, format_args!("{operand} {comparison} {value}"))
                .at(Place::of(self.sql, self.peek().start))
                .hint("compare CURRENT_USER with =, <> or IN"));
        }
        Ok(TagCondition::Compare { operand, comparison, value })
    }

    fn tag_operand(&mut self) -> Result<Operand> {
        if self.take_word("TBNAME") {
            return Ok(Operand::TableName);
        }
        if !self.at_any_name() || self.peek_at(1).kind == TokenKind::LeftParen {
            return Err(self.outside_grammar());
        }
        let name = self.name(NameKind::Column)?;
        Ok(if name == "tbname" { Operand::TableName } else { Operand::Tag(name) })
    }

    fn tag_comparison(&mut self) -> Result<Comparison> {
        let comparison = match self.peek().kind {
            TokenKind::Eq => Comparison::Eq,
            TokenKind::NotEq => Comparison::NotEq,
            TokenKind::Lt => Comparison::Lt,
            TokenKind::LtEq => Comparison::LtEq,
            TokenKind::Gt => Comparison::Gt,
            TokenKind::GtEq => Comparison::GtEq,
            _ => return Err(self.outside_grammar()),
        };
        self.bump();
        Ok(comparison)
    }

    fn tag_constant(&mut self) -> Result<Constant> {
        self.take_tag_constant()?.ok_or_else(|| self.outside_grammar())
    }

    fn take_tag_constant(&mut self) -> Result<Option<Constant>> {
        if self.at(TokenKind::Text) {
            return Ok(Some(Constant::Text(self.string()?)));
        }
        if self.take_word("CURRENT_USER") {
            if self.take(TokenKind::LeftParen) {
                self.expect(TokenKind::RightParen)?;
            }
            return Ok(Some(Constant::CurrentUser));
        }
        for (word, value) in [("TRUE", true), ("FALSE", false)] {
            if self.take_word(word) {
                return Ok(Some(Constant::Bool(value)));
            }
        }
        let is_signed = matches!(self.peek().kind, TokenKind::Minus | TokenKind::Plus);
        let digits = self.peek_at(usize::from(is_signed));
        if digits.kind != TokenKind::Integer {
            return Ok(None);
        }
        let sign = if is_signed { self.text_of(self.peek()) } else { "" };
        let text = format!("{sign}{}", self.text_of(digits));
        let value = text.parse().map(Constant::Int).or_else(|_| text.parse().map(Constant::UInt));
        let value = value.map_err(|_| self.outside_grammar().hint("an integer has at most 64 bits"))?;
        if is_signed {
            self.bump();
        }
        self.bump();
        Ok(Some(value))
    }

    fn outside_grammar(&self) -> Error {
        self.unexpected().hint(GRAMMAR)
    }
}
