//! OVER and the WINDOW clause.
//!
//! A named window is used before it is defined. Each use parses the definition in place, so the tree has no names.

use std::collections::BTreeSet;

use model::{Code, Error, Place, Result};

use super::{NameKind, Parser};
use crate::ast::{Frame, FrameBound, WindowSpec};
use crate::lexer::{Token, TokenKind};

/// OVER clauses, and definitions in WINDOW clauses, in one statement.
pub(super) const WINDOWS_MAX: usize = 256;

impl Parser<'_> {
    /// Reads `OVER (..)` or `OVER name`, if it is next. Also returns the height of its expressions.
    pub(super) fn over(&mut self) -> Result<Option<(WindowSpec, usize)>> {
        if !self.at_word("OVER") {
            return Ok(None);
        }
        let word = self.bump();
        if !self.at(TokenKind::LeftParen) && !self.at_name() {
            // OVER is not reserved: here it is an alias.
            self.next -= 1;
            return Ok(None);
        }
        self.refuse_in_topic("OVER", word)?;
        self.count_window_spec()?;
        self.with_height(|p| if p.at_name() { p.named_window() } else { p.window_spec() }).map(Some)
    }

    /// Checks `WINDOW name AS (..), ..`, if it is next.
    pub(super) fn window_definitions(&mut self) -> Result<()> {
        if !self.take_word("WINDOW") {
            return Ok(());
        }
        let mut names = BTreeSet::new();
        self.comma_separated(|p| {
            let token = p.peek();
            if !names.insert(p.name(NameKind::Column)?) {
                return Err(p.window_error("is defined twice", token));
            }
            p.expect_word("AS")?;
            p.count_window_spec()?;
            p.window_spec().map(drop)
        })?;
        Ok(())
    }

    fn count_window_spec(&mut self) -> Result<()> {
        self.usage.windows += 1;
        if self.usage.windows > WINDOWS_MAX {
            return Err(self.unsupported(format_args!("more than {WINDOWS_MAX} OVER windows")));
        }
        Ok(())
    }

    fn named_window(&mut self) -> Result<WindowSpec> {
        let token = self.bump();
        let Some(definition) = self.find_definition(&self.name_of(token)) else {
            return Err(self
                .window_error("is not defined", token)
                .hint("add WINDOW name AS (..) before ORDER BY"));
        };
        let resume = std::mem::replace(&mut self.next, definition);
        let spec = self.nested(Self::window_spec)?;
        self.count_copied(self.next - definition)?;
        self.next = resume;
        Ok(spec)
    }

    /// The index of the parenthesis after `name AS` in the WINDOW clause of the current SELECT.
    fn find_definition(&self, name: &str) -> Option<usize> {
        let is_word_at = |index: usize, word| self.tokens.get(index).is_some_and(|t| self.is_word(*t, word));
        self.tokens_outside_parentheses(self.select_start)
            .take_while(|(_, token)| !self.is_word(*token, "UNION"))
            .skip_while(|(index, token)| !self.is_word(*token, "WINDOW") || is_word_at(index + 1, "JOIN"))
            .find(|(index, token)| is_word_at(index + 1, "AS") && self.name_of(*token) == name)
            .map(|(index, _)| index + 2)
    }

    fn window_error(&self, problem: &str, name: Token) -> Error {
        let text = format!("window {} {problem}", super::clip(self.text_of(name), super::NEAR_BYTES_MAX));
        Error::text(Code::Syntax, text).at(Place::of(self.sql, name.start))
    }

    /// `([name] [PARTITION BY ..] [ORDER BY ..] [frame])`. The clauses are added to those of the named window.
    fn window_spec(&mut self) -> Result<WindowSpec> {
        self.expect(TokenKind::LeftParen)?;
        let mut spec = WindowSpec::default();
        if self.at_name() && !self.at_word("ROWS") && !self.at_word("GROUPS") {
            self.count_window_spec()?;
            spec = self.named_window()?;
        } else if self.take_words(&["PARTITION", "BY"]) {
            spec.partition_by = self.comma_separated(Self::expr)?;
        }
        if spec.order_by.is_empty() {
            spec.order_by = self.order_by()?;
        }
        if spec.frame.is_none() {
            spec.frame = self.frame()?;
        }
        self.expect(TokenKind::RightParen)?;
        Ok(spec)
    }

    fn frame(&mut self) -> Result<Option<Frame>> {
        if self.at_word("GROUPS") {
            return Err(self.unsupported("GROUPS frame"));
        }
        let is_range = self.take_word("RANGE");
        if !is_range && !self.take_word("ROWS") {
            return Ok(None);
        }
        let has_end = self.take_word("BETWEEN");
        let start = self.frame_bound()?;
        let mut end = FrameBound::CurrentRow;
        if has_end {
            self.expect_word("AND")?;
            end = self.frame_bound()?;
        }
        Ok(Some(Frame { is_range, start, end }))
    }

    fn frame_bound(&mut self) -> Result<FrameBound> {
        if self.take_words(&["CURRENT", "ROW"]) {
            return Ok(FrameBound::CurrentRow);
        }
        let offset = if self.take_word("UNBOUNDED") {
            None
        } else if self.at_parameter() {
            Some(self.integer_parameter()?)
        } else {
            Some(self.expr()?)
        };
        if self.take_word("PRECEDING") {
            return Ok(FrameBound::Preceding(offset));
        }
        self.expect_word("FOLLOWING").map(|()| FrameBound::Following(offset))
    }
}
