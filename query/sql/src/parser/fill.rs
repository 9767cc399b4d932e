//! RANGE, EVERY, FILL and SURROUND.

use model::Result;

use super::Parser;
use crate::ast::{Expr, Fill, InterpRange, Select, Surround};
use crate::lexer::TokenKind;

impl Parser<'_> {
    /// `[RANGE(start [, end] [, duration])] [EVERY(duration)]`
    pub(super) fn interp_range(&mut self) -> Result<Option<InterpRange>> {
        let (mut range, mut around) = (None, None);
        if self.take_word("RANGE") {
            self.expect(TokenKind::LeftParen)?;
            let start = self.range_bound()?;
            let is_point =
                self.peek_at(1).kind == TokenKind::Duration && self.peek_at(2).kind == TokenKind::RightParen;
            let end = if is_point { None } else { self.after_comma(Self::range_bound)? };
            range = Some((start, end));
            around = self.after_comma(Self::window_duration)?;
            self.expect(TokenKind::RightParen)?;
        }
        let every = self.clause("EVERY", Self::window_duration)?;
        Ok((range.is_some() || every.is_some()).then_some(InterpRange { range, around, every }))
    }

    fn range_bound(&mut self) -> Result<Expr> {
        let is_alone = matches!(self.peek_at(1).kind, TokenKind::Comma | TokenKind::RightParen);
        if self.at_parameter() && is_alone { self.integer_parameter() } else { self.expr() }
    }

    /// Reads `FILL(..) [SURROUND(..)]`, if it is next, into `select`.
    pub(super) fn fill(&mut self, select: &mut Select) -> Result<()> {
        let Some((fill, defaults)) = self.clause("FILL", Self::fill_mode)? else { return Ok(()) };
        (select.fill, select.fill_defaults) = (Some(fill), defaults);
        select.surround = self.clause("SURROUND", |p| {
            Ok(Surround { distance: p.window_duration()?, values: p.fill_values()? })
        })?;
        Ok(())
    }

    /// The mode, and the defaults of PREV, NEXT and NEAR.
    fn fill_mode(&mut self) -> Result<(Fill, Vec<Expr>)> {
        let mut fill = match self.text_of(self.peek()).to_ascii_uppercase().as_str() {
            "NONE" => Fill::None,
            "NULL" => Fill::Null { force: false },
            "NULL_F" => Fill::Null { force: true },
            "VALUE" => Fill::Value { values: Vec::new(), force: false },
            "VALUE_F" => Fill::Value { values: Vec::new(), force: true },
            "PREV" => Fill::Prev,
            "NEXT" => Fill::Next,
            "NEAR" => Fill::Near,
            "LINEAR" => Fill::Linear,
            _ => return Err(self.unexpected()),
        };
        self.bump();
        let mut defaults = Vec::new();
        match &mut fill {
            Fill::Value { values, .. } => {
                self.expect(TokenKind::Comma)?;
                *values = self.comma_separated(Self::expr)?;
            }
            Fill::Prev | Fill::Next | Fill::Near => defaults = self.fill_values()?,
            Fill::None | Fill::Null { .. } | Fill::Linear => {}
        }
        Ok((fill, defaults))
    }

    /// `[, value ..]`
    fn fill_values(&mut self) -> Result<Vec<Expr>> {
        Ok(self.after_comma(|p| p.comma_separated(Self::expr))?.unwrap_or_default())
    }
}
